package openapi

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// This file has the style rules that relate several parts of a document, which Redocly's rules cannot do.

// route is an operation in its document.
type route struct {
	*openapi3.Operation
	doc          *openapi3.T
	method, path string
}

// styleRules are the rules of the Lacewing API. Each returns a violation or "". The edit of the source must cause one.
var styleRules = []struct {
	name     string
	check    func(route) string
	old, new string
}{
	{"errors have a code", checkErrors, "required: [code, message, found]", "required: [message, found]"},
	{"paged lists have next", checkPaging, "        next: {type: string}\n", ""},
	{"what is created can be listed and deleted", checkCreation, "  /api_keys/{id}:", "  /keys/{id}:"},
	{"what is read can be sent back", checkRoundTrip, "      x-read-as: Stream\n", ""},
	{"conditional requests are declared whole", checkConditions, "        '412': {$ref: '#/components/responses/Stale'}\n", ""},
	{"optional parameters have no example", checkExamples, "maximum: 1000, default: 20}}", "maximum: 1000, default: 20}, example: 5}"},
}

func routes(doc *openapi3.T) (all []route) {
	for path, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			all = append(all, route{op, doc, method, path})
		}
	}
	return all
}

func violations(doc *openapi3.T, check func(route) string) (found []string) {
	for _, r := range routes(doc) {
		if v := check(r); v != "" {
			found = append(found, fmt.Sprintf("%s %s: %s", r.method, r.path, v))
		}
	}
	return found
}

func parse(t *testing.T, text []byte, err error) (doc *openapi3.T) {
	t.Helper()
	if err == nil {
		doc, err = openapi3.NewLoader().LoadFromData(text)
	}
	if err != nil {
		t.Fatal(err)
	}
	return doc
}

func TestStyleOfTheLacewingAPI(t *testing.T) {
	broken := string(Lacewing.source())
	for _, rule := range styleRules {
		broken = strings.Replace(broken, rule.old, rule.new, 1)
	}
	doc, brokenDoc := load(t, Lacewing), parse(t, []byte(broken), nil)
	for _, rule := range styleRules {
		t.Run(rule.name, func(t *testing.T) {
			for _, v := range violations(doc, rule.check) {
				t.Error(v)
			}
			if len(violations(brokenDoc, rule.check)) == 0 {
				t.Errorf("the rule does not notice that %q was replaced", rule.old)
			}
		})
	}
}

func TestStyleOfServedDocuments(t *testing.T) {
	for _, d := range append(slices.Clone(Documents), Lacewing, Node) {
		t.Run(string(d), func(t *testing.T) {
			text, err := d.YAML()
			doc := parse(t, text, err)
			if err := doc.Validate(t.Context()); err != nil {
				t.Error(err)
			}
			for _, v := range violations(doc, func(r route) string {
				if r.Responses.Status(http.StatusTooManyRequests) == nil || r.Responses.Status(http.StatusServiceUnavailable) == nil {
					return "it lacks 429 or 503"
				}
				return checkExamples(r)
			}) {
				t.Error(v)
			}
		})
	}
}

// jsonSchema returns the schema of JSON content, or an empty one.
func jsonSchema(content openapi3.Content) *openapi3.Schema {
	if media := content.Get("application/json"); media != nil {
		return media.Schema.Value
	}
	return &openapi3.Schema{}
}

// result returns the schema of an operation's response 200. op may be nil.
func result(op *openapi3.Operation) *openapi3.Schema {
	if op == nil || op.Responses.Status(http.StatusOK) == nil {
		return &openapi3.Schema{}
	}
	return jsonSchema(op.Responses.Status(http.StatusOK).Value.Content)
}

func checkErrors(r route) string {
	for status, response := range r.Responses.Map() {
		s := jsonSchema(response.Value.Content)
		if status >= "400" && (!slices.Contains(s.Required, "code") || !slices.Contains(s.Required, "message") || !strings.HasSuffix(s.Properties["code"].Ref, "/ErrorCode")) {
			return "the response " + status + " needs a code and a message"
		}
	}
	return ""
}

