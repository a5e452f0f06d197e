package impl

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/labstack/echo/v4"
	"github.com/tidwall/gjson"

	gen4 "github.com/lacewing-mqtt/lacewing/gen/v4"
	gen5 "github.com/lacewing-mqtt/lacewing/gen/v5"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/emqx"
	v4 "github.com/lacewing-mqtt/lacewing/impl/v4"
	v5 "github.com/lacewing-mqtt/lacewing/impl/v5"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// This file has the parts of the table's rows for the APIs of EMQX 4 and 5.

// credentialsV4 rejects API keys on the dashboard listener. The exporter of EMQX tries v4 there first, and uses v5 only if
// that fails.
func credentialsV4(k Kind, op *operation) credentials {
	if k == Dashboard && (op == nil || !op.metrics) {
		return adminUser
	}
	return anyAccount
}

func (s *Server) credentialsV5(k Kind, _ *operation) credentials {
	if k == API && !s.o.OneListener() {
		return notServed
	}
	return anyAccount
}

// classifyErrors is a middleware that gives every error of the services a kind.
func classifyErrors[F ~func(echo.Context, any) (any, error)](f F, _ string) F {
	return func(c echo.Context, request any) (any, error) {
		result, err := f(c, request)
		return result, emqx.Classify(err)
	}
}

func (s *Server) handlerV4() http.Handler {
	e, h := s.newRouter(), v4.New(s.o.Admin)
	gen4.RegisterHandlersWithBaseURL(e, gen4.NewStrictHandler(h, []gen4.StrictMiddlewareFunc{classifyErrors[gen4.StrictHandlerFunc]}), prefixV4)
	return e
}

func (s *Server) handlerV5() http.Handler {
	e, h := s.newRouter(), v5.New(s.o.Admin, s.statusText)
	gen5.RegisterHandlersWithBaseURL(e, gen5.NewStrictHandler(h, []gen5.StrictMiddlewareFunc{classifyErrors[gen5.StrictHandlerFunc]}), prefixV5)
	return e
}

var (
	formatV4 = emqxFormat(v4.Refusal, func(_ int, _, message string) gen4.Failure { return gen4.Failure{Code: v4.CodeOther, Message: message} })
	formatV5 = emqxFormat(v5.Refusal, v5.Rejection)
)

// emqxFormat returns the error format of v4 or v5. A path that Lacewing does not serve gets 501, because programs read 404
// as "the object does not exist".
func emqxFormat[F any](refusal func(error) (int, F), rejection func(status int, scheme, message string) F) errorFormat {
	return errorFormat{
		realm: "emqx",
		refuse: func(w http.ResponseWriter, err error) {
			if code := admin.CodeOf(err); code == admin.Stopping || code == admin.Overloaded { // its kind would blame the leader
				err = admin.Fail(admin.NodeDown, err.Error())
			}
			status, body := refusal(err)
			writeJSON(w, status, body)
		},
		reject: func(w http.ResponseWriter, r *http.Request, status int, message string) {
			scheme, _, _ := strings.Cut(strings.ToLower(r.Header.Get("Authorization")), " ")
			switch {
			case strings.HasPrefix(message, notOnThisListener):
				status, message = http.StatusNotImplemented, "this API is served on the dashboard listener"+strings.TrimPrefix(message, notOnThisListener)
			case status == http.StatusNotFound || status == http.StatusMethodNotAllowed:
				status = http.StatusNotImplemented
				message = fmt.Sprintf("Lacewing does not implement %.20s %.200s; docs/guides/emqx.md lists the operations that it serves", r.Method, r.URL.EscapedPath())
			case status != http.StatusUnauthorized || message != "":
				message = cmp.Or(message, strings.ToLower(http.StatusText(status)))
			case scheme == "basic":
				message = withAccepted(w, "the credentials are wrong")
			case scheme == "bearer":
				message = "the token is invalid: log in again"
			default:
				message = "the request has no Authorization header with Basic credentials"
			}
			writeJSON(w, status, rejection(status, scheme, message))
		},
	}
}

// emqxInput reads requests as leniently as EMQX does.
func (s *Server) emqxInput() *input {
	return &input{
		prepare: s.prepareEMQX, options: openapi3filter.Options{SkipSettingDefaults: true},
		explain: func(_ *operation, err error) error { return admin.Fail(admin.BadParam, describeViolation(err)) },
	}
}

func (s *Server) prepareEMQX(op *operation, w http.ResponseWriter, r *http.Request) error {
	body, err := s.readBody(op, w, r)
	if err != nil {
		return err
	}
	if r.URL.RawQuery, err = checkQuery(op, r.URL.RawQuery); err != nil {
		return err
	}
	if op.upload {
		return setFileBody(r, body)
	}
	if op.body == nil {
		r.Body, r.ContentLength = http.NoBody, 0
		return nil
	}
	if err := checkJSON(body); err != nil {
		return admin.Fail(admin.BadJSON, "the body is not valid JSON: "+err.Error())
	}
	var c conformer
	value := c.conform(gjson.Parse(viewAsString(body)), op.body)
	if len(c.unknown) > 0 {
		return admin.Fail(admin.BadParam, fmt.Sprintf("Lacewing does not implement the field %.40q, and ignoring it could grant too much; nothing was stored", slices.Min(c.unknown)))
	}
	setBody(r, &jsonBody{value: value, bindsValue: !c.hasRawText})
	return nil
}

