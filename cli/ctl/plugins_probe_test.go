package ctl

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// guardedService starts an HTTP service that takes the login broker:right, and denies every client.
func guardedService(t *testing.T) (server *httptest.Server, requests *atomic.Int32) {
	requests = new(atomic.Int32)
	server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		if _, password, _ := r.BasicAuth(); password != "right" && r.Header.Get("Authorization") != "right" {
			w.Header().Set("WWW-Authenticate", "Basic")
			w.WriteHeader(http.StatusUnauthorized)
		}
		fmt.Fprint(w, "deny")
	}))
	t.Cleanup(server.Close)
	return server, requests
}

// probeFixture returns the output or the error of each interface as text.
type probeFixture struct {
	t    *testing.T
	node *node.Node
}

func newProbeFixture(t *testing.T, settings ...string) probeFixture {
	f := probeFixture{t, start(t, settings...)}
	led(t, f.node)
	return f
}

func (f probeFixture) ctl(args ...string) string {
	out, err := ctl(f.t.Context(), f.node, args...)
	return fmt.Sprint(out, err)
}

func (f probeFixture) apply(file string, flags ...string) string {
	path := testkit.WriteFile(f.t, filepath.Join(f.t.TempDir(), "f.yaml"), []byte(file))
	return f.ctl(append([]string{"apply", path}, flags...)...)
}

func (f probeFixture) put(path, body string) string {
	url := "http://admin:public@" + f.node.Addr("http dashboard") + strings.Replace(path, "NODE", f.node.Name(), 1)
	request, err := http.NewRequestWithContext(f.t.Context(), http.MethodPut, url, strings.NewReader(body))
	testkit.Must(f.t, err)
	request.Header.Set("Content-Type", "application/json")
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	testkit.Must(f.t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	testkit.Must(f.t, err)
	return string(text)
}

func (f probeFixture) want(part, got string) {
	f.t.Helper()
	if !strings.Contains(got, part) || strings.Contains(got, "hunter") {
		f.t.Errorf("got %q, want %q and no secret", got, part)
	}
}

const loginRefusal = "rejects the login of node"

func TestRejectedLoginBlocksLoading(t *testing.T) {
	t.Parallel()
	server, _ := guardedService(t)
	url := strings.Replace(server.URL, "//", "//broker:hunter2@", 1)
	f := newProbeFixture(t, "auth.http.auth_req="+url, "auth.jwt.jwks="+url, "web.hook.api.url="+url, "statsd.push.gateway.server="+url)
	for _, plugin := range []string{"emqx_auth_jwt", "emqx_web_hook", "emqx_statsd"} {
		file := "plugins: {" + plugin + ": true}"
		f.want("rejected", f.ctl("plugins", "test", plugin))
		f.want(loginRefusal, f.ctl("plugins", "load", plugin))
		f.want(loginRefusal, f.ctl("plugins", "load", plugin, "--all-nodes"))
		f.want(loginRefusal, f.apply(file))
		f.want(loginRefusal, f.put("/api/v2/nodes/NODE/plugins/"+plugin, `{"active":true}`))
		f.want(loginRefusal, f.put("/api/v3/nodes/NODE/plugins/"+plugin+"/load", ""))
		f.want("login_rejected", f.put("/api/lacewing/v1/plugins/"+plugin+"/loaded", `{"loaded":true}`))
		if _, runs := f.node.Plugins().Running(plugin); runs {
			t.Fatalf("%s runs after the refusals", plugin)
		}
		f.want("loaded plugin", f.ctl("plugins", "load", plugin, "--force"))
		f.want("unloaded plugin", f.ctl("plugins", "unload", plugin))
		f.want("loaded plugin", f.apply(file, "--force"))
		f.want("unloaded plugin", f.ctl("plugins", "unload", plugin))
	}
	f.want("inconclusive", f.ctl("plugins", "test", "auth_http")) // the challenge may be meant for the made-up client
	f.want("loaded plugin", f.ctl("plugins", "load", "auth_http"))
	f.want("unloaded plugin", f.ctl("plugins", "unload", "auth_http"))
	f.want("set auth", f.ctl("config", "set", "auth.http.auth_req", "http://broker:hunter2@"+testkit.Address(t)))
	f.want("unreachable", f.ctl("plugins", "test", "auth_http"))
	f.want("loaded plugin", f.ctl("plugins", "load", "auth_http"))
}

func TestChangeKeepsLoginAndSecrets(t *testing.T) {
	t.Parallel()
	const header, again = "auth.http.header.Authorization", "enter this secret again"
	server, _ := guardedService(t)
	other, requests := guardedService(t)
	f := newProbeFixture(t, "auth.http.auth_req="+server.URL, header+"=right")
	f.want("passed", f.ctl("plugins", "test", "auth_http", "auth.http.auth_req="+server.URL+"/other/path"))
	f.want("loaded plugin", f.ctl("plugins", "load", "auth_http"))

	f.want(loginRefusal, f.ctl("config", "set", header, "hunter2"))
	f.want(loginRefusal, f.apply("settings: {"+header+": hunter2}"))
	f.want("passed", f.ctl("plugins", "test", "auth_http"))

	for _, key := range []string{"auth.http.auth_req", "auth.http.acl_req"} {
		f.want(again, f.ctl("plugins", "test", "auth_http", key+"="+other.URL))
		f.want(again, f.ctl("plugins", "test", "auth_http", key+"="+other.URL+","+header+"=******"))
		f.want(again, f.ctl("config", "set", key, other.URL))
		f.want(again, f.apply("settings: {"+key+": '"+other.URL+"'}"))
		f.want(again, f.put("/api/v3/nodes/NODE/plugin_configs/emqx_auth_http", fmt.Sprintf(`{%q:%q,%q:"******"}`, key, other.URL, header)))
	}
	if n := requests.Load(); n > 0 {
		t.Errorf("the other server got %d requests before the secret was entered again", n)
	}
	f.want("updated", f.ctl("plugins", "config", "auth_http", "auth.http.auth_req="+other.URL+","+header+"=right"))

	f.want("to ******", f.ctl("config", "set", header, "hunter2", "--force"))
	f.want("to ******", f.ctl("config", "set", header, "hunter3")) // the login is rejected either way
}

func TestNewServerErrorNeedsForce(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/auth" {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprint(w, "deny")
	}))
	defer server.Close()
	const key = "auth.http.auth_req"
	base := strings.Replace(server.URL, "//", "//broker:right@", 1)
	f := newProbeFixture(t, key+"="+base+"/typo")
	set := func(args ...string) string { return f.ctl(append([]string{"config", "set", key}, args...)...) }
	var warnings strings.Builder
	load := Command()
	load.SetArgs([]string{"--data-dir", dataDir(f.node), "plugins", "load", "auth_http"})
	load.SetOut(io.Discard)
	load.SetErr(&warnings)
	testkit.Must(t, load.ExecuteContext(t.Context()))
	f.want("fails the check", warnings.String())
	f.want("set auth", set(base+"/other")) // it fails either way
	f.want("set auth", set(base+"/auth"))
	f.want("--force", set(base+"/typo"))
	f.want("set auth", set(base+"/typo", "--force"))
	f.want("set auth", set(base+"/auth"))
	f.want("set auth", set("http://broker:right@"+testkit.Address(t)))
	f.want("set auth", set(base+"/auth"))
	f.put("/api/v3/nodes/NODE/plugin_configs/emqx_auth_http", fmt.Sprintf(`{%q:%q}`, key, base+"/typo")) // this API has no override
	f.want("/typo", f.node.Config().String(key))
}
