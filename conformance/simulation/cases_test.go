package simulation

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
)

// The tests in this file are scenarios that once violated a guarantee, or that the random operator reaches only now and then.

// A node behind slow links gets ready in the end, and only when it has the subscriptions and the retained messages.
func TestSlowStart(t *testing.T) {
	simulate(t, 1, func(w *world) { w.addSeeded(slowBandwidth) })
}

// A commit that takes longer to cross a link than any timeout of the journal succeeds, and raises no critical alarm.
func TestSlowCommit(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		m := w.members[0]
		w.awaitSettled()
		c := w.connect(m, "c", false)
		c.subscribe("large", 1)
		w.setPaths(m, simnet.Path{Bandwidth: slowBandwidth})
		c.publish("large", 1, strings.Repeat("x", 20*slowBandwidth))
		w.collect(1, c)
	})
}

// A join returns only when the node has the subscriptions and the retained messages.
func TestSlowJoin(t *testing.T) {
	simulate(t, 1, func(w *world) { w.addManual(slowBandwidth) })
}

// A cluster that has shrunk from five nodes to three tolerates a crash at once.
func TestCrashAfterLeave(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.addSeeded(0)
		w.addSeeded(0)
		w.awaitSettled()
		w.remove(w.members[4])
		w.remove(w.members[3])
		w.crashUntilServed(w.members[1])
	})
}

// Each node is cut off in turn while its clients publish.
func TestIsolatedNodes(t *testing.T) {
	simulate(t, 1, func(w *world) {
		for _, m := range w.members {
			w.isolate(m)
		}
	})
}

// Messages wait for a link that is broken in one direction, and sessions move afterward.
func TestBrokenLinks(t *testing.T) {
	simulate(t, 1, func(w *world) {
		for _, m := range w.members {
			w.cutLink(m)
		}
	})
}