// setFileBody makes a file the body of a request. The file is the field filename if body is a form, and otherwise body itself.
func setFileBody(r *http.Request, body []byte) error {
	r.Body = io.NopCloser(bytes.NewReader(body))
	if form, err := r.MultipartReader(); err == nil {
		part, err := form.NextPart()
		for err == nil && part.FormName() != "filename" {
			part, err = form.NextPart()
		}
		if err == nil {
			body, err = io.ReadAll(part)
		}
		if err != nil {
			return admin.Fail(admin.BadParam, "the form needs a complete file in the field filename")
		}
	}
	r.Header.Set("Content-Type", "application/octet-stream")
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	return nil
}

// checkQuery returns a query without its empty parameters. A parameter that is unreadable or not implemented is an error,
// because ignoring a filter would return the wrong rows.
func checkQuery(op *operation, raw string) (string, error) {
	query, err := url.ParseQuery(strings.ReplaceAll(raw, ";", "%3B"))
	if err != nil {
		return "", admin.Fail(admin.BadParam, "the query is not percent-encoded correctly")
	}
	unsupported, _ := op.route.Operation.Extensions["x-unsupported-parameters"].([]any)
	for name, values := range query {
		p := op.route.Operation.Parameters.GetByInAndName(openapi3.ParameterInQuery, name)
		switch {
		case p != nil && p.Schema.Value.Type.Is(openapi3.TypeArray):
			if slices.Contains(values, "") { // a program that kicks the clients of one user must not get all clients
				return "", admin.Fail(admin.BadParam, fmt.Sprintf("the parameter %s must not be empty; omit it to list all clients", name))
			}
		case len(values) == 1 && values[0] == "":
			delete(query, name)
		case slices.ContainsFunc(unsupported, func(pattern any) bool {
			matches, _ := path.Match(fmt.Sprint(pattern), name) // the patterns are valid
			return matches
		}):
			return "", admin.Fail(admin.BadParam, fmt.Sprintf("Lacewing does not implement the parameter %.40s", name))
		}
	}
	return query.Encode(), nil
}

// A conformer decodes one body of v4 or v5.
type conformer struct {
	unknown    []string // the removed fields that had a value, if their schema has x-strict
	hasRawText bool     // the result contains a json.RawMessage
}

// maxQuoted is the length of the longest string that may stand for an integer or a Boolean.
const maxQuoted = 100

// conform decodes valid JSON, and converts it to the types of a schema where that is unambiguous, as EMQX does: "1" becomes a number
// and "true" a Boolean.
func (c *conformer) conform(v gjson.Result, schema *openapi3.Schema) any {
	for _, choice := range schema.OneOf {
		if s := choice.Value; v.IsArray() && s.Type.Is(openapi3.TypeArray) || v.IsObject() && s.Type.Is(openapi3.TypeObject) {
			schema = s
		}
	}
	switch others := schema.AdditionalProperties.Schema; {
	case len(v.Raw) <= maxQuoted && (schema.Type.Is(openapi3.TypeInteger) || schema.Type.Is(openapi3.TypeBoolean)):
		if bare := []byte(strings.Trim(v.Raw, `"`)); v.Type != gjson.String || json.Valid(bare) {
			return decodeJSON(openapi.NormalizeIntegers(bare))
		}
	case v.IsArray() && schema.Type.Is(openapi3.TypeArray):
		items := []any{}
		for _, item := range v.ForEach {
			items = append(items, c.conform(item, schema.Items.Value))
		}
		return items
	case v.IsObject() && others != nil && others.Value.Type.Is(openapi3.TypeString):
		fields := decodeValue(v).(map[string]any)
		for name, field := range fields {
			switch field.(type) {
			case json.Number, bool: // as in user_properties
				fields[name] = fmt.Sprint(field)
			}
		}
		return fields
	case v.IsObject() && len(schema.Properties) > 0:
		return c.conformFields(v, schema)
	case v.Type == gjson.JSON && schema.IsEmpty(): // a payload keeps the order of its fields
		c.hasRawText = true
		return json.RawMessage(v.Raw)
	}
	return decodeValue(v)
}

// conformFields removes unknown fields unless the schema allows them, and those that are null or an empty string in the place of
// another value.
func (c *conformer) conformFields(v gjson.Result, schema *openapi3.Schema) map[string]any {
	fields, keepsUnknown := map[string]any{}, schema.AdditionalProperties.Has != nil && *schema.AdditionalProperties.Has
	for key, field := range v.ForEach {
		name := decodeValue(key).(string)
		switch p := schema.Properties[name]; {
		case p == nil && keepsUnknown:
			fields[name] = decodeValue(field)
		case p == nil:
			if schema.Extensions["x-strict"] == true && !slices.Contains([]string{"null", `""`, "[]"}, field.Raw) {
				c.unknown = append(c.unknown, name)
			}
		case field.Raw == "null", field.Raw == `""` && !takesEmptyString(p.Value):
			delete(fields, name) // the last value of a repeated field counts
		default:
			fields[name] = c.conform(field, p.Value)
		}
	}
	return fields
}

func takesEmptyString(schema *openapi3.Schema) bool {
	return schema.Type == nil || schema.Type.Is(openapi3.TypeString) && len(schema.Enum) == 0
}

// decodeValue returns a value that does not refer to the text. It leaves escapes to decodeJSON, because gjson loses the character after an
// unpaired surrogate.
func decodeValue(v gjson.Result) any {
	if v.Type == gjson.String && !strings.Contains(v.Raw, `\`) {
		return strings.Clone(v.Str)
	}
	return decodeJSON([]byte(v.Raw))
}
