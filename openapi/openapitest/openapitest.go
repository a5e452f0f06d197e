// Package openapitest checks the responses that a test's server gives against the OpenAPI documents.
package openapitest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/lacewing-mqtt/lacewing/openapi"
)

// maxBody is the size in bytes above which only the status and the media type of a response are checked.
const maxBody = 1 << 20

// apis has the documents of each URL prefix. A response of v3 may be in either dialect.
var apis = map[string][]func() (*openapi3.T, error){
	"/api/v2":          {sync.OnceValues(openapi.V2.LoadExpanded)},
	"/api/v3":          {sync.OnceValues(openapi.V3Items.LoadExpanded), sync.OnceValues(openapi.V3Code.LoadExpanded)},
	"/api/v4":          {sync.OnceValues(openapi.V4.LoadExpanded)},
	"/api/v5":          {sync.OnceValues(openapi.V5.LoadExpanded)},
	"/api/lacewing/v1": {sync.OnceValues(openapi.Lacewing.LoadExpanded)},
	"/api/node":        {sync.OnceValues(openapi.Node.LoadExpanded)},
}

// notServed matches the responses of a listener to an operation of another listener.
var notServed = regexp.MustCompile(`^Not found\.$|no such API operation|log in on the dashboard listener`)

// Middleware returns a middleware that fails the test, when it ends, for each response that does not match its document.
func Middleware(t testing.TB) func(http.Handler) http.Handler {
	var mu sync.Mutex
	var failures []string
	t.Cleanup(func() {
		mu.Lock()
		defer mu.Unlock()
		for _, f := range slices.Compact(failures) {
			t.Error(f)
		}
	})
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			out, method, path := &recorder{ResponseWriter: w}, r.Method, r.URL.EscapedPath()
			next.ServeHTTP(out, r)
			if out.status == 0 { // the client has gone
				return
			}
			if err := Check(method, path, out.status, w.Header().Get("Content-Type"), out.body.Bytes()); err != nil {
				mu.Lock()
				defer mu.Unlock()
				failures = append(failures, fmt.Sprintf("%s %s: the response %d %.200q does not match the OpenAPI document: %v", method, path, out.status, out.body.Bytes(), err))
			}
		})
	}
}

// Check returns an error if a response does not match the operation that the request names. It ignores a request that
// names none, or one that the listener does not serve.
func Check(method, path string, status int, contentType string, body []byte) error {
	if status == http.StatusNotFound && notServed.Match(body) || status == http.StatusNotImplemented {
		return nil
	}
	var errs []error
	for prefix, documents := range apis {
		rest, ok := strings.CutPrefix(path, prefix+"/")
		if !ok {
			continue
		}
		for _, load := range documents {
			doc, err := load()
			if err != nil {
				return err
			}
			op := findOperation(doc, method, prefix, rest)
			if op == nil {
				return nil
			}
			if err = checkResponse(op.Responses.Status(status), contentType, body); err == nil {
				return nil
			}
			errs = append(errs, fmt.Errorf("%s: %w", op.OperationID, err))
		}
	}
	return errors.Join(errs...)
}

// findOperation returns the matching operation that has the fewest parameters, or nil.
func findOperation(doc *openapi3.T, method, prefix, path string) *openapi3.Operation {
	parts := strings.Split(strings.Trim(path, "/"), "/")
	for _, template := range doc.Paths.InMatchingOrder() {
		levels := strings.Split(strings.Trim(strings.TrimPrefix(template, prefix), "/"), "/")
		op := doc.Paths.Value(template).Operations()[method]
		if op != nil && slices.EqualFunc(levels, parts, func(level, part string) bool { return level == part || strings.HasPrefix(level, "{") && part != "" }) {
			return op
		}
	}
	return nil
}

func checkResponse(declared *openapi3.ResponseRef, contentType string, body []byte) error {
	if declared == nil {
		return errors.New("the status is not declared")
	}
	if len(body) == 0 {
		return nil
	}
	mediaType, _, _ := mime.ParseMediaType(contentType) // an invalid one is not declared
	media := declared.Value.Content.Get(mediaType)
	switch {
	case media == nil:
		return fmt.Errorf("the media type %q is not declared", contentType)
	case media.Schema == nil || len(body) >= maxBody:
		return nil
	case mediaType == "application/x-ndjson":
		body = slices.Concat([]byte("["), bytes.Join(bytes.FieldsFunc(body, func(r rune) bool { return r == '\n' }), []byte(",")), []byte("]"))
	case mediaType == "text/plain":
		return media.Schema.Value.VisitJSON(string(body), openapi3.VisitAsResponse())
	case mediaType != "application/json":
		return nil
	}
	var value any
	if err := json.Unmarshal(body, &value); err != nil {
		return err
	}
	return media.Schema.Value.VisitJSON(value, openapi3.VisitAsResponse())
}

// recorder keeps the status and the beginning of the body of a response.
type recorder struct {
	http.ResponseWriter
	status int
	body   bytes.Buffer
}

// WriteHeader implements [http.ResponseWriter].
func (r *recorder) WriteHeader(status int) {
	if r.status == 0 {
		r.status = status
	}
	r.ResponseWriter.WriteHeader(status)
}

// Write implements [http.ResponseWriter].
func (r *recorder) Write(p []byte) (int, error) {
	if r.status == 0 {
		r.status = http.StatusOK
	}
	r.body.Write(p[:min(len(p), maxBody-r.body.Len())])
	return r.ResponseWriter.Write(p)
}

// Flush implements [http.Flusher].
func (r *recorder) Flush() { _ = http.NewResponseController(r.ResponseWriter).Flush() } // the next write reports a failure

// Unwrap serves [http.ResponseController].
func (r *recorder) Unwrap() http.ResponseWriter { return r.ResponseWriter }
