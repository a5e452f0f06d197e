package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/reply"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// spec is one document with its operations by id.
type spec struct {
	doc    *openapi3.T
	prefix string
	ops    map[string]*routers.Route
}

// specs are the documents that answers are checked against.
var specs = map[openapi.Document]*spec{}

func init() {
	for _, d := range openapi.DocumentsOfEMQ {
		doc, err := d.Load()
		if err != nil {
			panic(err)
		}
		s := &spec{doc: doc, prefix: "/api/v3", ops: map[string]*routers.Route{}}
		if d == openapi.V2 {
			s.prefix = "/api/v2"
		}
		for path, item := range doc.Paths.Map() {
			for method, op := range item.Operations() {
				s.ops[op.OperationID] = &routers.Route{Spec: doc, Path: path, PathItem: item, Method: method, Operation: op}
			}
		}
		specs[d] = s
	}
}

// client speaks one document to one listener.
type client struct {
	t            testing.TB
	base         string // http://host:port
	doc          openapi.Document
	user, secret string
	http         *http.Client
}

// as returns the client with other credentials; none for an empty user.
func (c client) as(user, secret string) client {
	c.user, c.secret = user, secret
	return c
}

// in returns the client for the test of a subtest.
func (c client) in(t testing.TB) client {
	c.t = t
	return c
}

func (c client) spec() *spec { return specs[c.doc] }

// request is one call of an operation.
type request struct {
	op    string
	path  map[string]string // parameters, escaped as one segment each
	raw   string            // the path as it is sent, in place of op's template
	query url.Values
	body  any    // sent as JSON
	text  string // sent as it is, in place of body
}

// answer is what came back.
type answer struct{ reply.Reply }

// call sends a request and checks the answer against the specification.
func (c client) call(r request) answer {
	c.t.Helper()
	route := c.spec().ops[r.op]
	if route == nil {
		c.t.Fatalf("no operation %s in document %s", r.op, c.doc)
	}
	path := r.raw
	if path == "" {
		path = c.spec().prefix + route.Path
		for name, value := range r.path {
			path = strings.ReplaceAll(path, "{"+name+"}", url.PathEscape(value))
		}
	}
	if len(r.query) > 0 {
		path += "?" + r.query.Encode()
	}
	var body io.Reader
	switch {
	case r.text != "":
		body = strings.NewReader(r.text)
	case r.body != nil:
		b, err := json.Marshal(r.body)
		if err != nil {
			c.t.Fatal(err)
		}
		body = bytes.NewReader(b)
	}
	a := c.send(route.Method, path, body)
	a.What = string(c.doc) + " " + r.op
	in := &openapi3filter.ResponseValidationInput{
		RequestValidationInput: &openapi3filter.RequestValidationInput{
			Request: &http.Request{Method: route.Method, URL: &url.URL{Path: path}}, Route: route,
		},
		Status: a.Status, Header: a.Header,
		Options: &openapi3filter.Options{IncludeResponseStatus: true, MultiError: true},
	}
	in.SetBodyBytes([]byte(a.Body))
	if err := openapi3filter.ValidateResponse(context.Background(), in); err != nil {
		c.t.Errorf("%s: the answer does not fit the specification: %v\n%d %s", a.What, err, a.Status, a.Body)
	}
	return a
}

// send sends any request; the answer is not checked.
func (c client) send(method, path string, body io.Reader) answer {
	c.t.Helper()
	u, err := url.Parse(c.base)
	if err != nil {
		c.t.Fatal(err)
	}
	u.Opaque = "//" + u.Host + path // exactly as it is written
	req := &http.Request{Method: method, URL: u, Host: u.Host, Header: http.Header{}, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1}
	if body != nil {
		text, err := io.ReadAll(body)
		if err != nil {
			c.t.Fatal(err)
		}
		req.Body, req.ContentLength = io.NopCloser(bytes.NewReader(text)), int64(len(text))
	}
	if c.user != "" {
		req.SetBasicAuth(c.user, c.secret)
	}
	return answer{reply.Fetch(c.t, cmp.Or(c.http, http.DefaultClient), req)}
}

// isText fails unless status and text body are these.
func (a answer) isText(status int, body string) answer {
	a.T.Helper()
	if a.Status != status || a.Body != body || !strings.HasPrefix(a.Header.Get("Content-Type"), "text/plain") {
		a.T.Errorf("%s: got %d %q (%s), want %d %q as text", a.What, a.Status, a.Body, a.Header.Get("Content-Type"), status, body)
	}
	return a
}

// begins fails unless the status is this one and the body begins so.
func (a answer) begins(status int, body string) answer {
	a.T.Helper()
	if a.Status != status || !strings.HasPrefix(a.Body, body) {
		a.T.Errorf("%s: got %d %q, want %d and a body that begins with %q", a.What, a.Status, a.Body, status, body)
	}
	return a
}

// has fails unless what is under path is want (numbers as float64).
func (a answer) has(want any, path ...any) answer {
	a.T.Helper()
	if n, ok := want.(int); ok {
		want = float64(n)
	}
	if got := a.At(path...); !reflect.DeepEqual(got, want) {
		a.T.Errorf("%s: %v is %v, want %v\n%s", a.What, path, got, want, a.Body)
	}
	return a
}

// value is the data of a successful answer, without the envelope of its
// document.
func (a answer) value() any {
	a.T.Helper()
	if a.Status != http.StatusOK && a.Status != http.StatusCreated {
		a.T.Fatalf("%s: got %d %s", a.What, a.Status, a.Body)
	}
	m, _ := a.JSON.(map[string]any)
	switch {
	case strings.HasPrefix(a.What, string(openapi.V2)+" "):
		if m["code"] != 0.0 {
			a.T.Fatalf("%s: got %s", a.What, a.Body)
		}
		return m["result"]
	case strings.HasPrefix(a.What, string(openapi.V3Code)+" "):
		if m["code"] != 0.0 {
			a.T.Fatalf("%s: got %s", a.What, a.Body)
		}
		return m["data"]
	}
	return a.JSON
}

// rows are the rows of a list, paged or not, in any of the documents.
func (a answer) rows() []map[string]any {
	a.T.Helper()
	v := a.value()
	if m, ok := v.(map[string]any); ok {
		for _, key := range []string{"objects", "items"} {
			if list, ok := m[key]; ok {
				v = list
			}
		}
	}
	list, ok := v.([]any)
	if !ok {
		a.T.Fatalf("%s: no list in %s", a.What, a.Body)
	}
	rows := []map[string]any{}
	for _, e := range list {
		if row, ok := e.(map[string]any); ok {
			rows = append(rows, row)
		}
	}
	return rows
}

// done fails unless the answer is success without data.
func (a answer) done() answer {
	a.T.Helper()
	switch {
	case strings.HasPrefix(a.What, string(openapi.V2)+" "):
		a.Is(http.StatusOK, `{"code":0,"result":[]}`)
	case strings.HasPrefix(a.What, string(openapi.V3Code)+" "), strings.Contains(a.What, " mqtt_"):
		a.Is(http.StatusOK, `{"code":0}`)
	default:
		a.Is(http.StatusOK, `"ok"`)
	}
	return a
}
