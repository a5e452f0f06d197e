package openapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/getkin/kin-openapi/openapi3"
)

// Example is a documented request, exactly as it is written in the source documentation, and its response.
type Example struct {
	ID         string            `json:"id"`
	Section    string            `json:"section"`    // heading in the source documentation
	Method     string            `json:"method"`     //
	Path       string            `json:"path"`       // as written, with the prefix; may contain placeholders such as ${node}
	Query      map[string]string `json:"query"`      // not yet encoded
	Status     int               `json:"status"`     //
	Documented bool              `json:"documented"` // true if EMQ's documentation has it; false if it was captured from an EMQ server

	// Contradiction is set if the real response differs from the example. It names the case in
	// conformance/api/contradictions_test.go, such as C12.
	Contradiction string `json:"contradiction"`

	// Given names the state that an example needs, except in v2 and v3. Before and After are the IDs of the examples that
	// set it up and clean up after it.
	Given  []string `json:"given"`
	Before []string `json:"before"`
	After  []string `json:"after"`

	// Varies names the fields of a response of the Lacewing API of which only the type is compared.
	Varies []string `json:"varies"`
	// Skip says why the example cannot be replayed.
	Skip string `json:"skip"`

	// Operation is the ID of the example's operation. It is empty for requests that match no operation.
	Operation string `json:"-"`

	// Request is the JSON body, and HasRequest distinguishes null from no body. RawBody is an invalid body that is sent
	// verbatim.
	Request    any    `json:"-"`
	HasRequest bool   `json:"-"`
	RawBody    string `json:"rawBody"`

	// Response is the JSON body of the response, or its text if MediaType is text/plain. HasResponse is false if the
	// response has no body.
	Response    any    `json:"-"`
	HasResponse bool   `json:"-"`
	MediaType   string `json:"mediaType"`
}

// Examples lists a document's examples by path and method, followed by those that belong to no operation.
func Examples(doc *openapi3.T) ([]Example, error) {
	var all []Example
	add := func(ext any, op string) error {
		raw, err := json.Marshal(ext)
		if err != nil {
			return err
		}
		var entries []struct {
			Example
			RequestName   string          `json:"request"`
			ResponseName  string          `json:"response"`
			ResponseValue json.RawMessage `json:"responseValue"`
		}
		if err := json.Unmarshal(raw, &entries); err != nil {
			return fmt.Errorf("examples of %q: %w", op, err)
		}
		for _, e := range entries {
			ex := e.Example
			ex.Operation = op
			if ex.MediaType == "" {
				ex.MediaType = "application/json"
			}
			if e.RequestName != "" {
				if ex.Request, err = exampleValue(doc, e.RequestName); err != nil {
					return err
				}
				ex.HasRequest = true
			}
			switch {
			case e.ResponseName != "":
				if ex.Response, err = exampleValue(doc, e.ResponseName); err != nil {
					return err
				}
				ex.HasResponse = true
			case e.ResponseValue != nil:
				if err := json.Unmarshal(e.ResponseValue, &ex.Response); err != nil {
					return fmt.Errorf("example %s: %w", ex.ID, err)
				}
				ex.HasResponse = true
			}
			all = append(all, ex)
		}
		return nil
	}
	paths := doc.Paths.Map()
	for _, path := range slices.Sorted(maps.Keys(paths)) {
		ops := paths[path].Operations()
		for _, method := range slices.Sorted(maps.Keys(ops)) {
			if err := add(ops[method].Extensions["x-lacewing-examples"], ops[method].OperationID); err != nil {
				return nil, err
			}
		}
	}
	if err := add(doc.Extensions["x-lacewing-examples"], ""); err != nil {
		return nil, err
	}
	return all, nil
}

// exampleValue is the value of a named component example, as plain decoded JSON.
func exampleValue(doc *openapi3.T, name string) (any, error) {
	ref, ok := doc.Components.Examples[name]
	if !ok {
		return nil, fmt.Errorf("no component example %q", name)
	}
	raw, err := json.Marshal(ref.Value.Value)
	if err != nil {
		return nil, fmt.Errorf("example %s: %w", name, err)
	}
	var v any
	if err := json.Unmarshal(raw, &v); err != nil {
		return nil, fmt.Errorf("example %s: %w", name, err)
	}
	return v, nil
}
