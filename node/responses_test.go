package node_test

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// TestErrorResponsesAreDeclared calls every operation of Lacewing's own APIs with wrong arguments. As in all tests of this
// package, the node's middleware compares each response with the OpenAPI document.
func TestErrorResponsesAreDeclared(t *testing.T) {
	t.Parallel()
	n := start(t, map[string]string{"cluster.listen": "off"})
	parameter := regexp.MustCompile(`\{\w+\}`)
	calls := 0
	for prefix, document := range map[string]openapi.Document{ownAPI: openapi.Lacewing, "/api/node": openapi.Node} {
		doc, err := document.Load()
		testkit.Must(t, err)
		for path, item := range doc.Paths.Map() {
			for method, op := range item.Operations() {
				if strings.HasPrefix(path, "/peer/") || strings.HasPrefix(path, "/login") || path == "/trace" {
					continue
				}
				queries := []string{""}
				for _, p := range op.Parameters {
					if p.Value.In == "query" {
						queries = append(queries, "?"+p.Value.Name+"=%23/-1")
					}
				}
				for _, query := range queries {
					r, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.Addr("http dashboard")+prefix+parameter.ReplaceAllString(path, "nosuch")+query, strings.NewReader("{"))
					testkit.Must(t, err)
					r.SetBasicAuth("admin", "public")
					r.Close = true
					resp, err := http.DefaultClient.Do(r)
					testkit.Must(t, err)
					resp.Body.Close()
					calls++
					if resp.StatusCode == http.StatusInternalServerError {
						t.Errorf("%s %s%s: got status 500", method, path, query)
					}
				}
			}
		}
	}
	if calls < 100 {
		t.Errorf("only %d calls were made", calls)
	}
}
