package impl

import (
	"net/http/httptest"
	"testing"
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
