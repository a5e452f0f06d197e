package api

import (
	"github.com/lacewing-mqtt/lacewing/conformance/internal/reply"
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestCredentials(t *testing.T) {
	w := start(t, nil)
	const v2Realm, v3Realm = `Basic Realm="emqx control center"`, `Basic Realm="minirest-server"`
	for _, l := range []struct {
		name, base, path, text, realm string
		user                          bool // admin users are let in, else applications
	}{
		{"v2 on the API listener", w.v2.base, "/api/v2/users", "", v2Realm, true},
		{"v2 on the dashboard listener", w.v2d.base, "/api/v2/users", "", v2Realm, true},
		{"v3 on the API listener", w.v3.base, "/api/v3/brokers/", "UNAUTHORIZED", v3Realm, false},
		{"v3 on the dashboard listener", w.v3d.base, "/api/v3/brokers/", "UNAUTHORIZED", v3Realm, true},
	} {
		t.Run(l.name, func(t *testing.T) {
			for name, header := range map[string]string{
				"none":            "",
				"another scheme":  "Bearer abc",
				"no base64":       "Basic %%%",
				"no colon":        "Basic YWRtaW4=",
				"nothing":         "Basic",
				"a wrong user":    basic("nobody", "public"),
				"a wrong secret":  basic(adminName, "wrong"),
				"the wrong kind":  map[bool]string{true: basic(appID, appSecret), false: basic(adminName, adminPass)}[l.user],
				"an empty secret": basic(adminName, ""),
				"an empty name":   basic("", "public"),
			} {
				for _, path := range []string{l.path, "/api/v" + l.path[6:7] + "/nosuch"} { // the check comes before routing
					resp, body := get(t, l.base+path, header)
					if resp.StatusCode != 401 || body != l.text || resp.Header.Get("WWW-Authenticate") != l.realm {
						t.Errorf("%s with %s: got %d %q %q, want 401 %q %q", path, name, resp.StatusCode, body, resp.Header.Get("WWW-Authenticate"), l.text, l.realm)
					}
				}
			}
			right := basic(adminName, adminPass)
			if !l.user {
				right = basic(appID, appSecret)
			}
			if resp, body := get(t, l.base+l.path, right); resp.StatusCode != 200 {
				t.Errorf("right credentials: got %d %q", resp.StatusCode, body)
			}
			if resp, body := get(t, l.base+"/api/v"+l.path[6:7]+"/nosuch", right); resp.StatusCode != 404 || body != map[bool]string{true: "", false: "Not found."}[l.text == ""] {
				t.Errorf("unknown path: got %d %q", resp.StatusCode, body)
			}
		})
	}
	t.Run("passwords with colons", func(t *testing.T) {
		c := w.v2.in(t)
		c.call(request{op: "create_user", body: map[string]any{"username": "colon", "password": "a:b::", "tags": ""}}).done()
		c.as("colon", "a:b::").call(request{op: "list_users"}).rows()
	})
	t.Run("the default password does not work through a proxy", func(t *testing.T) {
		req, err := http.NewRequest("GET", w.v2.base+"/api/v2/users", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.SetBasicAuth(adminName, adminPass)
		req.Header.Set("X-Forwarded-For", "192.0.2.1")
		req.Header.Set("Forwarded", "for=192.0.2.1")
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != 401 {
			t.Errorf("got %d, want 401: a forwarded request is not local", resp.StatusCode)
		}
	})
}

func basic(user, password string) string {
	r := http.Request{Header: http.Header{}}
	r.SetBasicAuth(user, password)
	return r.Header.Get("Authorization")
}

func get(t *testing.T, url, authorization string) (*http.Response, string) {
	t.Helper()
	req, err := http.NewRequest("GET", url, nil)
	if err != nil {
		t.Fatal(err)
	}
	if authorization != "" {
		req.Header.Set("Authorization", authorization)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp, string(body)
}

func TestOpenPages(t *testing.T) {
	w := start(t, nil)
	open := w.v3.as("", "")
	for _, base := range []string{w.v3.base, w.v3d.base} {
		open.base = base
		open.send("GET", "/status", nil).isText(200, "Node "+nodeName+" is started\nemqx is running")
		open.send("HEAD", "/status", nil).isText(200, "")
		open.send("GET", "/livez", nil).isText(200, "ok")
		open.send("GET", "/readyz", nil).isText(200, "ok")
		open.send("POST", "/status", nil).isText(404, "Not found.")
		for _, path := range []string{"/api-docs/", "/api/v2/openapi.json", "/api/v3/openapi.json", "/api/v3/openapi.yaml"} {
			if a := open.send("GET", path, nil); a.Status != 200 || len(a.Body) < 100 {
				t.Errorf("%s: got %d %.80s", path, a.Status, a.Body)
			}
		}
		// This test comes from loopback, which needs no credentials.
		a := open.send("GET", "/metrics", nil)
		for _, name := range []string{"emqx_packets_publish_received ", "emqx_connections_count ", "emqx_bytes_received ", "emqx_message_forward ", "lacewing_raft_leader 1", `lacewing_http_requests_total{api="other",status="200"}`, "emqx_vm_cpu_use ", "go_goroutines "} {
			if !strings.Contains(a.Body, "\n"+name) {
				t.Errorf("/metrics has no %s", name)
			}
		}
	}
	open.base = w.v3.base
	if a := open.send("GET", "/", nil); a.Status != 200 || reply.At(a.JSON, "paths", 0) == nil {
		t.Errorf("/ of the API listener: got %d %s", a.Status, a.Body)
	}
	if a := open.send("HEAD", "/", nil); a.Status != 200 || a.Body != "" {
		t.Errorf("HEAD /: got %d %q", a.Status, a.Body)
	}
	open.base = w.v3d.base
	if a := open.send("GET", "/", nil); a.Status != 200 || !strings.Contains(a.Body, "<title>Lacewing</title>") {
		t.Errorf("/ of the dashboard listener: got %d %s", a.Status, a.Body)
	}
	// HEAD works nowhere else, other methods are unknown paths.
	for _, method := range []string{"HEAD", "PATCH", "OPTIONS", "TRACE", "DELETE"} {
		if a := w.v2.send(method, "/api/v2/users", nil); a.Status != 404 || a.Body != "" {
			t.Errorf("v2 %s: got %d %q", method, a.Status, a.Body)
		}
		want := "Not found."
		if method == "HEAD" {
			want = ""
		}
		if a := w.v3.send(method, "/api/v3/brokers/", nil); a.Status != 404 || a.Body != want {
			t.Errorf("v3 %s: got %d %q", method, a.Status, a.Body)
		}
	}
	w.v3.send("POST", "/api/v3/", nil).isText(400, "Bad Request")
}
