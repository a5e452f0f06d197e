package engine

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestSubscriptionOptions(t *testing.T) {
	w := newWorld(t)
	p := w.connect(packet.V5, "p")
	option := func(c *client, f packet.Subscription) {
		t.Helper()
		c.say(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{f}})
		want[*packet.Suback](c)
	}
	set := pub("t", "r", 0, 0)
	set.Retain = true
	p.say(set)
	a := w.connect(packet.V5, "a")
	option(a, packet.Subscription{Filter: "t", RetainHandling: packet.RetainSendNever})
	a.silent()
	option(a, packet.Subscription{Filter: "t", RetainHandling: packet.RetainSendIfNew})
	a.silent()
	option(a, packet.Subscription{Filter: "t"})
	a.expect("t", "r", 0)
	b := w.connect(packet.V5, "b")
	option(b, packet.Subscription{Filter: "t", RetainHandling: packet.RetainSendIfNew, RetainAsPublished: true})
	b.expect("t", "r", 0)
	p.say(set)
	if m := a.expect("t", "r", 0); m.Retain {
		t.Error("retain without retain as published")
	}
	if m := b.expect("t", "r", 0); !m.Retain {
		t.Error("no retain with retain as published")
	}
	option(p, packet.Subscription{Filter: "#", NoLocal: true, RetainHandling: packet.RetainSendNever})
	p.say(pub("own", "x", 0, 0))
	p.silent()
	option(p, packet.Subscription{Filter: "own", QoS: 1})
	p.say(pub("own", "y", 1, 9))
	p.fetch(packet.TypePuback)
	p.expect("own", "y", 1) // through the subscription that is not no-local
	p.silent()
	a.say(pub("own", "z", 0, 0))
	p.expect("own", "z", 0)
	p.silent()
}
