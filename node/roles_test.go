package node_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os/user"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/impl/admin/auditlog"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// TestViewerReadsNoSecrets puts a marker into every secret setting, into URLs and into payloads, and looks for it in the
// response to every GET operation.
func TestViewerReadsNoSecrets(t *testing.T) {
	t.Parallel()
	const marker = "CANARY"
	closed := "http://u:" + marker + "@" + testkit.Address(t) + "/" + marker + "?token=" + marker
	settings := map[string]string{"web.hook.api.url": closed, "auth.http.auth_req": closed, "auth.http.auth_req.params": "key=" + marker, "web.hook.headers.X-Key": marker}
	for _, k := range node.Table().Keys() {
		if k.Type == config.SecretT && k.Check == nil && !strings.Contains(k.Name, "$") && k.Name != "dashboard.default_user.password" {
			settings[k.Name] = marker
		}
	}
	n := start(t, settings)
	c := connect(t, n, "x", func(p *packet.Connect) { p.CleanStart = false })
	expect(t, n, 200, "POST", "/api/v3/mqtt/subscribe", map[string]any{"topic": "x", "qos": 1, "client_id": "x"})
	c.Leave()
	for _, plugin := range []string{"web_hook", "auth_username"} {
		testkit.Must(t, n.Plugins().Load(t.Context(), plugin))
	}
	expect(t, n, 200, "POST", "/api/v3/mqtt/publish", map[string]any{"topic": "x", "payload": marker, "qos": 1, "retain": true})
	expect(t, n, 200, "POST", "/api/v3/apps", map[string]any{"app_id": "x", "secret": marker})
	expect(t, n, 204, "POST", "/api/lacewing/v1/admins", map[string]any{"username": "viewer", "password": "pw", "role": "viewer"})

	leaks := func(name, password string) (paths []string) {
		for doc, prefix := range map[openapi.Document]string{openapi.V2: "/api/v2", openapi.V3Items: "/api/v3", openapi.Lacewing: "/api/lacewing/v1", openapi.Node: "/api/node"} {
			spec, err := doc.Load()
			testkit.Must(t, err)
			for template, item := range spec.Paths.Map() {
				if item.Get == nil || name == "admin" && item.Get.Extensions["x-required-role"] != "viewer" && !regexp.MustCompile(`retained|apps`).MatchString(template) {
					continue // streams would not end
				}
				plugins := []string{""}
				if strings.Contains(template, "{plugin}") {
					plugins = []string{"emqx_web_hook", "emqx_auth_http", "emqx_auth_mysql", "emqx_dashboard"}
				}
				for _, plugin := range plugins {
					path := strings.NewReplacer("{node}", n.Name(), "{plugin}", plugin).Replace(template)
					path = prefix + regexp.MustCompile(`\{\w+\}`).ReplaceAllString(path, "x")
					r, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+n.Addr("http dashboard")+path+"?topic=x", nil)
					testkit.Must(t, err)
					r.SetBasicAuth(name, password)
					r.Close = true
					resp, err := http.DefaultClient.Do(r)
					testkit.Must(t, err)
					body, err := io.ReadAll(resp.Body)
					testkit.Must(t, err)
					testkit.Must(t, resp.Body.Close())
					if text := string(body); strings.Contains(text, marker) || strings.Contains(text, base64.StdEncoding.EncodeToString([]byte(marker))) {
						paths = append(paths, path)
					}
				}
			}
		}
		return paths
	}
	if got := leaks("viewer", "pw"); len(got) > 0 {
		t.Errorf("a viewer reads a secret or payload at %q", got)
	}
	if got := leaks("admin", "public"); len(got) < 4 {
		t.Errorf("an admin finds the marker only at %q, so the test proves little", got)
	}
}

func TestControlSocketIsAudited(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	n := start(t, map[string]string{"node.data_dir": dir})
	client, err := apiclient.Target{DataDir: dir}.Connect()
	testkit.Must(t, err)
	hangUp := func(_ context.Context, r *http.Request) error { r.Close = true; return nil }
	testkit.Must(t, apiclient.Do(client.V3.LoadPlugin(t.Context(), n.Name(), "emqx_auth_username", hangUp)))
	entries, _, err := n.Services().Audit.Page(auditlog.Filter{}, "", 10)
	if err != nil || len(entries) != 1 {
		t.Fatalf("got %+v, %v, want one entry", entries, err)
	}
	e := entries[0]
	if got, want := fmt.Sprintf("%s %s %s %s %s", e.ActorKind, e.Action, e.Before, e.After, e.Result), `ctl load_plugin "unloaded" "loaded" ok`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if _, err := user.Lookup(e.Actor); runtime.GOOS == "linux" && err != nil && !strings.HasPrefix(e.Actor, "uid ") {
		t.Errorf("the actor %q is not a user of this machine", e.Actor)
	}
}
