package engine_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
)

// heldStore is a store that can hold.
type heldStore struct {
	*store.Memory
	held atomic.Bool
}

func (s *heldStore) Holding() error {
	if s.held.Load() {
		return engine.ErrNoQuorum
	}
	return nil
}

func TestHoldingKeepsClients(t *testing.T) {
	w := newWorld(t)
	w.m = store.NewMemory(false)
	journal := &heldStore{Memory: w.m}
	w.replicated, w.wrapped = true, journal
	w.boot()
	w.e.FollowCluster(func() engine.ClusterView { return engine.ClusterView{Incarnation: 1, Confirmed: true} }, stallTimeout)
	s := w.connect(packet.V5, "s", namedWill(0))
	p := w.connect(packet.V311, "p", clean, func(c *packet.Connect) { c.KeepAlive = 5 })
	s.say(sub("t", 1))
	w.commit()
	s.all()
	p.all()

	journal.held.Store(true)
	p.say(pub("t", "a", 1, 1))
	for range 30 {
		p.say(&packet.Pingreq{})
		w.pass(time.Second)
		if got := p.all(); len(got) == 0 || p.closed || s.closed {
			t.Fatalf("the publisher got %v; closed: %v, %v", got, p.closed, s.closed)
		}
	}
	late := w.connect(packet.V5, "late")
	late.want()
	journal.held.Store(false)
	w.commit()
	want := []string{"PUBACK #1"}
	for range 30 {
		want = append(want, "PINGRESP")
	}
	p.want(want...)
	late.want("CONNACK 0x0 false")
	s.want("PUBLISH t=a q1 #1")
}

func TestNoWillWithoutConnack(t *testing.T) {
	for _, hasConnack := range []bool{false, true} {
		w := newWorld(t)
		watcher := w.connect(packet.V311, "watcher", clean)
		watcher.say(sub("gone", 0))
		w.commit()
		watcher.all()
		first := w.connect(packet.V311, "p", func(c *packet.Connect) { c.Will = &packet.Will{Topic: "gone"} })
		if hasConnack {
			w.commit()
		}
		w.connect(packet.V311, "p")
		w.commit()
		w.pass(time.Second)
		if answers, wills := first.all(), watcher.all(); len(answers) != len(wills) || (len(wills) == 1) != hasConnack {
			t.Errorf("the first connection got %d CONNACK, and left %d wills", len(answers), len(wills))
		}
	}
}