func checkPaging(r route) string {
	hasLimit := slices.ContainsFunc(r.Parameters, func(p *openapi3.ParameterRef) bool {
		return p.Value.Name == "limit" && !strings.HasSuffix(p.Ref, "/top") // that one limits a ranking
	})
	hasCursor, hasNext := r.Parameters.GetByInAndName("query", "cursor") != nil, result(r.Operation).Properties["next"] != nil
	if hasCursor && !hasNext || hasLimit && !hasCursor {
		return "a paged list needs the parameter cursor and the field next"
	}
	return ""
}

func checkCreation(r route) string {
	verb, _, _ := strings.Cut(r.OperationID, "_")
	creates := slices.Contains([]string{"create", "add", "import"}, verb) || r.Responses.Status(http.StatusCreated) != nil || r.Responses.Status(http.StatusAccepted) != nil
	if !creates || r.OperationID == "create_backup" { // the node does not keep a backup
		return ""
	}
	canDelete := slices.ContainsFunc(routes(r.doc), func(other route) bool {
		parent, parameter, _ := strings.Cut(strings.TrimPrefix(other.path, r.path), "/{")
		return other.method == http.MethodDelete && parent == "" && !strings.Contains(parameter, "/")
	})
	if r.doc.Paths.Value(r.path).Get == nil || !canDelete {
		return "what it creates needs a GET and a DELETE"
	}
	return ""
}

func checkRoundTrip(r route) string {
	if r.method != http.MethodPut || r.RequestBody == nil {
		return ""
	}
	read, written := result(r.doc.Paths.Value(r.path).Get), jsonSchema(r.RequestBody.Value.Content)
	if items := read.Properties["items"]; items != nil && written.Properties["items"] == nil {
		read = items.Value.Items.Value
	}
	readAs, _ := written.Extensions["x-read-as"].(string)
	ignored := r.doc.Components.Schemas[readAs]
	for name := range read.Properties {
		if written.Properties[name] == nil && (ignored == nil || ignored.Value != read || written.AdditionalProperties.Has != nil) {
			return "its body needs x-read-as, and no additionalProperties, to accept the field " + name
		}
	}
	return ""
}

func checkConditions(r route) string {
	isConditional := r.Parameters.GetByInAndName("header", "If-Match") != nil
	read := r.doc.Paths.Value(r.path).Get
	hasETag := result(read).Properties["etag"] != nil
	switch {
	case isConditional != (r.Responses.Status(http.StatusPreconditionFailed) != nil):
		return "If-Match and the response 412 go together"
	case hasETag && r.method != http.MethodGet && !isConditional:
		return "a change of an object with an ETag needs If-Match"
	case hasETag && read.Responses.Status(http.StatusOK).Value.Headers["ETag"] == nil:
		return "an object with the field etag needs the header ETag"
	}
	return ""
}

func checkExamples(r route) string {
	for _, ref := range r.Parameters {
		if p := ref.Value; !p.Required && (p.Example != nil || len(p.Examples) > 0 || p.Schema.Value.Example != nil) {
			return "Swagger UI would send the example of the optional parameter " + p.Name + "; put it into the description"
		}
	}
	return ""
}

func TestStyleEveryOperationHasAnExample(t *testing.T) {
	doc, err := Lacewing.LoadExpanded()
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range violations(doc, checkExampleIsComplete) {
		t.Error(v, "in lacewing-examples.yaml")
	}
}

func checkExampleIsComplete(r route) string {
	lacksExample := func(content openapi3.Content) bool {
		media := content.Get("application/json")
		return media != nil && len(media.Examples) == 0
	}
	switch {
	case r.Extensions["x-lacewing-examples"] == nil:
		return "it needs an example"
	case slices.ContainsFunc(r.Parameters, func(p *openapi3.ParameterRef) bool { return p.Value.Required && p.Value.Example == nil }):
		return "it needs all required parameters"
	case r.RequestBody != nil && lacksExample(r.RequestBody.Value.Content):
		return "it needs a request"
	}
	for status, response := range r.Responses.Map() {
		if status < "300" && lacksExample(response.Value.Content) {
			return "it needs a response"
		}
	}
	return ""
}
