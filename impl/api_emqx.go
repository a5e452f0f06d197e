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
	body, err := readBody(w, r, s.bodyLimit(op))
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
	var unknown []string
	if body = conform(bytes.TrimSpace(body), op.body, &unknown); len(unknown) > 0 {
		return admin.Fail(admin.BadParam, fmt.Sprintf("Lacewing does not implement the field %.40q, and ignoring it could grant too much; nothing was stored", slices.Min(unknown)))
	}
	setJSONBody(r, body)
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

// conform converts valid JSON to the types of a schema where that is unambiguous, as EMQX does: "1" becomes a number and
// "true" a Boolean. It removes unknown fields unless the schema allows them, and those that are null or an empty string in the
// place of another value. It adds to unknown the names of the removed fields that have a value, if their schema has x-strict.
func conform(value json.RawMessage, schema *openapi3.Schema, unknown *[]string) json.RawMessage {
	for _, choice := range schema.OneOf {
		if s := choice.Value; value[0] == '[' && s.Type.Is(openapi3.TypeArray) || value[0] == '{' && s.Type.Is(openapi3.TypeObject) {
			schema = s
		}
	}
	var out any
	switch {
	case schema.Type.Is(openapi3.TypeInteger), schema.Type.Is(openapi3.TypeBoolean):
		if bare := bytes.Trim(value, `"`); json.Valid(bare) {
			return openapi.NormalizeIntegers(bare)
		}
	case schema.Type.Is(openapi3.TypeArray) && value[0] == '[':
		var items []json.RawMessage
		_ = json.Unmarshal(value, &items) // it is an array
		for i := range items {
			items[i] = conform(items[i], schema.Items.Value, unknown)
		}
		out = items
	case value[0] == '{' && schema.AdditionalProperties.Schema != nil && schema.AdditionalProperties.Schema.Value.Type.Is(openapi3.TypeString):
		var fields map[string]json.RawMessage
		_ = json.Unmarshal(value, &fields) // it is an object
		for name, v := range fields {
			if !strings.ContainsRune(`"{[n`, rune(v[0])) { // a number or a Boolean, as in user_properties
				fields[name] = json.RawMessage(`"` + string(v) + `"`)
			}
		}
		out = fields
	case len(schema.Properties) > 0 && value[0] == '{':
		var fields map[string]json.RawMessage
		_ = json.Unmarshal(value, &fields) // it is an object
		for name, v := range fields {
			p := schema.Properties[name]
			if keepsUnknown := schema.AdditionalProperties.Has; p == nil && keepsUnknown != nil && *keepsUnknown {
				continue
			}
			if p == nil && schema.Extensions["x-strict"] == true && !slices.Contains([]string{"null", `""`, "[]"}, string(v)) {
				*unknown = append(*unknown, name)
			}
			if p == nil || string(v) == "null" || string(v) == `""` && p.Value.Type != nil && (!p.Value.Type.Is(openapi3.TypeString) || len(p.Value.Enum) > 0) {
				delete(fields, name)
			} else {
				fields[name] = conform(v, p.Value, unknown)
			}
		}
		out = fields
	}
	if out == nil {
		return value
	}
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false) // a payload that is JSON must keep its text
	_ = encoder.Encode(out)      // its parts are valid JSON
	return bytes.TrimSpace(b.Bytes())
}
