package node_test

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
)

// TestLogin: a token is good on every API of the dashboard listener until it is ended or the password changes, and on no other listener.
func TestLogin(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	dashboard, own := "http://"+n.Addr("http dashboard"), "/api/lacewing/v1/login"
	ask := func(method, url, token, body string) (int, string, http.Header) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		if token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(b), resp.Header
	}
	login := func(password string) (token string) {
		t.Helper()
		status, body, _ := ask("POST", dashboard+own, "", `{"username":"admin","password":"`+password+`"}`)
		var l struct {
			Token   string `json:"token"`
			Default bool   `json:"default_password"`
		}
		if err := json.Unmarshal([]byte(body), &l); err != nil || status != 200 || l.Token == "" || l.Default != (password == "public") {
			t.Fatalf("login with %s: %d %s", password, status, body)
		}
		return l.Token
	}

	if status, body, h := ask("POST", dashboard+own, "", `{"username":"admin","password":"wrong"}`); status != 401 || h.Get("WWW-Authenticate") != "" {
		t.Errorf("a wrong password: %d %s, %v: a browser would ask for one itself", status, body, h)
	}
	token := login("public")
	for _, path := range []string{"/api/v3/nodes", "/api/v2/management/nodes", "/api/node/status", own} {
		if status, body, _ := ask("GET", dashboard+path, token, ""); status != 200 {
			t.Errorf("%s with a token: %d %s", path, status, body)
		}
	}
	if status, _, _ := ask("GET", "http://"+n.Addr("http management")+"/api/v3/nodes", token, ""); status != 401 {
		t.Errorf("the API listener takes the token of a user: %d", status)
	}
	forged := token[:strings.Index(token, ".")+1] + strings.Repeat("A", 43)
	if status, _, h := ask("GET", dashboard+own, forged, ""); status != 401 || h.Get("WWW-Authenticate") != "Bearer" {
		t.Errorf("a forged token: %d, %v", status, h)
	}
	if status, _, _ := ask("DELETE", dashboard+own, token, ""); status != 204 {
		t.Errorf("logout: %d", status)
	}
	if status, _, _ := ask("GET", dashboard+own, token, ""); status != 401 {
		t.Errorf("an ended token: %d", status)
	}

	token = login("public")
	if status, body, _ := ask("PUT", dashboard+"/api/v3/change_pwd/admin", token, `{"old_pwd":"public","new_pwd":"another"}`); status != 200 {
		t.Fatalf("change of password: %d %s", status, body)
	}
	if status, _, _ := ask("GET", dashboard+own, token, ""); status != 401 {
		t.Errorf("a token from before the change of the password: %d", status)
	}
	login("another")
}

// TestConsoleFiles: the console is there for everybody, with a policy that lets it ask nobody else, and goes with its plugin.
func TestConsoleFiles(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	resp, err := http.Get("http://" + n.Addr("http dashboard") + "/")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != 200 || !strings.Contains(string(page), "<title>Lacewing</title>") {
		t.Errorf("the console: %d %s, %v", resp.StatusCode, page, err)
	}
	if p := resp.Header.Get("Content-Security-Policy"); !strings.Contains(p, "default-src 'none'") || strings.Contains(p, "unsafe") {
		t.Errorf("policy %q", p)
	}
	if _, script, ok := strings.Cut(string(page), `src="./`); ok {
		script, _, _ = strings.Cut(script, `"`)
		resp, err := http.Get("http://" + n.Addr("http dashboard") + "/" + script)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if c := resp.Header.Get("Cache-Control"); resp.StatusCode != 200 || !strings.Contains(c, "immutable") || !strings.Contains(resp.Header.Get("Content-Type"), "javascript") {
			t.Errorf("%s: %d, %v", script, resp.StatusCode, resp.Header)
		}
	} else {
		t.Error("the page has no script")
	}
}
