package engine

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestHooks(t *testing.T) {
	w := newWorld(t)
	var log []string
	note := func(format string, args ...any) { log = append(log, fmt.Sprintf(format, args...)) }
	remove := w.e.AddHooks("x", Hooks{
		ClientConnected:    func(c ClientInfo) { note("connected %s", c.ClientID) },
		ClientDisconnected: func(c ClientInfo, r string) { note("disconnected %s %s", c.ClientID, r) },
		ClientRefused:      func(c ClientInfo, code packet.ReasonCode) { note("refused %q %v", c.ClientID, code) },
		SessionCreated:     func(s SessionInfo) { note("created %s", s.ClientID) },
		SessionResumed:     func(s SessionInfo) { note("resumed %s", s.ClientID) },
		Subscribed:         func(c ClientName, s Subscription, _ bool) { note("subscribed %s %s", c.ClientID, s.Name()) },
		Unsubscribed:       func(c ClientName, s Subscription) { note("unsubscribed %s %s", c.ClientID, s.Name()) },
		Terminated:         func(c ClientName, r string) { note("terminated %s %s", c.ClientID, r) },
		Subscribe: func(c *ClientInfo, s *Subscription) packet.ReasonCode {
			if s.Filter == "no" {
				return packet.NotAuthorized
			}
			s.Filter = strings.Replace(s.Filter, "old/", "new/", 1)
			return packet.Success
		},
		Unsubscribing: func(c *ClientInfo, s *Subscription) packet.ReasonCode {
			s.Filter = strings.Replace(s.Filter, "old/", "new/", 1)
			return packet.Success
		},
		Publish: func(m *Message) (bool, packet.ReasonCode) {
			switch m.Topic {
			case "taken":
				return true, packet.Success
			case "refused":
				return false, packet.QuotaExceeded
			}
			m.Topic = strings.Replace(m.Topic, "old/", "new/", 1)
			return false, packet.Success
		},
		DeliveredTo: func(c ClientName, m *Message) { note("delivered %s %s", c.ClientID, m.Topic) },
		AckedBy:     func(c ClientName, m *Message) { note("acked %s %s", c.ClientID, m.Topic) },
		DroppedFor:  func(c ClientName, m *Message, r string) { note("dropped %q %s %s", c.ClientID, m.Topic, r) },
	})
	p := w.connect(packet.V5, "p", persistent)
	p.subscribe("old/t", 1)
	p.say(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "no"}}})
	if a := want[*packet.Suback](p); a.Codes[0] != packet.NotAuthorized {
		t.Errorf("got %v", a.Codes)
	}
	p.say(pub("old/t", "x", 1, 1))
	p.fetch(packet.TypePuback)
	p.expect("new/t", "x", 1)
	p.say(pub("taken", "x", 1, 2), pub("refused", "x", 1, 3), pub("none", "x", 1, 4))
	for i, code := range []packet.ReasonCode{packet.Success, packet.QuotaExceeded, packet.NoMatchingSubscribers} {
		if a := want[*packet.Ack](p); a.Code != code {
			t.Errorf("PUBACK %d: got %v, want %v", i, a.Code, code)
		}
	}
	p.say(&packet.Unsubscribe{PacketID: 1, Filters: []string{"old/t"}})
	want[*packet.Unsuback](p)
	p.hangUp()
	p = w.connect(packet.V5, "p", persistent)
	p.say(&packet.Disconnect{SessionExpiry: packet.Some(uint32(0))})
	w.e.Configure(func() Settings { s := w.e.Settings(); s.AllowAnonymous = false; return s }())
	w.dial(packet.V5).hello("r")
	remove()
	w.e.Configure(func() Settings { s := w.e.Settings(); s.AllowAnonymous = true; return s }())
	w.connect(packet.V5, "later")
	want := []string{
		"created p", "connected p", "subscribed p new/t", "delivered p new/t", "acked p new/t",
		`dropped "" refused denied`, `dropped "" none no_subscribers`, "unsubscribed p new/t", "disconnected p closed",
		"resumed p", "connected p", "disconnected p normal", "terminated p normal", `refused "r" not authorized`,
	}
	if !slices.Equal(log, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(log, "\n"), strings.Join(want, "\n"))
	}
}

