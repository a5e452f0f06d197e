package impl

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/impl/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// A caller of the Lacewing API may send back an object with its read-only fields. This file keeps an edit of such a field from
// being ignored silently, if the field looks like a setting. Counters and states change by themselves, so they are not compared.

// fields is a decoded JSON object.
type fields = map[string]any

// derivedField is a read-only field that shows a writable one in another form.
type derivedField struct {
	name, source string
	derive       func(source string) (int64, error) // nil if only a service can derive the field
}

// derivedFields lists them by the schema that x-read-as names.
var derivedFields = map[string][]derivedField{
	"Tenant":      {{"max_storage_bytes", "max_storage", config.ParseBytes}},
	"Stream":      {{"max_size_bytes", "max_size", config.ParseBytes}, {"max_age_seconds", "max_age", parseSeconds}},
	"Rule":        {{"sources", "sql", nil}},
	"AccessRules": {{"rules", "text", nil}},
}

func parseSeconds(text string) (int64, error) {
	d, err := config.ParseDuration(text)
	return int64(d / time.Second), err
}

// groupedNumber matches a rate with a burst size that could also be one number with a thousands separator.
var groupedNumber = lazyregexp.New(`^\s*(\d{1,3}),(\d{3})\s*$`)

// checkReadOnly rejects a validated request that edits a read-only field, and warns if the request only may have.
func (s *Server) checkReadOnly(w http.ResponseWriter, r *http.Request) error {
	c := callOf(r)
	if c.op.safe || c.op.body == nil {
		return nil
	}
	schema, _ := c.op.body.Extensions["x-read-as"].(string)
	if schema == "" {
		return nil
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return err
	}
	setJSONBody(r, body)
	var sent fields
	_ = json.Unmarshal(body, &sent) // an absent body has no fields

	if name := c.params["name"]; schema == "Bridge" && name != "" && differs(sent["name"], name) {
		return admin.Fail(admin.BadParam, "the name in the body differs from the name in the path; names cannot be changed")
	}
	for _, f := range derivedFields[schema] {
		if sent[f.name] == nil || f.agrees(sent) {
			continue
		}
		stored, err := s.readStored(r, schema)
		if err != nil {
			return err
		}
		etag, _ := stored["etag"].(string)
		if admin.PreconditionOf(r.Context()).Check(schema, etag) != nil {
			return nil // the service reports that, which explains the difference
		}
		if err := f.check(w, sent, stored); err != nil {
			return err
		}
	}
	if text := s.likelyMistake(schema, sent); text != "" {
		warn(w, text)
	}
	return nil
}

// differs reports whether a field was sent with another value than the current one.
func differs(sent, current any) bool { return sent != nil && !reflect.DeepEqual(sent, current) }

// agrees reports whether a request has the same value in both forms.
func (f derivedField) agrees(sent fields) bool {
	text, hasSource := sent[f.source].(string)
	if !hasSource || f.derive == nil {
		return false
	}
	n, err := f.derive(text)
	return err != nil || sent[f.name] == float64(n) // the service rejects an invalid text
}

// check decides about a field that is not known to agree with its source. stored is nil for a new object.
func (f derivedField) check(w http.ResponseWriter, sent, stored fields) error {
	isEdited := differs(sent[f.name], stored[f.name])
	isSourceEdited := differs(sent[f.source], stored[f.source])
	contradicts := isEdited && f.derive != nil
	switch {
	case sent[f.source] == nil:
		return unknownName("the field '%s' is read-only; write '%s' instead", f.name, f.source)
	case isEdited && !isSourceEdited, contradicts && stored == nil:
		return unknownName("the field '%s' is read-only and does not match '%s'; omit it, and write '%[2]s' instead", f.name, f.source)
	case contradicts:
		warn(w, fmt.Sprintf("the read-only field '%s' was ignored in favor of '%s'", f.name, f.source))
	}
	return nil
}

// readStored returns the object that a request replaces, as GET returns it, or nil if there is none.
func (s *Server) readStored(r *http.Request, schema string) (stored fields, err error) {
	if r.Method != http.MethodPut {
		return nil, nil
	}
	ctx, params := r.Context(), callOf(r).params
	var object any
	switch schema {
	case "Tenant":
		object, err = s.o.Admin.Tenants.Tenant(ctx, params["tenant"])
	case "Stream":
		object, err = s.o.Admin.Streams.Stream(ctx, params["name"])
	case "Rule":
		object, err = s.o.Admin.Rules.Rule(ctx, params["name"])
	case "AccessRules":
		object, err = s.o.Admin.Access.AccessRules(ctx)
	}
	if err != nil {
		if status, _ := lacewing.Refusal(err); status == http.StatusNotFound {
			return nil, nil
		}
		return nil, err
	}
	text, err := json.Marshal(object)
	if err == nil {
		err = json.Unmarshal(text, &stored)
	}
	return stored, err
}

// likelyMistake returns a warning about a field that may not do what its sender expects, or "". Such a request is not rejected,
// because an unedited object from another cluster or an earlier call looks the same.
func (s *Server) likelyMistake(schema string, sent fields) string {
	switch schema {
	case "Tenant":
		limit, _ := sent["publish_limit"].(string)
		if parts := groupedNumber().FindStringSubmatch(limit); parts != nil {
			return fmt.Sprintf("publish_limit means %s per second, burst %s", parts[1], parts[2])
		}
	case "UserAccessPage":
		if differs(sent["enabled"], s.o.Config().Bool(access.ListsKey)) {
			return "the read-only field 'enabled' was ignored; set the key " + access.ListsKey + " instead"
		}
	case "Lock":
		if sent["expires"] != nil {
			return "the read-only field 'expires' was ignored in favor of 'seconds'"
		}
	case "DeviceUser":
		if sent["algorithm"] != nil && sent["password"] != nil {
			return "the read-only field 'algorithm' was ignored; the plugin's settings select the hash of a new password"
		}
	}
	return ""
}
