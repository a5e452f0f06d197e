package simulation

import "testing"

// The tests in this file are scenarios that once violated a guarantee, or that the random operator reaches only now and then.

// A node behind slow links gets ready in the end, and only when it has the subscriptions and the retained messages.
func TestSlowStart(t *testing.T) {
	simulate(t, 1, func(w *world) { w.addSeeded(slowBandwidth) })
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
