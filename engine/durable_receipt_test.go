package engine_test

import (
	"context"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A will or a delayed message of a replicated engine is published once, at whichever record the node is lost or restarts.
func TestPublishedOnce(t *testing.T) {
	hangUp := func(change ...func(*packet.Connect)) func(*moveScene) func() {
		return func(c *moveScene) func() { return c.join("x", 0, change...).giveUp }
	}
	later := func(change ...func(*packet.Connect)) func(*moveScene) func() {
		return func(c *moveScene) func() {
			c.join("x", 0, change...).giveUp()
			return func() { c.nodes[0].pass(1200 * time.Millisecond) }
		}
	}
	for name, prepare := range map[string]func(*moveScene) (publish func()){
		"will of a clean session":      hangUp(clean, namedWill(0)),
		"will of a persistent session": hangUp(namedWill(0)),
		"will after its delay":         later(namedWill(1)),
		"will at the session's expiry": later(namedWill(100), func(p *packet.Connect) { p.SessionExpiry = 1 }),
		"will of a lost connection": func(c *moveScene) func() {
			c.join("x", 0, clean, namedWill(0))
			return func() {
				c.nodes[0].prepare = func(*engine.Engine) { c.begin(0) }
				c.books.held["x"] = claimed{engine.Fence{Epoch: 1}, make(chan struct{})} // delays the report until after the boot
				c.crash(0, 0)
				desk{c.books, "n1"}.Settle("x", engine.Fence{Epoch: 1}, false, engine.Presence{})
			}
		},
		"delayed message": func(c *moveScene) func() {
			if err := c.nodes[0].e.Delay(&engine.Message{Payload: []byte("x"), QoS: 2}, "wills", c.nodes[0].now().Add(time.Second)); err != nil {
				c.t.Fatal(err)
			}
			return func() { c.nodes[0].pass(1200 * time.Millisecond) }
		},
	} {
		for _, then := range []string{"adoption", "restart"} {
			t.Run(name+", "+then, func(t *testing.T) {
				eachPrefix(t, func(t *testing.T, records int) bool {
					c := newScene(t, 3, replicated)
					heir := c.join("heir", 2)
					heir.subscribe("wills", 2)
					publish := prepare(c)
					c.run()
					c.stalled[0].Store(true)
					publish()
					c.run()
					last := c.nodes[0].isLastPrefix(records)
					if then == "restart" {
						c.nodes[0].prepare = func(*engine.Engine) { c.begin(0) }
						c.restart(0, records)
					} else {
						c.lose(0, records, 1)
						c.adopt(0)
						c.retire(0, 1)
					}
					c.wait(3*time.Second, heir)
					heir.expect("x")
					return last
				})
			})
		}
	}
}

func TestDelayedMessageIsPublishedOnceWithoutReplication(t *testing.T) {
	eachPrefix(t, func(t *testing.T, records int) bool {
		c := newScene(t, 2)
		heir, home := c.join("heir", 1), c.nodes[0]
		heir.subscribe("t", 2)
		if err := home.e.Delay(&engine.Message{Payload: []byte("x"), QoS: 2}, "t", home.now().Add(time.Second)); err != nil {
			t.Fatal(err)
		}
		c.run()
		c.stalled[0].Store(true)
		home.pass(1200 * time.Millisecond)
		c.run()
		last := home.isLastPrefix(records)
		home.prepare = func(*engine.Engine) { c.begin(0) }
		c.restart(0, records)
		c.wait(3*time.Second, heir)
		heir.expect("x")
		return last
	})
}

// Delayed messages and the messages of an outbox reach another node once, at whichever record their node crashes.
func TestHandedOverOnce(t *testing.T) {
	const n = 3
	eachPrefix(t, func(t *testing.T, records int) bool {
		c := newScene(t, 2)
		from, to := c.nodes[0], c.nodes[1]
		for i := range n {
			m := &engine.Message{Topic: "t", Payload: []byte{byte(i)}, QoS: 2}
			if err := from.e.Delay(m, "t", from.now().Add(time.Hour)); err != nil {
				t.Fatal(err)
			}
			if err := from.e.Outbox("bridge").Put(m, nil); err != nil {
				t.Fatal(err)
			}
		}
		c.run()
		handOver := func() {
			from.e.GiveDelayed("n1")
			from.pass(0)
			from.e.Outbox("bridge").PassOn("n1")
		}
		handOver()
		last := from.isLastPrefix(records)
		c.restart(0, records)
		c.run()
		c.restart(0, 0) // what the first restart has removed must stay removed
		c.run()
		handOver()
		c.run()
		if delayed, _ := to.e.Delayed(); delayed != n || to.e.Outbox("bridge").Info().Len != n {
			t.Errorf("the other node has %d delayed messages and %d in its outbox, want %d each", delayed, to.e.Outbox("bridge").Info().Len, n)
		}
		return last
	})
}

// Receipts leave nothing behind in the store, also if it is cleaned.
func TestReceiptsEnd(t *testing.T) {
	w := newWorld(t)
	w.e.SetReplicated(true)
	x := w.connect(packet.V5, "x", clean, namedWill(0))
	w.commit()
	x.hangUp()
	if err := w.e.Delay(&engine.Message{QoS: 2}, "t", w.now()); err != nil {
		t.Fatal(err)
	}
	w.commit()
	if !w.m.Clean() {
		t.Fatal("the store cannot be cleaned")
	}
	if err := w.e.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	if stored, err := w.m.Crash(0).Load(); err != nil || len(stored.Sessions)+len(stored.Delayed) != 0 || w.m.Stats().Live != 0 {
		t.Errorf("the store has %+v, %v and %d live bytes, want nothing", stored, err, w.m.Stats().Live)
	}
}

// delayTopic has a hook delay the messages on the topic "later" by a second, to the topic "wills".
func delayTopic(e *engine.Engine) {
	e.AddHooks("delay", engine.Hooks{Publish: func(m *engine.Message) (bool, packet.ReasonCode) {
		if m.Topic != "later" {
			return false, packet.Success
		}
		if e.Delay(m, "wills", m.At.Add(time.Second)) != nil {
			return true, packet.QuotaExceeded
		}
		return true, packet.Success
	}})
}

// A standalone node publishes a QoS 2 will or delayed message once, at whichever record it crashes.
func TestStandaloneNodePublishesOnce(t *testing.T) {
	delayedWill := func(p *packet.Connect) { p.Will.Topic = "later" }
	hangUp := func(change ...func(*packet.Connect)) func(*world) func() {
		return func(w *world) func() { return w.connect(packet.V5, "x", change...).hangUp }
	}
	for name, c := range map[string]struct {
		prepare func(*world) (publish func())
		repeats bool // the client sends its message again
	}{
		"will of a clean session":      {prepare: hangUp(clean, namedWill(0))},
		"will of a persistent session": {prepare: hangUp(namedWill(0))},
		"will to a delayed topic":      {prepare: hangUp(clean, namedWill(0), delayedWill)},
		"will after its delay": {prepare: func(w *world) func() {
			w.connect(packet.V5, "x", namedWill(1)).hangUp()
			return func() { w.pass(1200 * time.Millisecond) }
		}},
		"will that is due at a reconnect": {prepare: func(w *world) func() {
			w.connect(packet.V5, "x", namedWill(1)).hangUp()
			return func() {
				w.skip(1200 * time.Millisecond)
				w.connect(packet.V5, "x")
			}
		}},
		"delayed message": {repeats: true, prepare: func(w *world) func() {
			x := w.connect(packet.V5, "x")
			return func() { x.say(pub("later", "x", 2, 1)) }
		}},
	} {
		t.Run(name, func(t *testing.T) {
			eachPrefix(t, func(t *testing.T, records int) bool {
				w := newWorld(t)
				w.prepare = delayTopic
				w.crash(0)
				heir := w.connect(packet.V5, "heir")
				heir.say(sub("wills", 2))
				w.commit()
				heir.hangUp()
				publish := c.prepare(w)
				w.commit()
				publish()
				last := w.isLastPrefix(records)
				w.crash(records)
				if c.repeats {
					w.connect(packet.V5, "x").say(pub("later", "x", 2, 1))
				}
				for range 3 {
					w.pass(1200 * time.Millisecond)
					w.commit()
				}
				if s, _ := w.e.Session("heir"); s.QueueLen+s.Inflight != 1 {
					t.Errorf("got %d messages, want 1", s.QueueLen+s.Inflight)
				}
				return last
			})
		})
	}
}
