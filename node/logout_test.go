package node_test

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// withToken sends a request with a login token to the Lacewing API, and returns the status and the body.
func withToken(t *testing.T, n *node.Node, token, method, path string) (int, json.RawMessage) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.Addr("http dashboard")+path, nil)
	testkit.Must(t, err)
	r.Header.Set("Authorization", "Bearer "+token)
	r.Close = true
	resp, err := http.DefaultClient.Do(r)
	testkit.Must(t, err)
	defer resp.Body.Close()
	var body bytes.Buffer
	_, err = body.ReadFrom(resp.Body)
	testkit.Must(t, err)
	return resp.StatusCode, body.Bytes()
}

func TestLogoutSurvivesRestartAndRestore(t *testing.T) {
	t.Parallel()
	const login = "/api/lacewing/v1/login"
	settings := map[string]string{"node.data_dir": filepath.Join(t.TempDir(), "data")}
	n := start(t, settings)
	ended, _, err := n.Services().Accounts.NewToken(withLoopback(t), "admin", "public")
	testkit.Must(t, err)
	other, _, err := n.Services().Accounts.NewToken(withLoopback(t), "admin", "public")
	testkit.Must(t, err)
	var before bytes.Buffer
	testkit.Must(t, n.Store().Backup(&before))
	if status, body := withToken(t, n, ended, "DELETE", login); status != 204 {
		t.Fatalf("logout: got %d %s", status, body)
	}
	if n.Store().HasOwn() {
		t.Error("a logout counts as data that a join would discard")
	}
	testkit.Must(t, n.Store().Restore(&before))
	stop(t, n)
	n = start(t, settings)
	for token, want := range map[string]int{ended: 401, other: 200} {
		if status, body := withToken(t, n, token, "GET", login); status != want {
			t.Errorf("got %d %s, want %d", status, body, want)
		}
	}
}

func withLoopback(t *testing.T) context.Context {
	return admin.WithOrigin(t.Context(), netip.IPv6Loopback())
}
