//go:build integration

package main

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// server is a node, and the addresses through which the tool reaches it.
type server struct {
	t               *testing.T
	node            *node.Node
	base, dashboard string
}

func startServer(t *testing.T) *server {
	n := startNode(t)
	return &server{t, n, "http://" + n.Addr("http management"), "http://" + n.Addr("http dashboard")}
}

// intercept puts proxies before both listeners. They pass a request on if hook returns true, and answer 503 otherwise.
func (s *server) intercept(hook func(*http.Request) bool) {
	for _, address := range []*string{&s.base, &s.dashboard} {
		to, err := url.Parse(*address)
		testkit.Must(s.t, err)
		proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(to) }}
		front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if hook(r) {
				proxy.ServeHTTP(w, r)
			} else {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		}))
		s.t.Cleanup(front.Close)
		*address = front.URL
	}
}

func (s *server) run(out io.Writer, flags ...string) (int, error) {
	addresses := []string{"--base", s.base, "--dashboard", s.dashboard, "--mqtt", s.node.Addr("mqtt:tcp external")}
	return run(s.t.Context(), append(addresses, flags...), out, out)
}

// call sends a request directly to the node as the admin, and returns the body of the response.
func (s *server) call(method, path string, body any) string {
	s.t.Helper()
	request, err := testkit.NewRequest(method, "http://"+s.node.Addr("http dashboard")+"/api/"+path, body)
	testkit.Must(s.t, err)
	request.SetBasicAuth("admin", "public")
	response, err := testkit.Do(http.DefaultClient, request)
	testkit.Must(s.t, err)
	return response.Body
}

// state returns what the examples change.
func (s *server) state() (state string) {
	for _, path := range []string{"admins", "api_keys", "overrides", "device_users", "sinks", "rules", "bans"} {
		state += s.call("GET", "lacewing/v1/"+path, nil)
	}
	return state
}

func TestSignalUndoesTheCurrentExample(t *testing.T) {
	for _, c := range []struct {
		signal                 os.Signal
		version, only, request string
	}{
		{os.Interrupt, "v2", "*user*", "POST /api/v2/users"},
		{syscall.SIGTERM, "v2", "*user*", "PUT /api/v2/users/test_user"},
		{os.Interrupt, "v2", "*configs", "PUT /api/v2/configs/emqttd"},
		{syscall.SIGTERM, "v3", "*", "POST /api/v3/apps/"},
		{syscall.SIGTERM, "v4", "*rule", "POST /api/v4/rules"},
	} {
		t.Run(c.request, func(t *testing.T) {
			s := startServer(t)
			before := s.state()
			var out testkit.Log
			var once sync.Once
			s.intercept(func(r *http.Request) bool {
				if r.Method+" "+r.URL.Path == c.request {
					once.Do(func() {
						self, _ := os.FindProcess(os.Getpid()) // it exists
						testkit.Must(t, self.Signal(c.signal))
						testkit.Eventually(t, "the tool notices the signal", func() bool { return strings.Contains(out.String(), "stopping") })
					})
				}
				return true
			})
			if code, err := s.run(&out, "--version", c.version, "--only", c.only, "--change-access"); code != exitTrouble || err == nil || !strings.HasSuffix(err.Error(), "signal received") {
				t.Errorf("exit %d, %v\n%s", code, err, &out)
			}
			if after := s.state(); after != before {
				t.Errorf("got\n%swant\n%s", after, before)
			}
		})
	}
}

func TestWhatCannotBeUndone(t *testing.T) {
	s := startServer(t)
	direct := *s
	s.intercept(func(r *http.Request) bool { return r.Method != http.MethodDelete })
	code, err := s.run(io.Discard, "--version", "v3", "--only", "v3.create_user")
	for _, want := range []string{"could not undo v3.create_user: DELETE /api/v3/users/test_user: 503", `admin user "test_user" is still`, `API key "contract-replay"`} {
		if code != exitTrouble || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("exit %d, %v; want %q", code, err, want)
		}
	}
	if got := s.call("POST", "v3/auth", map[string]string{"username": "test_user", "password": "password"}); !strings.Contains(got, "Password Error") {
		t.Errorf("a login with the documented password got %s", got)
	}
	if got := s.call("GET", "lacewing/v1/api_keys", nil); !strings.Contains(got, `"expires":"`) {
		t.Errorf("want a key that expires, got %s", got)
	}

	s.call("DELETE", "v3/users/test_user", nil)
	if code, err := direct.run(io.Discard, "--version", "v3", "--only", "v3.list_routes"); code != exitGood || err != nil {
		t.Errorf("the next run: exit %d, %v", code, err)
	}
	if got := s.state(); strings.Contains(got, "contract-replay") {
		t.Errorf("the next run has left the key: %s", got)
	}
}

func TestObjectsOfOthersRemain(t *testing.T) {
	type fields = map[string]any
	for _, c := range []struct {
		version, path string
		body          fields
		want          string
	}{
		{"v2", "v3/users/", fields{"username": "test_user", "password": "mine", "tags": ""}, `admin user "test_user"`},
		{"v3", "v3/apps/", fields{"app_id": "123456", "name": "mine"}, `API key "123456"`},
		{"v3", "v3/apps/", fields{"app_id": "contract-replay", "name": "mine"}, "did not create"},
		{"v4", "lacewing/v1/device_users", fields{"name": "pump", "password": "mine"}, `device user "pump"`},
		{"v5", "lacewing/v1/bans", fields{"type": "client_id", "value": "pump-9"}, `ban "pump-9"`},
		{"lacewing", "lacewing/v1/api_keys", fields{"id": "example-key", "role": "viewer"}, `API key "example-key"`},
	} {
		t.Run(c.want, func(t *testing.T) {
			s := startServer(t)
			s.call("POST", c.path, c.body)
			before := s.state()
			if code, err := s.run(io.Discard, "--version", c.version); code != exitTrouble || err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("exit %d, %v", code, err)
			}
			if after := s.state(); after != before {
				t.Errorf("got\n%swant\n%s", after, before)
			}
		})
	}
	t.Run("session", func(t *testing.T) {
		s := startServer(t)
		device := nodetest.Dial(t, s.node.Addr("mqtt:tcp external"), packet.Connect{Version: packet.V311, ClientID: "pump-7"})
		var out bytes.Buffer
		if code, _ := s.run(&out, "--version", "v5", "--only", "v5.kick_client"); code != exitDiffers || !strings.Contains(out.String(), `session "pump-7"`) {
			t.Errorf("exit %d\n%s", code, &out)
		}
		device.Say("still/connected", 1, "yes")
	})
}
