package impl

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestAllowedOrigins(t *testing.T) {
	const app, nodes = "https://app.example", "/api/lacewing/v1/nodes"
	closed, open := newBench(t), newBench(t, "management.allowed_origins=http://localhost:5173, https://App.example/")
	for _, c := range []struct {
		name                 string
		bench                *bench
		origin, method, path string
		status               int
		allowed              string
	}{
		{"none by default", closed, app, "OPTIONS", nodes, 401, ""},
		{"preflight", open, app, "OPTIONS", nodes, 204, app},
		{"credentials are still needed", open, app, "GET", nodes, 401, app},
		{"document", open, app, "GET", "/api-docs/v4.json", 200, app},
		{"other port", open, app + ":8443", "OPTIONS", nodes, 401, ""},
		{"longer name", open, app + ".test", "OPTIONS", nodes, 401, ""},
		{"outside the APIs", open, app, "GET", "/status", 200, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, w := httptest.NewRequest(c.method, c.path, nil), httptest.NewRecorder()
			r.Header.Set("Origin", c.origin)
			r.Header.Set("Access-Control-Request-Method", "PUT")
			c.bench.server.Handler(API).ServeHTTP(w, r)
			if got := w.Header().Get("Access-Control-Allow-Origin"); w.Code != c.status || got != c.allowed {
				t.Errorf("got %d for the origin %q, want %d for %q", w.Code, got, c.status, c.allowed)
			}
			if c.allowed != "" && w.Header().Get("Vary") != "Origin" {
				t.Errorf("got Vary: %q, want Origin", w.Header().Values("Vary"))
			}
		})
	}
}

func TestOtherOriginCannotWrite(t *testing.T) {
	b := newBench(t, "management.allowed_origins=https://app.example")
	testkit.Must(t, b.store.CreateUser(t.Context(), "eve", "secret", ""))
	const other, proxied = "Origin=http://other.example ", "X-Forwarded-For=192.0.2.1 "
	for _, c := range []struct {
		name, headers string
		rejected      bool
	}{
		{"curl", "", false},
		{"console", "Origin=http://example.com", false},
		{"allowed origin", "Origin=https://app.example Sec-Fetch-Site=cross-site", false},
		{"form", other + "Sec-Fetch-Site=cross-site", true},
		{"form on another port", other + "Sec-Fetch-Site=same-site", true},
		{"form over plain HTTP", other, true},
		{"sandboxed form", "Origin=null", true},
		{"form through a proxy", other + proxied + "Content-Type=text/plain;application/json", true},
		{"script through a proxy", other + proxied + "Sec-Fetch-Site=cross-site Content-Type=application/json", true},
		{"console behind an HTTPS proxy", other + proxied + "Sec-Fetch-Site=same-origin", false},
		{"console behind a proxy that replaces Host", other + proxied + "Authorization=Bearer", false},
		{"login behind a proxy without headers", other + "Content-Type=application/json Authorization=", false},
		{"form without a password", other + "Authorization=", true},
		{"Swagger UI behind that proxy", other + proxied + "X-Requested-With=SwaggerUI", false},
	} {
		for _, api := range b.server.apis {
			r, w := httptest.NewRequest("POST", api.prefix+"/banned", strings.NewReader("{}")), httptest.NewRecorder()
			r.SetBasicAuth("eve", "secret")
			for header := range strings.FieldsSeq(c.headers) {
				name, value, _ := strings.Cut(header, "=")
				r.Header.Set(name, value)
			}
			b.server.Handler(Dashboard).ServeHTTP(w, r)
			if rejected := w.Code == 403 && strings.Contains(w.Body.String(), allowedOriginsKey); rejected != c.rejected {
				t.Errorf("%s, API %s: got %d %s", c.name, api.name, w.Code, w.Body)
			}
		}
	}
}
