package engine_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// newAdaptiveWorld returns a world whose windows start at 4 messages.
func newAdaptiveWorld(t *testing.T, adapt bool) *world {
	w, z := newWorld(t), engine.DefaultZone()
	z.MaxInflight, z.AdaptInflight = 4, adapt
	w.zones = map[string]engine.Zone{engine.DefaultZoneName: z}
	testkit.Must(t, w.e.SetZone(engine.DefaultZoneName, z))
	return w
}

// subscribeToBacklog subscribes p, and publishes n numbered messages to the topic "t".
func (p *wire) subscribeToBacklog(filter string, qos packet.QoS, n, padding int) {
	p.w.commit()
	p.say(sub(filter, qos))
	from := p.w.connect(packet.V311, "from", clean)
	p.w.commit()
	for i := range n {
		from.say(pub("t", fmt.Sprint(i)+strings.Repeat(" ", padding), qos, uint16(i+1)))
	}
}

// readWindow returns all messages that the engine sends before it needs an acknowledgment. It answers each PUBREL.
func (p *wire) readWindow() (window []*packet.Publish) {
	for idle := 0; idle < 3; idle++ {
		p.w.commit()
		for _, x := range p.all() {
			idle = 0
			if m, ok := x.(*packet.Publish); ok {
				window = append(window, m)
			} else if x.Type() == packet.TypePubrel {
				p.say(ack(packet.TypePubcomp, x.(*packet.Ack).PacketID))
			}
		}
	}
	return window
}

// ackWindows acknowledges whole windows with a round trip of 10 ms, and returns their messages.
func (p *wire) ackWindows(rounds int) (all []*packet.Publish) {
	for range rounds {
		window := p.readWindow()
		p.w.pass(10 * time.Millisecond)
		for _, m := range window {
			p.say(ack([]packet.Type{1: packet.TypePuback, 2: packet.TypePubrec}[m.QoS], m.PacketID))
		}
		all = append(all, window...)
	}
	return all
}

func TestAdaptiveWindowGrows(t *testing.T) {
	persistent := func(*packet.Connect) {}
	for _, c := range []struct {
		name, filter  string
		adapt         bool
		connect       func(*packet.Connect)
		padding, want int
	}{
		{"clean", "t", true, clean, 0, 64},
		{"persistent", "t", true, persistent, 0, 64},
		{"shared", "$share/g/t", true, persistent, 0, 64},
		{"fixed", "t", false, persistent, 0, 4},
		{"Receive Maximum", "t", true, func(c *packet.Connect) { c.ReceiveMaximum = 10 }, 0, 10},
		{"large messages", "t", true, clean, 256 << 10, 32},
	} {
		for qos := packet.QoS(1); qos <= 2; qos++ {
			t.Run(fmt.Sprint(c.name, "/", qos), func(t *testing.T) {
				w := newAdaptiveWorld(t, c.adapt)
				s := w.connect(packet.V5, "s", c.connect)
				s.subscribeToBacklog(c.filter, qos, 130, c.padding)
				s.ackWindows(4)
				if got := len(s.ackWindows(1)); got != c.want {
					t.Errorf("got %d messages in the fifth window, want %d", got, c.want)
				}
				s.ackWindows(30)
				w.pass(3 * time.Second)
				if info, _ := w.e.Session("s"); info.MaxInflight != 4 || info.Delivered != 130 {
					t.Errorf("got a window of %d after %d messages, want 4 for an idle session after 130", info.MaxInflight, info.Delivered)
				}
			})
		}
	}
}

func TestAdaptiveWindowIsResent(t *testing.T) {
	for name, interrupt := range map[string]func(*wire){"reconnect": (*wire).hangUp, "crash": func(p *wire) { p.w.crash(0) }} {
		for qos := packet.QoS(1); qos <= 2; qos++ {
			t.Run(fmt.Sprint(name, "/", qos), func(t *testing.T) {
				w := newAdaptiveWorld(t, true)
				s := w.connect(packet.V5, "s")
				s.subscribeToBacklog("t", qos, 200, 0)
				left := 200 - len(s.ackWindows(4))
				window := s.readWindow()
				interrupt(s)
				again := w.connect(packet.V5, "s").ackWindows(6)
				if len(window) != 64 || len(again) != left {
					t.Fatalf("got %d in flight and then %d messages, want 64 and %d", len(window), len(again), left)
				}
				for i, m := range window {
					if x := again[i]; !x.Dup || x.PacketID != m.PacketID || string(x.Payload) != string(m.Payload) {
						t.Fatalf("got %s, want a duplicate of %s", short(x), short(m))
					}
				}
				if x := again[len(window)+4]; x.Dup {
					t.Errorf("got %s, which was never sent before", short(x))
				}
			})
		}
	}
}

// [MQTT-4.8.2-5]
func TestAdaptiveWindowKeepsQoS2FromOtherMembers(t *testing.T) {
	for commits := range 3 {
		w := newAdaptiveWorld(t, true)
		s := w.connect(packet.V5, "s")
		s.subscribeToBacklog("$share/g/t", 2, 200, 0)
		s.ackWindows(4)
		w.commit()
		for _, x := range s.all() {
			s.say(ack(packet.TypePubcomp, x.(*packet.Ack).PacketID))
		}
		for range commits {
			w.commit()
		}
		sent := map[string]bool{}
		for _, x := range s.all() {
			sent[string(x.(*packet.Publish).Payload)] = true
		}
		w.crash(0)
		other := w.connect(packet.V5, "other")
		other.subscribeToBacklog("$share/g/t", 2, 0, 0)
		passed := other.ackWindows(8)
		for _, m := range passed {
			if sent[string(m.Payload)] {
				t.Fatalf("%d commits: both members got %s", commits, short(m))
			}
		}
		if own := w.connect(packet.V5, "s").ackWindows(8); len(passed) == 0 || len(own)+len(passed) != 140 {
			t.Errorf("%d commits: the members got %d and %d messages, want them to share 140", commits, len(own), len(passed))
		}
	}
}
