package impl

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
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

var filterOptions = &openapi3filter.Options{
	MultiError:          true, // a missing field takes precedence over an invalid one
	AuthenticationFunc:  openapi3filter.NoopAuthenticationFunc,
	SkipSettingDefaults: true,
	KeepValidatedValue:  true, // field names are case-sensitive
}

type matchKey struct{}

// matched returns the operation of a request.
func matched(ctx context.Context) match {
	m, _ := ctx.Value(matchKey{}).(match)
	return m
}

// validated checks a request against the OpenAPI document and returns it in the form that the generated server expects.
func (v *version) validated(m match, r *http.Request, body []byte) (*http.Request, error) {
	ctx := context.WithValue(r.Context(), matchKey{}, m)
	r = r.Clone(ctx)
	r.URL.Path, r.URL.RawPath = v.ops().rewritten(m)
	query := r.URL.Query()
	var err error
	if m.op.body != nil {
		if body, err = v.parameters(m.op, query, body); err != nil {
			return nil, err
		}
		body = openapi.NormalizeIntegers(body)
		r.Header.Set("Content-Type", "application/json") // the client's Content-Type is ignored
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	} else {
		r.Body, r.ContentLength = http.NoBody, 0
	}
	r.URL.RawQuery = query.Encode()
	err = openapi3filter.ValidateRequest(ctx, &openapi3filter.RequestValidationInput{
		Request: r, PathParams: m.params, QueryParams: query, Route: m.op.route, Options: filterOptions,
	})
	if err != nil {
		return nil, violation(m.op, err)
	}
	return r, nil
}

// parameters builds the JSON body to validate from what the client sent. An empty body counts as {}, and so does any
// other JSON value where an object is expected. In v3, query parameters are merged into the body and take precedence.
func (v *version) parameters(op *operation, query url.Values, body []byte) ([]byte, error) {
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
	if !object {
		return body, nil
	}
	var members map[string]json.RawMessage
	if json.Unmarshal(body, &members) != nil || members == nil {
		body, members = []byte("{}"), make(map[string]json.RawMessage)
	}
	if !v.merge {
		return body, nil
	}
	changed := false
	for name, schema := range op.body.Properties {
		if _, declared := op.query[name]; declared || !query.Has(name) {
			continue
		}
		members[name], changed = asJSON(query.Get(name), schema.Value), true
	}
	if !changed {
		return body, nil
	}
	return json.Marshal(members)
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

// violation returns the most significant validation error: an invalid page, then a missing parameter, then an invalid
// value.
func violation(op *operation, err error) error {
	var worst *admin.Error
	each(err, func(re *openapi3filter.RequestError) {
		found := classify(op, re)
		if worst == nil || rank(found.Kind) < rank(worst.Kind) {
			worst = found
		}
	})
	if worst == nil {
		return fmt.Errorf("validate request: %w", err)
	}
	return worst
}

func rank(k admin.Kind) int {
	return slices.Index([]admin.Kind{admin.BadPage, admin.MissingParam, admin.BadParam}, k)
}

// each calls f for every request error in err.
func each(err error, f func(*openapi3filter.RequestError)) {
	if several, ok := err.(openapi3.MultiError); ok {
		for _, one := range several {
			each(one, f)
		}
		return
	}
	if re, ok := errors.AsType[*openapi3filter.RequestError](err); ok {
		f(re)
	}
}

func classify(op *operation, re *openapi3filter.RequestError) *admin.Error {
	if p := re.Parameter; p != nil {
		switch {
		case slices.Contains(pageParams, p.Name):
			return &admin.Error{Kind: admin.BadPage}
		case errors.Is(re.Err, openapi3filter.ErrInvalidRequired):
			return admin.Missing(p.Name)
		}
		if se, ok := errors.AsType[*openapi3.SchemaError](re.Err); ok {
			return invalidValue(p.Name, se.Schema, se.SchemaField, se.Value)
		}
		return invalidValue(p.Name, p.Schema.Value, "type", nil)
	}
	var worst *admin.Error
	var walk func(error)
	walk = func(err error) {
		if several, ok := err.(openapi3.MultiError); ok {
			for _, one := range several {
				walk(one)
			}
			return
		}
		se, ok := errors.AsType[*openapi3.SchemaError](err)
		switch {
		case !ok:
			if worst == nil {
				worst = &admin.Error{Kind: admin.BadParam, Message: "the request body does not match the schema of the operation"}
			}
		case se.SchemaField == "required" && len(se.JSONPointer()) <= 1:
			worst = admin.Missing(op.body.Required...)
		case worst == nil:
			worst = invalidValue(strings.Join(se.JSONPointer(), "."), se.Schema, se.SchemaField, se.Value)
		}
	}
	walk(re.Err)
	if worst == nil {
		worst = &admin.Error{Kind: admin.BadParam, Message: "the request body does not match the schema of the operation"}
	}
	return worst
}
