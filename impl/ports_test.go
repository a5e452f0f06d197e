package impl

import (
	"net/http/httptest"
	"strings"
	"testing"
)

func newBenchWithPorts(t *testing.T, dashboard string) *bench {
	b := newBench(t)
	b.server.o.ListenerURL = func(name string) string {
		return map[string]string{"management": "http://[::]:8001", "dashboard": dashboard}[name]
	}
	return b
}

func TestWrongPortIsToldTheRightOne(t *testing.T) {
	b := newBenchWithPorts(t, "http://[::]:8002")
	for _, c := range []struct {
		listener   Kind
		path, want string
	}{
		{Dashboard, "/api/lacewing/v1/bans", "for an API key, use port 8001"},
		{Dashboard, "/api/v3/banned", "for an API key, use port 8001"},
		{Dashboard, "/api/v4/clients", "for an API key, use port 8001"},
		{API, "/api/lacewing/v1/bans", "for an admin user, use port 8002"},
		{API, "/api/v3/banned", "for an admin user, use port 8002"},
		{API, "/api/lacewing/v1/login", "port 8002"},
		{API, "/api/v5/banned", "port 8002"},
		{API, "/api/node/status", "port 8002"},
	} {
		w := b.ask(c.listener, far, "GET", c.path, "")
		if got := w.Header().Get(acceptedHeader) + w.Body.String(); w.Code < 400 || !strings.Contains(got, c.want) {
			t.Errorf("%s on listener %d: got %d %s, want %q", c.path, c.listener, w.Code, got, c.want)
		}
	}
}

// If only one port of a container is published, the other port of the host can belong to any program.
func TestFormOnTheOtherPortCannotWrite(t *testing.T) {
	b := newBenchWithPorts(t, "http://[::]:8002")
	for header, wantRejected := range map[string]bool{"Accept": true, "X-Requested-With": false} {
		r, w := httptest.NewRequest("POST", "http://broker:8001/api/v3/mqtt/publish", strings.NewReader("{}")), httptest.NewRecorder()
		r.SetBasicAuth("admin", "remembered")
		r.Header.Set("Origin", "http://broker:8002")
		r.Header.Set("Sec-Fetch-Site", "same-site")
		r.Header.Set(header, "*/*")
		b.server.Handler(API).ServeHTTP(w, r)
		if isRejected := strings.Contains(w.Body.String(), allowedOriginsKey); isRejected != wantRejected {
			t.Errorf("with %s: got %d %s", header, w.Code, w.Body)
		}
	}
}

func TestOnlyTheOtherListenerIsAnAllowedOrigin(t *testing.T) {
	for name, c := range map[string]struct {
		dashboard, host, origin, forwardedFor string
		isAllowed                             bool
	}{
		"other listener":       {"http://[::]:8002", "broker:8001", "http://broker:8002", "", true},
		"other host":           {"http://[::]:8002", "broker:8001", "http://other:8002", "", false},
		"other port":           {"http://[::]:8002", "broker:8001", "http://broker:8003", "", false},
		"mapped port":          {"http://[::]:8002", "broker:9001", "http://broker:8002", "", false},
		"proxy":                {"http://[::]:8002", "broker:8001", "http://broker:8002", "192.0.2.1", false},
		"bound to one address": {"http://127.0.0.1:8002", "broker:8001", "http://broker:8002", "", false},
		"other scheme":         {"https://[::]:8002", "broker:8001", "https://broker:8002", "", false},
		"no dashboard":         {"", "broker:8001", "http://broker", "", false},
	} {
		r := httptest.NewRequest("GET", "http://"+c.host+"/api/lacewing/v1/bans", nil)
		r.Header.Set("Origin", c.origin)
		if c.forwardedFor != "" {
			r.Header.Set("X-Forwarded-For", c.forwardedFor)
		}
		if got := newBenchWithPorts(t, c.dashboard).server.allowsOrigin(API, r); got != c.isAllowed {
			t.Errorf("%s: got allowed=%v", name, got)
		}
	}
}
