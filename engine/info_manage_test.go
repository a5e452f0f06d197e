package engine

import (
	"errors"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestKick(t *testing.T) {
	w := newWorld(t)
	watch := w.connect(packet.V5, "watch")
	watch.subscribe("will", 1)
	p := w.connect(packet.V5, "c", func(c *packet.Connect) {
		persistent(c)
		c.Will = &packet.Will{Topic: "will", Payload: []byte("gone"), QoS: 1}
	})
	if err := w.e.Kick("c"); err != nil {
		t.Fatal(err)
	}
	if _, ok := w.e.Client("c"); ok {
		t.Error("client row is there after Kick")
	}
	if _, ok := w.e.Session("c"); !ok {
		t.Error("persistent session is gone after Kick")
	}
	if d := want[*packet.Disconnect](p); d.Code != packet.AdministrativeAction {
		t.Errorf("got %v, want 0x98", d.Code)
	}
	watch.expect("will", "gone", 1)
	p.hangUp()
	watch.silent()
	if err := w.e.Kick("c"); err == nil {
		t.Error("second Kick: got nil, want ErrNotFound")
	}
	if got := w.l.Info(); got.CurrentConnections != 1 || got.ShutdownCount[ReasonKicked] != 1 {
		t.Errorf("listener: got %+v", got)
	}
}

func TestManagedSubscriptions(t *testing.T) {
	w := newWorld(t)
	p := w.connect(packet.V311, "p")
	m := pub("r", "kept", 1, 1)
	m.Retain = true
	p.say(m)
	s := w.connect(packet.V311, "s", persistent)
	if err := w.e.Subscribe("s", Subscription{Filter: "r", QoS: 1}); err != nil {
		t.Fatal(err)
	}
	if m := s.expect("r", "kept", 1); !m.Retain {
		t.Errorf("got %s, want retain", show(m))
	}
	s.silent() // no SUBACK
	s.hangUp()
	if err := w.e.Subscribe("s", Subscription{Filter: "$share/g/o", QoS: 2}); err != nil {
		t.Fatal(err)
	}
	if subs := w.e.SubscriptionsOf("s"); len(subs) != 2 || subs[0].Share != "g" || subs[0].Filter != "o" {
		t.Errorf("got %+v", subs)
	}
	p.say(pub("o", "x", 1, 2))
	s = w.connect(packet.V311, "s", persistent)
	s.expect("o", "x", 1)
	for _, tt := range []struct {
		err  error
		want error
	}{
		{w.e.Subscribe("none", Subscription{Filter: "a"}), ErrNotFound},
		{w.e.Subscribe("s", Subscription{Filter: "a/#/b"}), ErrBadTopic},
		{w.e.Subscribe("s", Subscription{Filter: ""}), ErrBadTopic},
		{w.e.Subscribe("s", Subscription{Filter: "a", QoS: 3}), ErrBadTopic},
		{w.e.Unsubscribe("none", "a"), ErrNotFound},
		{w.e.Unsubscribe("s", "a/#/b"), ErrBadTopic},
		{w.e.Unsubscribe("s", "never"), nil},
		{w.e.Unsubscribe("s", "$share/g/o"), nil},
	} {
		if !errors.Is(tt.err, tt.want) || tt.want == nil && tt.err != nil {
			t.Errorf("got %v, want %v", tt.err, tt.want)
		}
	}
	if subs := w.e.SubscriptionsOf("s"); len(subs) != 1 {
		t.Errorf("got %+v", subs)
	}
	if _, err := w.e.Publish(&Message{Topic: "a/+"}); !errors.Is(err, ErrBadTopic) {
		t.Errorf("publish to a filter: got %v", err)
	}
}
