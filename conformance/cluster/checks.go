//go:build linux

package cluster

import (
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/realcluster"
)

// How much a node's resource usage may exceed its baseline without counting as a leak.
const (
	slackGoroutines  = 24
	slackDescriptors = 24
	slackHeap        = 32 << 20
	slackResident    = 128 << 20
)

// idleConnTimeout is how long nodes keep idle connections to each other. With five nodes, these connections exceed the
// slack, so the check has to outwait them.
const idleConnTimeout = time.Minute

// baseline records the resource usage of each node for checkGrowth.
func (w *world) baseline() error {
	w.base = map[*node]realcluster.Usage{}
	for _, n := range w.nodes {
		f, err := n.Measure()
		if err != nil {
			return err
		}
		w.base[n] = f
	}
	return nil
}

// checkGrowth checks that each node has returned to its baseline. The clients are the same as then, so any excess was
// leaked during the faults.
func (w *world) checkGrowth() {
	for _, n := range w.nodes {
		b := w.base[n]
		err := w.poll(n.Name+" returns to its baseline", idleConnTimeout+load.Timeout, func() (bool, string) {
			f, err := n.Measure()
			if err != nil {
				return false, err.Error()
			}
			return f.Goroutines <= b.Goroutines+slackGoroutines && f.Descriptors <= b.Descriptors+slackDescriptors &&
				f.Heap <= b.Heap+slackHeap && f.Resident <= b.Resident+slackResident, fmt.Sprintf("%+v, was %+v", f, b)
		})
		if err != nil {
			w.ledger.Broken("resource leak (G8): %v", err)
		}
	}
}

// retained checks that a new subscriber on each node gets the retained messages that any node has acknowledged.
func (w *world) retained() {
	for _, n := range w.nodes {
		if err := load.Observe(w.ledger, n.MQTT, load.Login{}, "r/", nil); err != nil {
			w.ledger.Broken("%s: %v", n.Name, err)
		}
	}
}

// checkRestart stops all nodes gracefully and starts them again, to check that no message is delivered twice.
func (w *world) checkRestart() error {
	if err := w.pauseRoaming(); err != nil {
		return err
	}
	defer w.roamingPaused.Store(false)
	if err := each(w.nodes, (*node).stop); err != nil {
		w.ledger.Broken("%v", err)
	}
	for _, n := range w.nodes {
		if err := n.Start(); err != nil {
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
	if err := w.mark(); err != nil { // duplicates would arrive before the markers
		w.ledger.Broken("after a graceful restart: %v", err)
	}
	time.Sleep(200 * time.Millisecond) // give duplicates that follow the markers time to arrive
	return nil
}
