package api

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestErrorsAtAFollower checks the errors that involve a second node.
func TestErrorsAtAFollower(t *testing.T) {
	const cookie = "the cookie of this test"
	leaderAddress := testkit.Address(t)
	start(t, map[string]string{"node.cookie": cookie, "cluster.listen": leaderAddress})
	follower := start(t, map[string]string{"node.cookie": cookie, "cluster.listen": testkit.Address(t), "node.name": "follower@127.0.0.1"})
	send := func(method, path, contentType, body string, want int) string {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, follower.v3d.base+path, strings.NewReader(body))
		testkit.Must(t, err)
		r.SetBasicAuth(adminName, adminPass)
		r.Header.Set("Content-Type", contentType)
		resp, err := http.DefaultClient.Do(r)
		testkit.Must(t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != want {
			t.Fatalf("%s %s: got %d %s (%v), want %d", method, path, resp.StatusCode, text, err, want)
		}
		return string(text)
	}
	send("POST", "/api/node/cluster/join", "application/json", fmt.Sprintf(`{"node":%q,"force":true}`, leaderAddress), 200)
	testkit.Eventually(t, "the follower reaches the leader", func() bool {
		return strings.Count(send("GET", "/api/v3/nodes", "", "", 200), `"Running"`) == 2
	})

	backup := send("GET", "/api/node/backup", "", "", 200)
	if got := send("POST", "/api/node/restore", "application/octet-stream", backup, 409); !strings.Contains(got, nodeName) {
		t.Errorf("restore: got %s, want the leader's name", got)
	}
	path := "/api/v3/nodes/" + nodeName + "/plugin_configs/emqx_bridge_mqtt"
	if got := send("PUT", path, "application/json", `{"bridge.$name.address":"h:1883"}`, 422); !strings.Contains(got, "bridge.$name.address") {
		t.Errorf("unknown key: got %s, want the key's name", got)
	}
}
