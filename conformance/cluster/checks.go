//go:build linux

package cluster

import (
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
)

// Room for what may come and go in a process that does not grow.
const (
	slackGoroutines  = 24
	slackDescriptors = 24
	slackHeap        = 32 << 20
	slackResident    = 128 << 20
)

// unusedFor is how long nodes keep connections to each other that nobody uses: with five of them there are more than there is room for.
const idleConnTimeout = time.Minute

// baseline measures the nodes for growth to compare with.
func (w *world) baseline() error {
	w.base = map[*node]resourceUsage{}
	for _, n := range w.nodes {
		f, err := n.measure()
		if err != nil {
			return err
		}
		w.base[n] = f
	}
	return nil
}

// growth measures the nodes after everything, with the same clients: what they have more is what faults have left.
func (w *world) checkGrowth() {
	for _, n := range w.nodes {
		b := w.base[n]
		err := w.poll(n.name+" is as large as it was", idleConnTimeout+load.Patience, func() (bool, string) {
			f, err := n.measure()
			if err != nil {
				return false, err.Error()
			}
			return f.Goroutines <= b.Goroutines+slackGoroutines && f.Descriptors <= b.Descriptors+slackDescriptors &&
				f.Heap <= b.Heap+slackHeap && f.Resident <= b.Resident+slackResident, fmt.Sprintf("%+v, was %+v", f, b)
		})
		if err != nil {
			w.ledger.Broken("something grows (G8): %v", err)
		}
	}
}

// retained holds the retained messages that a new subscriber gets through each node to what was acknowledged by any.
func (w *world) retained() {
	for _, n := range w.nodes {
		if err := load.Observe(w.ledger, n.mqtt(), "r/", nil); err != nil {
			w.ledger.Broken("%s: %v", n.name, err)
		}
	}
}

// restarted stops all nodes in order, starts them and lets everybody have what comes: nothing may come twice.
func (w *world) checkRestart() error {
	if err := w.pauseRoaming(); err != nil {
		return err
	}
	defer w.roamingPaused.Store(false)
	if err := each(w.nodes, (*node).stop); err != nil {
		w.ledger.Broken("%v", err)
	}
	for _, n := range w.nodes {
		if err := n.begin(); err != nil {
			return err
		}
	}
	if err := each(w.nodes, (*node).awaitListening); err != nil {
		return err
	}
	if err := w.awaitFormed(w.nodes); err != nil {
		return err
	}
	if err := w.probeRouting(); err != nil {
		return err
	}
	if err := w.mark(); err != nil { // whatever comes again comes before
		w.ledger.Broken("after a stop in order: %v", err)
	}
	time.Sleep(200 * time.Millisecond) // what is wrong and comes behind it
	return nil
}
