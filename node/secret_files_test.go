package node_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// TestPathsThatWereSecrets starts with what earlier releases stored for secrets in the notation file://PATH.
func TestPathsThatWereSecrets(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	secretFile, cookieFile, carrier := filepath.Join(dir, "secret"), filepath.Join(dir, "cookie"), filepath.Join(dir, "carrier")
	secretText, cookieText := "file://"+secretFile, "file://"+cookieFile
	// The content of a file is never taken for a path, which is the only way left to store such a secret.
	literally := func(text string) string {
		return "file://" + testkit.WriteFile(t, carrier+filepath.Base(text), []byte(text))
	}
	restart := func(n *node.Node, cookie, alternate, secret string) *node.Node {
		if n != nil {
			nodetest.Close(t, n)
		}
		settings := map[string]string{
			"node.data_dir": filepath.Join(dir, "data"), "cluster.listen": "127.0.0.1:0", "node.cookie": cookie, "node.alternate_cookie": alternate,
			"dashboard.default_user.password": secret, "management.bootstrap_app.id": "app", "management.bootstrap_app.secret": secret,
			"plugins.loaded": "management,dashboard,auth_username", "auth.user.1.username": "pump", "auth.user.1.password": secret,
		}
		return nodetest.Run(t, node.Options{Settings: testkit.NodeSettings(settings)})
	}
	hasAlarm := func(n *node.Node) bool {
		return strings.Contains(fmt.Sprint(n.Engine().Alarms().List()), "cookie_is_path")
	}
	n := restart(nil, literally(cookieText), "", literally(secretText))

	testkit.WriteFile(t, secretFile, []byte("the content\n"))
	n = restart(n, cookieText, "", secretText) // the file of the cookie does not exist
	if n.Config().Secret("node.cookie").Reveal() != cookieText || !hasAlarm(n) {
		t.Error("the node has not kept its cookie, or raises no alarm")
	}
	for secret, want := range map[string]bool{"the content": true, secretText: false} {
		if _, err := dial(t, n, "device", credentials("pump", secret)); (err == nil) != want {
			t.Errorf("the login of a device with %q: got %v", secret, err)
		}
		for _, name := range []string{"admin", "app"} {
			if got := mayCall(t, n, name, secret); got != want {
				t.Errorf("%s with %q is admitted: %t, want %t", name, secret, got, want)
			}
		}
	}

	// The second restart of a change is repeated, because the metadata has only the new cookie by then.
	const fresh = "a new cookie of this test"
	for range 2 {
		n = restart(n, fresh, cookieText, secretText)
		if got := n.Config().Secret("node.alternate_cookie").Reveal(); got != cookieText {
			t.Errorf("the alternate cookie is %q, want %q", got, cookieText)
		}
	}
	n = restart(n, fresh, "", secretText)
	testkit.WriteFile(t, cookieFile, []byte(fresh))
	n = restart(n, cookieText, "", secretText)
	if n.Config().Secret("node.cookie") != fresh || hasAlarm(n) {
		t.Error("the node does not read the file after the change")
	}
}

func mayCall(t *testing.T, n *node.Node, name, secret string) bool {
	t.Helper()
	listener := "http management"
	if name == "admin" {
		listener = "http dashboard"
	}
	request, err := http.NewRequest(http.MethodGet, "http://"+n.Addr(listener)+"/api/lacewing/v1/nodes", nil)
	testkit.Must(t, err)
	request.SetBasicAuth(name, secret)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	testkit.Must(t, err)
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}

func TestFixedNameNeedsACookieOnlyInACluster(t *testing.T) {
	t.Parallel()
	check := func(settings ...string) error {
		_, err := node.Check(t.Context(), config.LoadOptions{Set: append(settings, "node.name=emqx@192.0.2.1")}, io.Discard)
		return err
	}
	member := t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(member, "probe"), nil, 0o600))
	testkit.Must(t, check("node.data_dir="+t.TempDir()))
	for _, settings := range [][]string{
		{"node.data_dir=" + member},
		{"cluster.listen=5370"},
		{"cluster.discovery=static", "cluster.static.seeds=emqx@192.0.2.1,emqx@192.0.2.2"},
	} {
		if err := check(settings...); err == nil || !strings.Contains(err.Error(), "node.cookie is not set") {
			t.Errorf("%v: got %v, want an error about the cookie", settings, err)
		}
	}
}
