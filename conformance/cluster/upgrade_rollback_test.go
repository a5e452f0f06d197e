//go:build linux && integration

package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestRollbackWithLongDeadLetters checks that no node of the previous release can adopt dead letters that it would cut, and that the
// manual's steps then allow the rollback.
func TestRollbackWithLongDeadLetters(t *testing.T) {
	w, old := build(t, 3, command(t), 0, map[string]string{copiesKey: ""}), previous.build(t)
	w.must(t, w.form())
	holder, witness, absent := w.nodes[0], w.nodes[1], w.nodes[2]
	await := func(n *node, line, want string) {
		t.Helper()
		w.must(t, w.poll(line, agreeWithin, func() (bool, string) {
			out, _ := n.ctl(line).CombinedOutput() // alerts change the exit code
			return strings.Contains(string(out), want), string(out)
		}))
	}
	await(holder, `rules|add|r|SELECT payload.t FROM "in"|--dead-letters|--republish|out`, "created")
	await(holder, "cluster|safe-to-stop", "it is safe to stop")
	w.must(t, absent.stop())
	w.must(t, w.poll("the rule has 8 MB of dead letters", agreeWithin, func() (bool, string) {
		c, err := holder.connect(load.Hello{ID: "meter", Clean: true})
		if err == nil {
			err = errors.Join(c.Publish("in", strings.Repeat("x", 900<<10), false), c.Bye())
		}
		format, _ := os.ReadFile(filepath.Join(witness.Dir, "format"))
		return string(format) == "3\n", fmt.Sprintf("another node has the format %q (%v)", format, err)
	}))

	absent.Program = old
	w.must(t, absent.Start())
	await(holder, "alerts", "would drop some of the dead letters that "+holder.Name+" last reported")
	await(holder, "rules|dead-letters|delete|r|--all", "deleted")
	w.must(t, w.awaitFormed(w.nodes))

	w.must(t, witness.stop())
	witness.Program = old
	w.must(t, witness.Start())
	if code, err := witness.Current().Wait(); code == 0 || witness.logged("was written by a newer version") == 0 {
		t.Fatalf("got the exit code %d and %v, want a refusal of the data directory", code, err)
	}
	testkit.WriteFile(t, filepath.Join(witness.Dir, "format"), []byte("2\n"))
	w.must(t, witness.start())
	w.must(t, w.awaitFormed(w.nodes))
}
