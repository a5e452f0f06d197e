package impl

import (
	"net/http/httptest"
	"strings"
	"testing"
)

func TestForwardedRequestIsNotLocal(t *testing.T) {
	b := newBench(t)
	for header, want := range map[string]int{"X-Other": 200, "X-Forwarded-For": 401, "Forwarded": 401, "X-Real-IP": 401} {
		for _, path := range []string{"/metrics", "/api/v3/brokers"} {
			r := httptest.NewRequest("GET", path, nil)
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
