package authhttp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// This file decides whether a response is a clear yes, which answer = auto requires.

// loginFields are the documented fields of a response.
var loginFields = []string{"result", "is_superuser", "acl", "expire_at", "client_attrs", "mountpoint", "tenant"}

const htmlDoubt = "the body is an HTML page"

func isYes(word string) bool { return word == "ok" || word == "true" || word == "allow" }

// findDoubt describes a response with status 200 that is not the clear yes which r needs. Otherwise it returns "".
func (r *request) findDoubt(a response, b body) string {
	switch {
	case !r.needsYes, len(bytes.Trim(a.body, " \t\r\n\ufeff")) == 0, isYes(normalize(b.text)):
		return ""
	case b.fields == nil && strings.HasPrefix(http.DetectContentType([]byte(b.text)), "text/html"):
		return htmlDoubt
	case b.fields == nil:
		return "the body is " + describeValue(normalize(b.text))
	}
	names := slices.Sorted(maps.Keys(b.fields))
	hasYes := false
	for _, name := range names {
		isVerdict := name == "result" || r.kind == superuserRequest && strings.Contains(name, "super")
		if !isVerdict {
			continue
		}
		for _, value := range b.values(name) {
			if !isYes(value) {
				return fmt.Sprintf("the field %.40q is %s", name, describeValue(value))
			}
		}
		hasYes = hasYes || slices.Contains(loginFields, name)
	}
	unknown := slices.IndexFunc(names, func(name string) bool { return !slices.Contains(loginFields, name) })
	switch {
	case hasYes:
		return ""
	case unknown >= 0:
		return fmt.Sprintf(`the body has the unknown field %.40q and no field "result"`, names[unknown])
	case r.kind == superuserRequest: // it is more likely the response to a login
		return `the body has neither the field "result" nor "is_superuser"`
	}
	return ""
}

// checkRefusesOthers repeats a superuser request that has been answered with yes for a made-up client. A service for EMQ says yes with an
// empty 200, and so does one that answers every path. Only the second answer tells them apart.
func (r *request) checkRefusesOthers(ctx context.Context) error {
	if !r.needsYes {
		return nil
	}
	switch d, err := r.ask(ctx, backend.ProbeValues()); {
	case errors.Is(err, errMalformed), errors.Is(err, statusError(http.StatusInternalServerError)):
		return nil // a service may answer like that for a name that it does not know
	case err != nil || d.Result != engine.Allow:
		return err
	}
	return fmt.Errorf("%w: the HTTP service also calls a made-up client a superuser; let it refuse other clients with status 403, or set %[2]s to "+
		"an empty value. Only if every client is meant to be a superuser, set %[2]s.answer = status", errMalformed, r.key)
}

// describeValue quotes only a short word, because a longer text could repeat the client's credentials.
func describeValue(text string) string {
	if len(text) > 12 {
		return fmt.Sprintf("a text of %d bytes", len(text))
	}
	return fmt.Sprintf("%q", text)
}
