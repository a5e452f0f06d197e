package ctl

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestNamesOfDots(t *testing.T) {
	n := start(t)
	for _, id := range []string{".", ".."} {
		dial(t, n, id)
		for _, c := range []struct{ command, want string }{
			{"clients show", "proto_ver"}, {"sessions show", "max_inflight"}, {"clients kick", id}, {"sessions delete", id},
			{"banned add client_id", id}, {"banned delete client_id", id},
		} {
			if out, err := ctl(t.Context(), n, append(strings.Fields(c.command), id)...); err != nil || !strings.Contains(out, c.want) {
				t.Errorf("%s %s: got %q and %v", c.command, id, out, err)
			}
		}
		dial(t, n, id) // the ban is gone
	}
}

// A restore disconnects the clients that its bans match, also those that were added with --keep-connections.
func TestRestoredBans(t *testing.T) {
	n, file := start(t), filepath.Join(t.TempDir(), "backup")
	led(t, n)
	must := func(args ...string) {
		t.Helper()
		_, err := ctl(t.Context(), n, args...)
		testkit.Must(t, err)
	}
	must("banned", "add", "client_id", "now")
	must("banned", "add", "client_id", "later", "--keep-connections")
	must("backup", file)
	for _, id := range []string{"now", "later"} {
		must("banned", "delete", "client_id", id)
		dial(t, n, id)
	}
	must("restore", file)
	for _, id := range []string{"now", "later"} {
		testkit.Eventually(t, "the client is disconnected", func() bool {
			_, err := ctl(t.Context(), n, "clients", "show", id)
			return err != nil && strings.Contains(err.Error(), "not connected")
		})
	}
}
