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

// socketWire is a wire that the engine takes for a socket.
type socketWire struct{ *wire }

func (socketWire) KeepAlive() {}

func (w *world) connectSocket(hello *packet.Connect) *wire {
	p := &wire{w: w, v: hello.Version}
	var err error
	if p.c, err = w.l.Accept(engine.ConnInfo{}, socketWire{p}); err != nil {
		w.t.Fatal(err)
	}
	p.say(hello)
	return p
}

func TestHoldingKeepsClients(t *testing.T) {
	w := newWorld(t)
	w.m = store.NewMemory(false)
	journal := &heldStore{Memory: w.m}
	w.replicated, w.wrapped = true, journal
	w.boot()
	w.e.FollowCluster(func() engine.ClusterView { return engine.ClusterView{Incarnation: 1, Confirmed: true} }, stallTimeout)
	s := w.connect(packet.V5, "s", namedWill(0))
	p := w.connectSocket(&packet.Connect{Version: packet.V311, ClientID: "p", CleanStart: true, KeepAlive: 5})
	s.say(sub("t", 1))
	w.commit()
	s.all()
	p.all()

	journal.held.Store(true)
	p.say(pub("t", "a", 1, 1))
	for range 30 {
		p.say(&packet.Pingreq{})
		w.pass(time.Second)
		if p.want("PINGRESP"); p.closed || s.closed {
			t.Fatalf("closed: %v, %v", p.closed, s.closed)
		}
	}
	late := w.connectSocket(&packet.Connect{Version: packet.V5, ClientID: "late", SessionExpiry: 60, ReceiveMaximum: 1})
	late.say(&packet.Pingreq{})
	late.want()
	journal.held.Store(false)
	w.commit()
	p.want("PUBACK #1")
	late.want("CONNACK 0x0 false", "PINGRESP")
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
