package engine_test

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A change that reaches a node without its live copy is delivered once to the subscribers that have the previous value.
func TestRetainedReachesLateSubscriber(t *testing.T) {
	const late, live = "PUBLISH t=new q2 #2 retain", "PUBLISH t=new q2 #2"
	for name, tc := range map[string]struct {
		run  func(m *mesh, p *wire, subscribe func())
		want []string
	}{
		"crossing": {func(m *mesh, p *wire, subscribe func()) {
			p.say(retained("t", "new", 2, 2))
			subscribe()
		}, []string{late}},
		"crossing deletion": {func(m *mesh, p *wire, subscribe func()) {
			p.say(retained("t", "", 0, 0))
			subscribe()
		}, []string{"PUBLISH t= q0 #0 retain"}},
		"before the publisher's next message": {func(m *mesh, p *wire, subscribe func()) {
			p.say(retained("t", "new", 2, 2))
			subscribe()
			m.nodes[0].pass(time.Millisecond)
			p.say(pub("t", "next", 0, 0))
		}, []string{late, "PUBLISH t=next q0 #0"}},
		"live copy dropped": {func(m *mesh, p *wire, subscribe func()) {
			subscribe()
			m.cut(0, 1)
			p.say(retained("t", "new", 0, 0))
		}, []string{"PUBLISH t=new q0 #0 retain"}},
		"live copy overtaken": {func(m *mesh, p *wire, subscribe func()) {
			subscribe()
			m.cut(0, 1)
			p.say(retained("t", "new", 2, 2))
			m.pass(12)
			m.want(map[string]string{"t": "new"})
		}, []string{live}},
		"live copy restored": {func(m *mesh, p *wire, subscribe func()) {
			subscribe()
			m.cut(0, 1)
			p.say(retained("t", "new", 2, 2))
			m.pass(12)
			m.crash(0, 0)
		}, []string{live}},
		"live copy not retained": {func(m *mesh, p *wire, subscribe func()) {
			subscribe()
			m.nodes[1].e.DisableRetainer()
			p.say(retained("t", "new", 2, 2))
			m.quiesce()
			if err := m.nodes[1].e.EnableRetainer(engine.RetainerOptions{}); err != nil {
				m.t.Fatal(err)
			}
		}, []string{live}},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMesh(t, 3)
			m.heal()
			p, s := m.nodes[0].connect(packet.V5, "p", clean), m.nodes[1].connect(packet.V5, "s", clean)
			p.say(retained("t", "old", 2, 1))
			m.quiesce()
			tc.run(m, p, func() {
				if err := m.nodes[1].e.Subscribe("s", engine.Subscription{Filter: "t", QoS: 2}); err != nil {
					t.Fatal(err)
				}
				s.want("CONNACK 0x0 false", "PUBLISH t=old q2 #1 retain")
				m.quiesce()
			})
			m.heal()
			m.pass(12)
			s.want(tc.want...)
		})
	}
}

// A QoS 2 message that is routed to a subscription whose SUBACK is still waiting does not follow again as a retained message.
func TestRetainedBeforeSubackArrivesOnce(t *testing.T) {
	m := newMesh(t, 2)
	m.heal()
	m.set(0, "t", "old")
	p, s := m.nodes[1].connect(packet.V5, "p", clean), m.nodes[1].connect(packet.V5, "s", clean)
	m.quiesce()
	s.say(sub("t", 2))
	p.say(retained("t", "new", 2, 1))
	m.pass(1)
	s.want("CONNACK 0x0 false", "PUBLISH t=new q2 #1", "SUBACK 0x2")
}

// A deletion outlasts a node's absence, however long that is, and also a restart of the node that knows of it.
func TestClearedIsRememberedForAbsentNode(t *testing.T) {
	for present := range 2 {
		m := newMesh(t, 2)
		m.heal()
		m.set(0, "deleted", "x")
		m.quiesce()
		m.cut(0, 1)
		m.set(present, "deleted", "")
		m.set(1-present, "unsent", "y")
		m.quiesce()
		for _, w := range m.nodes {
			w.pass(25 * time.Hour)
		}
		m.pass(70)
		m.crash(present, 0)
		m.heal()
		m.want(map[string]string{"unsent": "y"})
	}
}

// A node returns shortly before or after the message expires that has replaced its own.
func TestExpiringMessageReplacesOlderOne(t *testing.T) {
	for _, seconds := range []int{1, 5} {
		m := newMesh(t, 2)
		m.heal()
		m.set(0, "t", "old")
		m.quiesce()
		m.cut(0, 1)
		x := retained("t", "new", 1, 1)
		x.HasExpiry, x.Expiry = true, 3
		m.nodes[0].connect(packet.V5, "p", clean).say(x)
		m.pass(seconds)
		m.heal()
		if m.has(1)["t"] == "old" {
			t.Errorf("after %d seconds, the node that returns keeps the old message", seconds)
		}
		m.pass(12)
		m.want(map[string]string{})
	}
}

// The first value waits for its commit in the queue of the link, and the second has no route.
func TestUnroutedValueFollowsQueuedOne(t *testing.T) {
	m := newMesh(t, 2)
	m.heal()
	p, s := m.nodes[0].connect(packet.V5, "p", clean), m.nodes[1].connect(packet.V5, "s", clean)
	s.say(sub("t", 0))
	m.quiesce()
	p.say(retained("t", "1", 2, 1))
	s.say(&packet.Unsubscribe{PacketID: 2, Filters: []string{"t"}})
	m.carry(1, 0, 1<<20)
	p.say(retained("t", "2", 2, 2))
	m.carry(0, 1, 1<<20)
	if err := m.nodes[1].e.Subscribe("s", engine.Subscription{Filter: "t"}); err != nil {
		t.Fatal(err)
	}
	m.pass(12)
	got := ""
	for _, x := range s.all() {
		if x, ok := x.(*packet.Publish); ok {
			got += string(x.Payload)
		}
	}
	if got != "12" {
		t.Errorf("got the values %q, want 1 and then 2", got)
	}
}
