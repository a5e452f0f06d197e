//go:build integration

package ctl

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestEnableAndWatchReplication(t *testing.T) {
	nodes := startCluster(t)
	a, b, c := nodes[0], nodes[1], nodes[2]
	awaitOutput(t, a, "cluster status", "replication: off (cluster.replication.copies = 1)", "it is not safe to stop a@127.0.0.1")
	if _, err := ctl(t.Context(), a, "cluster", "safe-to-stop"); err == nil || !strings.Contains(err.Error(), "only copy") {
		t.Errorf("safe-to-stop with one copy: got %v, want an error that names the only copy", err)
	}

	awaitOutput(t, b, "config set cluster.replication.copies 3", "set cluster.replication.copies to 3")
	if _, err := ctl(t.Context(), a, "cluster", "safe-to-stop", "--wait", testkit.Timeout.String()); err != nil {
		t.Fatal(err)
	}
	// Node a hosts only its own home, so the lag of the others must come from their hosts.
	awaitOutput(t, a, "cluster status", "replication: 3 copies of each home", "it is safe to stop a@127.0.0.1",
		"a@127.0.0.1 a@127.0.0.1 serving a@127.0.0.1 rack-a leader yes 0",
		"b@127.0.0.1 b@127.0.0.1 serving c@127.0.0.1 rack-c voter yes 0",
		"c@127.0.0.1 c@127.0.0.1 serving a@127.0.0.1 rack-a voter yes 0")
	testkit.Retry(t, func() error {
		out, err := ctl(t.Context(), a, "--json", "cluster", "status")
		if err == nil && (strings.Count(out, `"lag"`) != 9 || !strings.Contains(out, `"members"`)) {
			return fmt.Errorf("want the members and the lag of nine copies:\n%s", out)
		}
		return err
	})

	testkit.Must(t, c.Close(t.Context()))
	awaitOutput(t, a, "cluster status", "a@127.0.0.1 a@127.0.0.1 serving,under-replicated c@127.0.0.1 rack-c voter no", "it is not safe to stop a@127.0.0.1")
}
