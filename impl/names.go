package impl

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/spelling"
)

// This file decides what the Lacewing API does with the names of fields and parameters that its document does not have.

// maxWarnings limits the Warning headers of a response, because proxies reject large headers.
const maxWarnings = 10

// warn adds a Warning header (RFC 7234) to a response.
func warn(w http.ResponseWriter, text string) {
	switch n := len(w.Header()["Warning"]); {
	case n == maxWarnings:
		text = "further warnings are omitted"
	case n > maxWarnings:
		return
	}
	w.Header().Add("Warning", "299 lacewing "+strconv.QuoteToASCII(text))
}

// nameCheck looks for unknown names in one request.
type nameCheck struct {
	op      *operation
	w       http.ResponseWriter
	ignored string // describes the first unknown name that was accepted
}

// checkNames rejects a change whose unknown names would probably give a wrong result, and warns of all other unknown
// names. body is the decoded body, which may be anything.
func checkNames(op *operation, w http.ResponseWriter, rawQuery string, body any) error {
	c := &nameCheck{op: op, w: w}
	query, err := url.ParseQuery(rawQuery)
	if err != nil && !op.safe { // the parameter would be dropped
		return &rejection{http.StatusBadRequest, "the query is not percent-encoded correctly: " + err.Error()}
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if p := op.route.Operation.Parameters.GetByInAndName(openapi3.ParameterInQuery, name); p == nil {
			if err := c.unknown("parameter", "", name, false, candidates{op.parameterNames(), ""}, candidates{fieldNames(op.body), " in the body"}); err != nil {
				return err
			}
		} else if !op.safe && p.Schema.Value.Type.Is(openapi3.TypeBoolean) && query.Get(name) == "" { // it would count as false
			return &rejection{http.StatusBadRequest, fmt.Sprintf("the parameter %s has no value: write %[1]s=true or %[1]s=false", name)}
		}
	}
	schema := op.body
	if schema == nil {
		schema = openapi3.NewObjectSchema()
	}
	if err := c.checkValue("", body, schema); err != nil {
		return err
	}
	if selectors := op.selectors(); c.ignored != "" && len(selectors) > 0 && !hasAnyField(body, selectors) {
		return unknownName("%s: without %s, the request could affect more than was meant", c.ignored, strings.Join(selectors, " or "))
	}
	return nil
}

// formAsObject converts a body that is a form, as "curl -d" sends it.
func formAsObject(body []byte) map[string]any {
	form, _ := url.ParseQuery(string(body)) // the readable fields suffice
	object := map[string]any{}
	for name, values := range form {
		object[name] = values
	}
	return object
}

