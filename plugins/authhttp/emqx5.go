package authhttp

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/grant"
)

// confirmAsEMQX5 reads a response that seems to allow as strictly as EMQX 5 does. The lenient reading is right for a denial, but
// it would grant access for responses that EMQX does not accept.
func (r *request) confirmAsEMQX5(a response) (engine.Decision, error) {
	d := engine.Decision{Result: engine.Allow}
	if a.redirected {
		return d, errors.New("the service has redirected the request, and EMQX 5 follows no redirect")
	}
	if a.status == http.StatusNoContent {
		return d, nil
	}
	if a.contentType == "" && r.kind != loginRequest {
		a.contentType = "application/json"
	}
	fields, err := exactFields(a)
	switch {
	case err != nil:
		return d, err
	case fields["result"] != "allow":
		return d, errors.New(`the field "result" and its value must be in lower case and without blanks`)
	case r.kind != loginRequest:
		return d, nil
	}
	if rules, isSet := fields["acl"]; isSet {
		if _, isList := rules.([]any); !isList {
			return d, errors.New(`the field "acl" is not a list`)
		}
		if d.Rules, err = grant.Rules5(rules); err != nil {
			return d, fmt.Errorf(`field "acl": %w`, err)
		}
	}
	if expiry, isSet := fields["expire_at"]; isSet {
		seconds, isNumber := expiry.(float64)
		if !isNumber || seconds != math.Trunc(seconds) || seconds > float64(time.Now().UnixMilli()/2) {
			return d, errors.New(`the field "expire_at" is not a Unix time in whole seconds`)
		}
		d.Until = grant.Moment(seconds)
	}
	d.Superuser, d.Attributes = grant.IsSuperuser5(fields["is_superuser"]), grant.Attributes(fields["client_attrs"])
	return d, nil
}

// exactFields decodes a body by its content type, and changes no name or value.
func exactFields(a response) (fields map[string]any, err error) {
	switch {
	case strings.HasPrefix(a.contentType, "application/json"):
		if json.Unmarshal(a.body, &fields) != nil {
			return nil, errors.New("the body is not a JSON object in UTF-8")
		}
		return fields, nil
	case strings.HasPrefix(a.contentType, "application/x-www-form-urlencoded"):
		form, err := url.ParseQuery(string(a.body))
		fields = map[string]any{}
		for name, values := range form {
			fields[name] = values[len(values)-1]
		}
		return fields, err
	}
	return nil, fmt.Errorf("the Content-Type is %.50q instead of application/json or application/x-www-form-urlencoded", a.contentType)
}
