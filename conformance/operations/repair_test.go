package operations

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The sink is stopped and its rows are skipped, so that it needs no server.
func TestRepairOnSeveralNodes(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		leader := cl.Nodes[0].AwaitLeader()
		down := cl.Others(leader)[0]
		leader.MustCtl("sinks", "add", "db", "http", "url=http://127.0.0.1:1")
		leader.MustCtl("sinks", "stop", "db")
		leader.MustCtl("rules", "add", "r", `SELECT payload.tmp AS temp FROM "in"`, "--sink", "db")
		for i, n := range cl.Nodes {
			n.MustCtl("publish", "in", fmt.Sprintf(`{"temp":%d}`, i), "--qos", "1")
		}
		leader.MustCtl("sinks", "skip", "db")
		want := func(line, text string, fails bool) {
			t.Helper()
			if out, err := leader.Ctl(strings.Fields(line)...); !strings.Contains(out, text) || (err != nil) != fails {
				t.Fatalf("%s: got %q and %v, want %q", line, out, err, text)
			}
		}
		const repair = "sinks dead-letters repair db --all"
		want("rules show r", "payload.tmp has been missing in all recent messages", false)
		want(repair, "not repairable (3): the rule yields the same row", true)

		testkit.Must(t, cl.Stop(down))
		leader.MustCtl("rules", "update", "r", `SELECT payload.temp AS temp FROM "in"`)
		want(repair+" --dry-run", "would repair 2 dead letters", true)
		want(repair, "it omits "+down.Name, true)
		cl.Start(down)
		cl.AwaitServing(cl.Nodes...)
		want(repair, "repaired 1 dead letter, queued 1 row, and kept 0", false)
		want("sinks dead-letters list db", "no dead letters", false)
	})
}