// TestHookNames: hooks are told the user name too, and what a client gets as it gets it.
func TestHookNames(t *testing.T) {
	w := newWorld(t)
	var log []string
	note := func(what string, c ClientName, args ...any) {
		log = append(log, strings.TrimSpace(fmt.Sprintln(append([]any{what, c}, args...)...)))
	}
	w.e.AddHooks("x", Hooks{
		Subscribed:   func(c ClientName, s Subscription, old bool) { note("subscribed", c, s.Share, s.Filter, old) },
		Unsubscribed: func(c ClientName, s Subscription) { note("unsubscribed", c, s.Share, s.Filter) },
		Terminated:   func(c ClientName, reason string) { note("terminated", c, reason) },
		DeliveredTo:  func(c ClientName, m *Message) { note("delivered", c, m.Topic, m.QoS, m.Retain, m.Username) },
		AckedBy:      func(c ClientName, m *Message) { note("acked", c, m.Topic, m.QoS, m.Retain) },
		DroppedFor:   func(c ClientName, m *Message, reason string) { note("dropped", c, m.Topic, reason) },
	})
	user := func(name string) func(*packet.Connect) {
		return func(c *packet.Connect) { c.HasUsername, c.Username = true, name }
	}
	p := w.connect(packet.V5, "p", persistent, user("ann"))
	p.subscribe("$share/g/t", 1)
	p.subscribe("$share/g/t", 1)
	p.subscribe("r", 2, func(s *packet.Subscribe) { s.Filters[0].RetainAsPublished = true })
	q := w.connect(packet.V311, "q", user(""))
	keep := pub("r", "x", 1, 1)
	keep.Retain = true
	q.say(pub("t", "x", 2, 2), keep, pub("none", "x", 0, 0))
	p.expect("t", "x", 1)
	p.expect("r", "x", 1)
	p.say(&packet.Unsubscribe{PacketID: 1, Filters: []string{"$share/g/t", "nothing"}})
	p.hangUp()
	q.say(pub("r", "y", 0, 0))
	w.pass(2 * time.Hour)
	want := []string{
		"subscribed {p ann true} g t false", "subscribed {p ann true} g t true", "subscribed {p ann true}  r false",
		"delivered {p ann true} t 1 false", "delivered {p ann true} r 1 true", "dropped {  false} none no_subscribers",
		"acked {p ann true} t 1 false", "acked {p ann true} r 1 true", "unsubscribed {p ann true} g t",
		"dropped {p ann true} r session_ended", "terminated {p ann true} expired",
	}
	if !slices.Equal(log, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(log, "\n"), strings.Join(want, "\n"))
	}
}

// TestUnsubscribing: who is not let go keeps the subscription and is told so, if its version can say it.
func TestUnsubscribing(t *testing.T) {
	for _, v := range versions {
		w := newWorld(t)
		var asked []string
		w.e.AddHooks("x", Hooks{Unsubscribing: func(c *ClientInfo, s *Subscription) packet.ReasonCode {
			asked = append(asked, c.ClientID+" "+s.Share+" "+s.Filter)
			switch s.Filter {
			case "keep":
				return packet.NotAuthorized
			case "odd":
				return packet.QuotaExceeded // UNSUBACK has no such reason
			case "old":
				s.Filter = "new"
			}
			return packet.Success
		}})
		p := w.connect(v, "p")
		for _, f := range []string{"keep", "$share/g/keep", "new", "t"} {
			p.subscribe(f, 0)
		}
		p.say(&packet.Unsubscribe{PacketID: 9, Filters: []string{"keep", "$share/g/keep", "odd", "old", "t"}})
		a := want[*packet.Unsuback](p)
		codes := []packet.ReasonCode{
			packet.NotAuthorized, packet.NotAuthorized, packet.UnspecifiedError, packet.Success, packet.Success}
		if a.PacketID != 9 || v == packet.V5 && !slices.Equal(a.Codes, codes) {
			t.Errorf("%s: UNSUBACK got %+v", v, a)
		}
		var left []string
		for _, s := range w.e.SubscriptionsOf("p") {
			left = append(left, s.Name())
		}
		if got := strings.Join(left, " "); got != "$share/g/keep keep" {
			t.Errorf("%s: left are %s", v, got)
		}
		if got := strings.Join(asked, ","); got != "p  keep,p g keep,p  odd,p  old,p  t" {
			t.Errorf("%s: asked about %s", v, got)
		}
		w.e.Publish(&Message{Topic: "keep"})
		p.expect("keep", "", 0)
	}
}
