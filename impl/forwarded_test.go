package impl

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestForwardedRequestIsNotLocal(t *testing.T) {
	b := newBench(t)
	for header, want := range map[string]int{"X-Other": 200, "X-Forwarded-For": 401, "Forwarded": 401, "X-Real-IP": 401} {
		for _, path := range []string{"/metrics", "/api/v3/brokers"} {
			r := httptest.NewRequest("GET", "http://localhost"+path, nil)
			r.RemoteAddr = near + ":40000"
			r.Header.Set(header, near)
			if path != "/metrics" {
				r.SetBasicAuth("admin", "public")
			}
			w := httptest.NewRecorder()
			b.server.Handler(Dashboard).ServeHTTP(w, r)
			if w.Code != want {
				t.Errorf("%s with %s: got %d, want %d", path, header, w.Code, want)
			}
		}
	}
	if got := strings.Count(b.logged.String(), "default password"); got != 1 {
		t.Errorf("got %d warnings about three refusals, want 1", got)
	}
}

func TestLoginBehindProxyWithoutHeaders(t *testing.T) {
	b := newBench(t)
	testkit.Must(t, b.store.CreateUser(t.Context(), "eve", "secret", ""))
	for _, c := range []struct {
		name, origin, site string
		minor, wantDefault int
	}{
		{"no proxy", "http://localhost", "", 1, 200},
		{"replaced Host", "http://proxy.example", "", 1, 401},
		{"Host without its port", "http://localhost:8000", "", 1, 401},
		{"HTTPS", "https://proxy.example", "same-origin", 1, 401},
		{"curl through nginx", "", "", 0, 401},
	} {
		for body, want := range map[string]int{`{"username":"eve","password":"secret"}`: 200, `{"username":"admin","password":"public"}`: c.wantDefault} {
			r := httptest.NewRequest("POST", "http://localhost/api/lacewing/v1/login", strings.NewReader(body))
			r.RemoteAddr = near + ":40000"
			r.ProtoMinor = c.minor
			r.Header = http.Header{"Origin": {c.origin}, "Sec-Fetch-Site": {c.site}, "Content-Type": {"application/json"}}
			w := httptest.NewRecorder()
			b.server.Handler(Dashboard).ServeHTTP(w, r)
			if w.Code != want {
				t.Errorf("%s, %s: got %d %s, want %d", c.name, body, w.Code, w.Body, want)
			}
		}
	}
}

func TestCallerBehindProxy(t *testing.T) {
	const job, colleague = "198.51.100.1", "198.51.100.2"
	b := newBench(t)
	for _, c := range []struct{ name, peer, header, want string }{
		{"local proxy", near, job, job},
		{"local proxy over IPv6", "[::1]", job, job},
		{"entry of the caller's own", near, colleague + ", " + job, job},
		{"no address", near, "unknown", near},
		{"untrusted peer", far, job, far},
		{"untrusted peer that claims to be local", far, near, far},
	} {
		t.Run(c.name, func(t *testing.T) {
			b.server.failed = newLoginThrottle(1, time.Hour, failSources)
			logIn := func(peer, header string, want int) *http.Request {
				t.Helper()
				r, w := httptest.NewRequest("GET", "/api/v3/brokers", nil), httptest.NewRecorder()
				r.RemoteAddr = peer + ":40000"
				r.Header.Set("X-Forwarded-For", header)
				r.SetBasicAuth("revoked", "key")
				b.server.Handler(API).ServeHTTP(w, r)
				if w.Code != want {
					t.Errorf("from %s for %q: got %d, want %d", peer, header, w.Code, want)
				}
				return r
			}
			r := logIn(c.peer, c.header, 401)
			if got := newEntry(r, anonymous, loginAction).Address; got != c.want {
				t.Errorf("the audit log has the address %s, want %s", got, c.want)
			}
			logIn(c.want, "", 429)
			logIn(near, colleague, 401)
		})
	}
}
