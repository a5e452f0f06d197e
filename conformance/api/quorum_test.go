package api

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// TestContractWithoutAQuorum calls every operation of a node that has lost its quorum: with valid credentials, without
// any, and with wrong ones until the address is throttled. An ordinary validator checks each response against the document
// that the node serves.
func TestContractWithoutAQuorum(t *testing.T) {
	for dialect, prefixes := range map[string][]string{"items": {"/api/lacewing/v1", "/api/v2", "/api/v3", "/api/v4", "/api/v5"}, "code": {"/api/v3"}} {
		simcluster.RunBubble(t, dialect, func(t *testing.T) {
			cl := clustertest.Simulated.StartValidated(t, []string{"management.v3_dialect=" + dialect}, nil)
			nodes := cl.Nodes
			var apis []*servedAPI
			for _, prefix := range prefixes {
				apis = append(apis, loadServed(t, nodes[0], prefix))
			}
			testkit.Eventually(t, "the node has caught up", func() bool {
				resp, _ := apis[0].send("GET", "/nodes", nil, adminPass)
				return resp.StatusCode == http.StatusOK && resp.Header.Get("X-Cluster-Stale") == ""
			})
			testkit.Must(t, cl.Stop(nodes[1]))
			testkit.Eventually(t, "the quorum is lost", func() bool { return !nodes[0].Running().Store().HasLeader() })
			for _, c := range []struct {
				password string
				status   int
			}{{adminPass, http.StatusServiceUnavailable}, {"", http.StatusUnauthorized}, {"wrong", http.StatusTooManyRequests}} {
				if c.password == "wrong" {
					testkit.Eventually(t, "the address is throttled", func() bool {
						resp, _ := apis[0].send("GET", "/nodes", nil, c.password)
						return resp.StatusCode == c.status
					})
				}
				var wg sync.WaitGroup
				for _, a := range apis {
					wg.Go(func() {
						if statuses := a.callAll(c.password); statuses[c.status] == 0 {
							t.Errorf("%s: got the statuses %v, want some %d", a.base, statuses, c.status)
						}
					})
				}
				wg.Wait()
			}
			if a := apis[0]; dialect == "items" {
				resp, body := a.send("PATCH", "/rules", nil, adminPass)
				if a.validate(a.doc.Paths.Value("/rules").Get, resp, body); resp.StatusCode != http.StatusMethodNotAllowed {
					t.Errorf("PATCH /rules: got %d", resp.StatusCode)
				}
			}
		})
	}
}

// servedAPI is an API of a node, with the document that the node serves for it.
type servedAPI struct {
	t          *testing.T
	client     *http.Client
	base, node string
	doc        *openapi3.T
}

func loadServed(t *testing.T, n *clustertest.Node, prefix string) *servedAPI {
	a := &servedAPI{t: t, client: &http.Client{Transport: n.Client.Transport}, base: "http://" + n.HTTP + prefix, node: n.Name}
	_, text := a.send("GET", "/openapi.json", nil, "")
	var err error
	a.doc, err = openapi3.NewLoader().LoadFromData(text)
	testkit.Must(t, err)
	return a
}

// send makes a request as the admin user, or without credentials if password is "". Any goroutine may call it.
func (a *servedAPI) send(method, path string, body []byte, password string) (*http.Response, []byte) {
	r, err := http.NewRequestWithContext(a.t.Context(), method, a.base+path, bytes.NewReader(body))
	if err != nil {
		panic(err) // the paths are those of the documents
	}
	if r.Close = true; password != "" {
		r.SetBasicAuth(adminName, password)
	}
	resp, err := a.client.Do(r)
	if err != nil {
		a.t.Error(err)
		return &http.Response{Request: r}, nil
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // the validator rejects a part of a body
	return resp, text
}

var pathParameter = regexp.MustCompile(`\{\w+\}`)

// callAll calls all operations at once, because each change waits for a leader. It returns how often each status came.
func (a *servedAPI) callAll(password string) map[int]int {
	examples, err := openapi.Examples(a.doc)
	if err != nil {
		a.t.Error(err)
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	statuses := map[int]int{}
	for path, item := range a.doc.Paths.Map() {
		for method, op := range item.Operations() {
			wg.Go(func() {
				target := path
				if method == http.MethodGet {
					target = strings.ReplaceAll(path, "{node}", a.node)
				}
				resp, body := a.send(method, pathParameter.ReplaceAllString(target, "plant")+exampleQuery(op), exampleBody(op, examples), password)
				a.validate(op, resp, body)
				mu.Lock()
				defer mu.Unlock()
				statuses[resp.StatusCode]++
			})
		}
	}
	wg.Wait()
	return statuses
}

// exampleQuery returns a query with an operation's required parameters. It also shortens the wait of a backup.
func exampleQuery(op *openapi3.Operation) string {
	query := url.Values{}
	for _, ref := range op.Parameters {
		switch p := ref.Value; {
		case p.Name == "wait":
			query.Set(p.Name, "1")
		case p.In == openapi3.ParameterInQuery && p.Required:
			query.Set(p.Name, fmt.Sprint(slices.Concat(p.Schema.Value.Enum, []any{"plant"})[0]))
		}
	}
	return "?" + query.Encode()
}

// exampleBody returns an example of an operation's body. It is empty if the example names a server, which the node might call.
func exampleBody(op *openapi3.Operation, examples []openapi.Example) []byte {
	if op.RequestBody == nil || op.RequestBody.Value.Content.Get("application/json") == nil {
		return nil
	}
	example := op.RequestBody.Value.Content.Get("application/json").Schema.Value.Example
	for _, ex := range examples {
		if example == nil && ex.Operation == op.OperationID {
			example = ex.Request
		}
	}
	text, err := json.Marshal(example)
	if err != nil || example == nil || bytes.Contains(text, []byte("://")) {
		return []byte("{}")
	}
	return text
}

func (a *servedAPI) validate(op *openapi3.Operation, resp *http.Response, body []byte) {
	err := openapi3filter.ValidateResponse(a.t.Context(), &openapi3filter.ResponseValidationInput{
		RequestValidationInput: &openapi3filter.RequestValidationInput{Request: resp.Request, Route: &routers.Route{Spec: a.doc, Operation: op}},
		Status:                 resp.StatusCode, Header: resp.Header, Body: io.NopCloser(bytes.NewReader(body)),
		// The validator has no decoder for JSON Lines.
		Options: &openapi3filter.Options{IncludeResponseStatus: true, ExcludeResponseBody: resp.Header.Get("Content-Type") == "application/x-ndjson"},
	})
	if err != nil {
		a.t.Errorf("%s %s: got %d %.200s: %.300v", resp.Request.Method, resp.Request.URL.Path, resp.StatusCode, body, err)
	}
}
