// Package reply sends HTTP requests for tests, and checks their JSON responses.
package reply

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Reply is a response that reports failed checks to its test.
type Reply struct {
	testkit.Response
	T    testing.TB
	What string // names the request in failures
	JSON any    // nil unless the body is JSON
}

// Fetch sends a request, and ends the test if it gets no valid response.
func Fetch(t testing.TB, client *http.Client, request *http.Request) Reply {
	t.Helper()
	r := Reply{T: t, What: request.Method + " " + request.URL.String()}
	limited := *client
	limited.Timeout = testkit.Timeout
	var err error
	r.Response, err = testkit.Do(&limited, request)
	if err == nil && request.Method != http.MethodHead && strings.HasPrefix(r.Header.Get("Content-Type"), "application/json") {
		err = json.Unmarshal([]byte(r.Body), &r.JSON)
	}
	if err != nil {
		t.Fatalf("%s: %v; the body is %q", r.What, err, r.Body)
	}
	return r
}

// Is checks the status and the JSON body.
func (r Reply) Is(status int, body string) {
	r.T.Helper()
	var want any
	testkit.Must(r.T, json.Unmarshal([]byte(body), &want))
	if r.Status != status || !reflect.DeepEqual(r.JSON, want) {
		r.T.Errorf("%s: got %d %s, want %d %s", r.What, r.Status, strings.TrimSpace(r.Body), status, body)
	}
}

// At returns the part of the body under a path of keys and indexes, or nil.
func (r Reply) At(path ...any) any { return At(r.JSON, path...) }

// At returns the part of decoded JSON under a path of keys and indexes, or nil.
func At(v any, path ...any) any {
	for _, p := range path {
		switch p := p.(type) {
		case string:
			m, _ := v.(map[string]any)
			v = m[p]
		case int:
			l, _ := v.([]any)
			if p >= len(l) {
				return nil
			}
			v = l[p]
		default:
			panic(fmt.Sprintf("no key: %v", p))
		}
	}
	return v
}