// checkValue checks the objects in a JSON value. It leaves a value of the wrong type to the validator.
func (c *nameCheck) checkValue(path string, value any, schema *openapi3.Schema) error {
	if schema.Items != nil && len(schema.Items.Value.Properties) > 0 {
		items, _ := value.([]any)
		for i, item := range items {
			if err := c.checkValue(fmt.Sprintf("%s[%d].", strings.TrimSuffix(path, "."), i), item, schema.Items.Value); err != nil {
				return err
			}
		}
	}
	if path != "" && len(schema.Properties) == 0 { // a scalar, or a map whose keys the caller chooses
		return nil
	}
	fields, _ := value.(map[string]any)
	isClosed := schema.Extensions["x-strict"] == true || schema.AdditionalProperties.Has != nil && !*schema.AdditionalProperties.Has
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		var err error
		if field := schema.Properties[name]; field != nil {
			err = c.checkValue(path+name+".", fields[name], field.Value)
		} else if !c.isReadOnly(schema, name) {
			err = c.unknown("field", path, name, isClosed, candidates{fieldNames(schema), ""}, candidates{c.op.parameterNames(), " in the query"})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// isReadOnly reports whether a field belongs to the form in which the object of a schema is read. See checkReadOnly.
func (c *nameCheck) isReadOnly(schema *openapi3.Schema, name string) bool {
	readAs, _ := schema.Extensions["x-read-as"].(string)
	read := c.op.route.Spec.Components.Schemas[readAs]
	return read != nil && read.Value.Properties[name] != nil
}

// candidates are known names, and the words that say where they belong.
type candidates struct {
	names []string
	where string
}

// unknown rejects an unknown name or warns of it. isClosed says that its object accepts none.
func (c *nameCheck) unknown(kind, path, name string, isClosed bool, known ...candidates) error {
	what, hint := fmt.Sprintf("unknown %s '%s%.64s'", kind, path, name), ""
	for _, k := range known {
		if meant := meantName(name, k.names); meant != "" && hint == "" {
			hint = fmt.Sprintf("; did you mean '%s'%s?", meant, k.where)
		}
	}
	switch {
	case hint == "" && !c.op.safe && path == "" && asksForDryRun(kind, name):
		if slices.Contains(c.op.parameterNames(), "dry_run") {
			return unknownName("%s; did you mean 'dry_run' in the query?", what)
		}
		return unknownName("%s: this operation has no dry run, so nothing was changed", what)
	case hint != "" && (isClosed || !c.op.safe):
		return unknownName("%s%s", what, hint)
	case isClosed:
		return unknownName("%s; the fields are %s", what, strings.Join(known[0].names, ", "))
	case c.ignored == "":
		c.ignored = what
	}
	warn(c.w, what+" was ignored"+hint)
	return nil
}

// asksForDryRun reports whether the name of a parameter or field is one with which APIs only try a change.
func asksForDryRun(kind, name string) bool {
	names := []string{"dry", "preview", "simulate", "pretend", "noop", "whatif", "validateonly", "checkonly", "testonly"}
	if kind == "parameter" { // in a body, these could be data
		names = append(names, "test", "check", "validate")
	}
	return slices.Contains(names, foldName(name)) || meantName(name, []string{"dry_run"}) != ""
}

func unknownName(format string, args ...any) error {
	return &admin.Error{Kind: admin.BadParam, Code: admin.UnknownName, Message: fmt.Sprintf(format, args...)}
}

func (op *operation) parameterNames() []string { return slices.Sorted(maps.Keys(op.query)) }

// selectors returns the fields that limit what a bulk action affects.
func (op *operation) selectors() (names []string) {
	list, _ := op.route.Operation.Extensions["x-selectors"].([]any)
	for _, name := range list {
		names = append(names, fmt.Sprint(name))
	}
	return names
}

// fieldNames returns the sorted fields of a schema, which may be nil.
func fieldNames(schema *openapi3.Schema) []string {
	if schema == nil {
		return nil
	}
	return slices.Sorted(maps.Keys(schema.Properties))
}

// hasAnyField reports whether a JSON object has one of the fields, with a value other than null or "".
func hasAnyField(body any, names []string) bool {
	fields, _ := body.(map[string]any) // anything else has no fields
	return slices.ContainsFunc(names, func(name string) bool { return fields[name] != nil && fields[name] != "" })
}

// foreignNames maps the folded names of EMQ's and EMQX's APIs, and other common ones, to the names that Lacewing may have in
// their place.
var foreignNames = map[string][]string{
	"id": {"name", "client_ids"}, "ids": {"client_ids"}, "userid": {"name", "username"}, "user": {"username", "name"},
	"username": {"name", "q"}, "clientid": {"name", "from"}, "likeclientid": {"q"}, "likeusername": {"q"}, "clients": {"client_ids"},
	"connstate": {"state"}, "issuperuser": {"superuser"}, "as": {"type"}, "who": {"value"}, "desc": {"description"},
	"appid": {"id"}, "apikey": {"id"}, "apisecret": {"secret"}, "appsecret": {"secret"},
	"enable": {"loaded"}, "enabled": {"loaded"}, "disabled": {"enabled"}, "disable": {"enabled"}, "status": {"enabled"},
	"expiredat": {"expires", "until"}, "expiresat": {"expires", "until"}, "expireat": {"expires", "until"}, "expiresin": {"expires", "seconds"},
	"expires": {"until", "seconds"}, "expiry": {"expires", "until"}, "expiration": {"expires", "until"}, "until": {"expires", "seconds"},
	"ttl": {"seconds", "expires", "until"}, "duration": {"seconds", "until"}, "rawsql": {"sql"}, "function": {"type"}, "args": {"topic"},
	"mqttproperties": {"properties"}, "payloadencoding": {"base64"}, "encoding": {"base64"}, "retained": {"retain"}, "topics": {"filters", "topic"},
}

// meantName returns the known name that an unknown one probably stands for, or "".
func meantName(name string, known []string) (meant string) {
	folded, best := foldName(name), 3
	for _, k := range known {
		to := foldName(k)
		if len(folded) > len(to)+2 {
			continue
		}
		allowed := 1
		switch {
		case len(to) >= 8:
			allowed = 2
		case len(to) < 3, len(to) == 3 && len(folded) == 3 && !isAnagram(folded, to): // one other letter makes another word
			allowed = 0
		}
		if d := spelling.Distance(folded, to); d <= allowed && d < best {
			meant, best = k, d
		}
	}
	if i := slices.IndexFunc(foreignNames[folded], func(own string) bool { return slices.Contains(known, own) }); i >= 0 && meant == "" {
		return foreignNames[folded][i]
	}
	return meant
}

// foldName removes the differences of letter case and separators, and the brackets that mark a list in a query.
func foldName(name string) string {
	return strings.Map(func(r rune) rune {
		if strings.ContainsRune("_-. []", r) {
			return -1
		}
		return r
	}, strings.ToLower(name))
}

func isAnagram(a, b string) bool {
	return slices.Equal(slices.Sorted(slices.Values([]byte(a))), slices.Sorted(slices.Values([]byte(b))))
}
