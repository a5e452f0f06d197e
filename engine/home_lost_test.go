package engine_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestCleanStartDoesNotWaitForItsHome(t *testing.T) {
	w, d := newWorld(t), newBooks()
	d.rows["c"], d.lost["a"] = entry{node: "a", f: engine.Fence{Epoch: 1}}, true
	w.e.SetHomes(desk{d, "b"})
	w.e.SetWaitHome(time.Minute)
	if _, ack := w.claimant(t, func(m *packet.Connect) { m.CleanStart = true }); ack.Code != packet.Success {
		t.Errorf("CONNACK %v, want success", ack.Code)
	}
	if n := w.e.LostHomes(); n != 0 {
		t.Errorf("%d lost sessions are counted, want none", n)
	}
}

func TestClientsWaitAgainInEachOutage(t *testing.T) {
	p, d := newPair(t), newBooks()
	w := p.nodes[0]
	d.rows["c"], d.lost["n1"] = entry{node: "n1", f: engine.Fence{Epoch: 1}}, true
	w.e.SetHomes(desk{d, "n0"})
	w.e.SetWaitHome(time.Minute)
	for outage := range 2 {
		p.cut()
		if _, ack := w.claimant(t); ack.Code != packet.ServerUnavailable {
			t.Fatalf("outage %d: CONNACK %v, want 0x88", outage, ack.Code)
		}
		w.pass(time.Hour)
		p.connect()
		p.up(t)
		w.pass(time.Second)
	}
}

func TestNewPersistentSessionIsAnnounced(t *testing.T) {
	w, d := newWorld(t), newBooks()
	w.e.SetHomes(desk{d, "a"})
	for i, want := range []bool{true, false} { // resuming a session on its home node needs no announcement
		d.coming = nil
		w.claimant(t)
		if _, announced := d.coming["c"]; announced != want {
			t.Errorf("connection %d: announced %v, want %v", i, announced, want)
		}
	}
}

func hasAlarm(e *engine.Engine, id string) bool {
	return slices.ContainsFunc(e.Alarms().List(), func(a engine.Alarm) bool { return a.ID == id })
}

// outage returns two nodes. The second has an offline session with one message, and the first has two more for it.
func outage(t *testing.T) *pair {
	p := newPair(t)
	p.up(t)
	c := p.nodes[1].connect(packet.V5, "c")
	c.say(sub("t", 1))
	p.nodes[1].connect(packet.V5, "other", clean).say(sub("t", 0))
	p.quiesce()
	c.hangUp()
	publisher := p.nodes[0].connect(packet.V5, "p", clean)
	publisher.say(pub("t", "1", 1, 1))
	p.quiesce()
	p.cut()
	publisher.say(pub("t", "2", 1, 2), pub("t", "3", 1, 3))
	p.nodes[0].commit()
	return p
}

func wantLost(t *testing.T, e *engine.Engine, n int64) {
	t.Helper()
	if m := e.Metrics(); m[engine.MessagesLost] != n || m[engine.MessagesDropped] != n || !hasAlarm(e, "sessions_lost") {
		t.Errorf("%d lost, %d dropped, alarms %v; want %d and an alarm", m[engine.MessagesLost], m[engine.MessagesDropped], e.Alarms().List(), n)
	}
}

func TestMessagesOfALostSessionAreCounted(t *testing.T) {
	p := outage(t)
	home := p.nodes[1]
	home.e.Discard("c", engine.Fence{Epoch: 2})
	p.connect() // the other node's backlog arrives after the session is gone
	p.up(t)
	wantLost(t, home.e, 3)
	home.pass(time.Hour + time.Second)
	if n := home.e.Stats().Subscriptions.Count; n != 1 || hasAlarm(home.e, "sessions_lost") {
		t.Errorf("an hour later: %d subscriptions and alarms %v, want the other client's and none", n, home.e.Alarms().List())
	}
}

func TestMessagesForARemovedNodeAreCounted(t *testing.T) {
	w := outage(t).nodes[0]
	w.e.DropLink("n1")
	w.commit()
	wantLost(t, w.e, 2)
}

// A node that was paused or partitioned may still have the client's connection when it learns of the newer session.
func TestMessagesOfALostConnectedSessionAreCounted(t *testing.T) {
	w := newWorld(t)
	w.connect(packet.V5, "c").say(sub("t", 1))
	publisher := w.connect(packet.V5, "p", clean)
	w.commit()
	for id := range uint16(6) { // four are in flight, two are queued
		publisher.say(pub("t", "x", 1, id+1))
	}
	w.commit()
	w.e.Discard("c", engine.Fence{Epoch: 2})
	w.commit()
	wantLost(t, w.e, 6)
	w.expectWarning("clientid=c fence=0.0 newer_fence=2.0", true)
}
