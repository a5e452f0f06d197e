package impl

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// noDeadline clears a deadline.
var noDeadline time.Time

// pageParams are the paging parameters of both API versions. An invalid one has its own error response.
var pageParams = []string{"curr_page", "page_size", "_page", "_limit"}

// input is the way in which an API reads and validates requests.
type input struct {
	// prepare brings the query and the body into the form that the document describes.
	prepare func(op *operation, w http.ResponseWriter, r *http.Request) error
	options openapi3filter.Options
	// explain turns the validator's error into the API's.
	explain func(op *operation, err error) error
	merge   bool // the query and the body form one set of parameters
	// conditional says that the API has ETags.
	conditional bool
}

// rejection is an error that [errorFormat.reject] reports.
type rejection struct {
	status  int
	message string
}

func (r *rejection) Error() string { return r.message }

// validate checks a request against the OpenAPI document, and leaves it in the form that the generated server expects.
func (in *input) validate(m match, w http.ResponseWriter, r *http.Request) error {
	if err := in.prepare(m.op, w, r); err != nil {
		return err
	}
	checked, options := r, in.options
	options.AuthenticationFunc = openapi3filter.NoopAuthenticationFunc
	body, isDecoded := r.Body.(*jsonBody)
	if m.op.body == nil || options.ExcludeRequestBody || isDecoded {
		// The body may be a large file, which its handler reads. The validator would buffer it even without checking it.
		checked, options.ExcludeRequestBody = r.WithContext(r.Context()), true
		checked.Body = http.NoBody
	}
	request := &openapi3filter.RequestValidationInput{Request: checked, PathParams: m.params, Route: m.op.route, Options: &options}
	err := openapi3filter.ValidateRequest(r.Context(), request)
	if isDecoded && (err == nil || options.MultiError) {
		if violation := validateValue(request, m.op.body, body); violation != nil && options.MultiError {
			all, _ := errors.AsType[openapi3.MultiError](err)
			err = append(all, violation)
		} else if violation != nil {
			err = violation
		}
	}
	if err != nil {
		return in.explain(m.op, err)
	}
	if isDecoded && body.bindsValue {
		r.Body = validatedBody{body}
	}
	return nil
}

// validateValue is [openapi3filter.ValidateRequestBody] for a body that has been decoded.
func validateValue(request *openapi3filter.RequestValidationInput, schema *openapi3.Schema, body *jsonBody) error {
	options := append([]openapi3.SchemaValidationOption{openapi3.VisitAsRequest()}, request.Options.SchemaValidationOptions...)
	if request.Options.MultiError {
		options = append(options, openapi3.MultiErrors())
	}
	if !request.Options.SkipSettingDefaults {
		options = append(options, openapi3.DefaultsSet(func() { body.text = nil }))
	}
	if err := schema.VisitJSON(body.value, options...); err != nil {
		return &openapi3filter.RequestError{Input: request, RequestBody: request.Route.Operation.RequestBody.Value, Reason: "doesn't match schema", Err: err}
	}
	return nil
}

// emqInput reads requests as leniently as EMQ does. With merge, it also accepts the fields of a body in the query.
func (s *Server) emqInput(merge bool) *input {
	return &input{
		merge: merge, explain: violation,
		prepare: func(op *operation, w http.ResponseWriter, r *http.Request) error {
			return s.prepareEMQ(op, w, r, merge)
		},
		options: openapi3filter.Options{
			MultiError:          true, // a missing field takes precedence over an invalid one
			SkipSettingDefaults: true,
		},
	}
}

func (s *Server) prepareEMQ(op *operation, w http.ResponseWriter, r *http.Request, merge bool) error {
	body, err := s.readBody(op, w, r)
	if rejected, ok := errors.AsType[*rejection](err); ok {
		return &rejection{status: rejected.status} // EMQ's documents allow no explanation
	} else if err != nil {
		return err
	}
	query := r.URL.Query()
	r.URL.RawQuery = query.Encode()
	if op.body == nil {
		r.Body, r.ContentLength = http.NoBody, 0
		return nil
	}
	if !merge {
		query = nil
	}
	if body, err = parameters(op, query, body); err != nil {
		return err
	}
	body = openapi.NormalizeIntegers(body)
	setBody(r, &jsonBody{value: decodeJSON(body), text: body, bindsValue: true}) // field names are case-sensitive
	return nil
}

// parameters builds the JSON body to validate from what the client sent. An empty body counts as {}, and so does any
// other JSON value where an object is expected. The query parameters are merged into the body and take precedence.
func parameters(op *operation, query url.Values, body []byte) ([]byte, error) {
	object := op.body.Type == nil || op.body.Type.Is(openapi3.TypeObject)
	if len(bytes.TrimSpace(body)) == 0 {
		body = []byte("{}")
		if !object {
			body = []byte("[]")
		}
	}
	if err := checkJSON(body); err != nil {
		return nil, &admin.Error{Kind: admin.BadJSON, Message: err.Error()}
	}
	mayChange := len(query) > 0 || bytes.TrimSpace(body)[0] != '{'
	for _, schema := range op.body.Properties {
		mayChange = mayChange || schema.Value.Extensions[nullAlias] != nil
	}
	if !object || !mayChange {
		return body, nil
	}
	var members map[string]json.RawMessage
	if json.Unmarshal(body, &members) != nil || members == nil {
		body, members = []byte("{}"), make(map[string]json.RawMessage)
	}
	changed := false
	for name, schema := range op.body.Properties {
		if _, declared := op.query[name]; !declared && query.Has(name) {
			members[name] = asJSON(query.Get(name), usualSchema(schema.Value))
			changed = true
		}
		if alias, ok := schema.Value.Extensions[nullAlias].(string); ok && isJSONString(members[name], alias) {
			members[name] = json.RawMessage("null")
			changed = true
		}
	}
	if !changed {
		return body, nil
	}
	body, err := json.Marshal(members)
	return replaceInvalidUTF8(body), err // the query may have any bytes
}

// nullAlias is the extension that names a string which stands for null.
const nullAlias = "x-null-alias"

// usualSchema returns the schema of a field without its nullAlias.
func usualSchema(schema *openapi3.Schema) *openapi3.Schema {
	if schema != nil && schema.Extensions[nullAlias] != nil {
		return schema.OneOf[0].Value
	}
	return schema
}

func isJSONString(value json.RawMessage, want string) bool {
	var text string
	return json.Unmarshal(value, &text) == nil && text == want
}

// asJSON converts a query parameter to the value of a body field. Text that is not valid JSON stays a string, so that
// validation rejects it.
func asJSON(text string, schema *openapi3.Schema) json.RawMessage {
	if schema.Type != nil && !schema.Type.Is(openapi3.TypeString) && json.Valid([]byte(text)) {
		return json.RawMessage(text)
	}
	quoted, _ := json.Marshal(text) // a string always encodes
	return quoted
}
