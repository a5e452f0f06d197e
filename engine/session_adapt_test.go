package engine_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/internal/inflight"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// newAdaptiveWorld returns a world whose windows start at 4 messages.
func newAdaptiveWorld(t *testing.T, adapt bool, change ...func(*engine.Zone)) *world {
	w, z := newWorld(t), engine.DefaultZone()
	z.MaxInflight, z.AdaptInflight = 4, adapt
	for _, f := range change {
		f(&z)
	}
	w.zones = map[string]engine.Zone{engine.DefaultZoneName: z}
	testkit.Must(t, w.e.SetZone(engine.DefaultZoneName, z))
	return w
}

// allowGrowth states a Receive Maximum, so that the window grows at once.
func allowGrowth(c *packet.Connect) { c.ReceiveMaximum = 2000 }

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
	testkit.SkipRaceInMergeCheck(t)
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
		{"no Receive Maximum", "t", true, func(c *packet.Connect) { c.ReceiveMaximum = 65535 }, 0, 4},
		{"large messages", "t", true, clean, 256 << 10, 32},
	} {
		for qos := packet.QoS(1); qos <= 2; qos++ {
			t.Run(fmt.Sprint(c.name, "/", qos), func(t *testing.T) {
				w := newAdaptiveWorld(t, c.adapt)
				s := w.connect(packet.V5, "s", allowGrowth, c.connect)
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
				s := w.connect(packet.V5, "s", allowGrowth)
				s.subscribeToBacklog("t", qos, 200, 0)
				left := 200 - len(s.ackWindows(4))
				window := s.readWindow()
				interrupt(s)
				again := w.connect(packet.V5, "s", allowGrowth).ackWindows(12)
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
		s := w.connect(packet.V5, "s", allowGrowth)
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
		other := w.connect(packet.V5, "other", allowGrowth)
		other.subscribeToBacklog("$share/g/t", 2, 0, 0)
		passed := other.ackWindows(8)
		for _, m := range passed {
			if sent[string(m.Payload)] {
				t.Fatalf("%d commits: both members got %s", commits, short(m))
			}
		}
		if own := w.connect(packet.V5, "s", allowGrowth).ackWindows(8); len(passed) == 0 || len(own)+len(passed) != 140 {
			t.Errorf("%d commits: the members got %d and %d messages, want them to share 140", commits, len(own), len(passed))
		}
	}
}

// publishMany publishes n messages with QoS 1 to the topic "t".
func (w *world) publishMany(n int) {
	for range n {
		if _, err := w.e.Publish(&engine.Message{Topic: "t", QoS: 1}); err != nil {
			w.t.Fatal(err)
		}
	}
}

// largestWindow acknowledges windows, and returns the largest. With refill, it keeps the backlog constant.
func (p *wire) largestWindow(rounds int, refill bool) (largest int) {
	for range rounds {
		n := len(p.ackWindows(1))
		largest = max(largest, n)
		if refill {
			p.w.publishMany(n)
		}
	}
	return largest
}

// roundsToGrow covers the three seconds in which a stall is detected, and the growth to 1,024.
const roundsToGrow = 315

func TestWindowGrowsOnlyIfNeeded(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	defaults := func(*engine.Zone) {}
	for _, c := range []struct {
		name           string
		zone           func(*engine.Zone)
		shared, refill bool
		want           int
	}{
		{"draining", defaults, false, false, 4},
		{"stalled", defaults, false, true, 1024},
		{"draining in another member's queue", defaults, true, false, 4},
		{"stalled in another member's queue", defaults, true, true, 1024},
		{"near the limit", func(z *engine.Zone) { z.MaxQueueLen = 5000 }, false, false, 1024},
		{"near the size limit", func(z *engine.Zone) { z.MaxQueueBytes = 5000 }, false, false, 1024},
		{"priorities", func(z *engine.Zone) { z.QueuePriorities = map[string]int{"urgent": 1} }, false, true, 4},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newAdaptiveWorld(t, true, c.zone)
			s := w.connect(packet.V311, "s", clean)
			if c.shared {
				w.connect(packet.V311, "holder", clean).subscribeToBacklog("$share/g/t", 1, 3000, 0)
				s.say(sub("$share/g/t", 1))
			} else {
				s.say(sub("t", 1))
				w.publishMany(3000)
			}
			if got := s.largestWindow(roundsToGrow, c.refill); got != c.want {
				t.Errorf("got a window of %d, want %d", got, c.want)
			}
			s.ackWindows(750)
			w.pass(3 * time.Second)
			w.publishMany(900)
			if got := s.largestWindow(10, false); got != 4 {
				t.Errorf("got a window of %d for a later short backlog, want 4", got)
			}
		})
	}
}

func TestWindowOutgrowsItsCeilingBeforeTheQueueOverflows(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	w := newAdaptiveWorld(t, true, func(z *engine.Zone) { z.MaxQueueLen = 20_000 })
	s := w.connect(packet.V311, "s", clean)
	s.say(sub("t", 1))
	w.publishMany(10_100)
	for range 40 {
		s.ackWindows(1)
		w.publishMany(1100)
	}
	if info, _ := w.e.Session("s"); info.QueueDropped > 0 || info.QueueLen > 0 {
		t.Errorf("got %d dropped and %d queued messages, want none", info.QueueDropped, info.QueueLen)
	}
}

func TestRetainedMessagesCauseNoGrowth(t *testing.T) {
	w := newAdaptiveWorld(t, true)
	for i := range 500 {
		_, err := w.e.Publish(&engine.Message{Topic: fmt.Sprint("r/", i), Payload: []byte("x"), QoS: 1, Retain: true})
		testkit.Must(t, err)
	}
	s := w.connect(packet.V5, "s", clean, allowGrowth)
	s.say(sub("r/#", 1))
	if got := s.largestWindow(125, false); got != 4 {
		t.Errorf("got a window of %d, want 4", got)
	}
}

func TestOnlyBrokenConnectionHalvesTheCeiling(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	disconnect := func(code packet.ReasonCode) func(*wire) {
		return func(p *wire) { p.say(&packet.Disconnect{Code: code}) }
	}
	for name, session := range map[string]func(*packet.Connect){"clean": clean, "persistent": func(*packet.Connect) {}} {
		for _, c := range []struct {
			name           string
			receiveMaximum uint16
			leave          func(*wire)
			want           []int
		}{
			{"close", 65535, (*wire).hangUp, []int{1024, 512, 256}},
			{"takeover", 65535, func(*wire) {}, []int{1024, 512, 256}},
			{"DISCONNECT with an error", 65535, disconnect(packet.ReceiveMaximumExceeded), []int{1024, 512, 256}},
			{"DISCONNECT", 65535, disconnect(packet.NormalDisconnection), []int{1024, 1024}},
			{"kick", 65535, func(p *wire) { testkit.Must(t, p.w.e.Kick("s")) }, []int{1024, 1024}},
			{"close with a Receive Maximum", 64, (*wire).hangUp, []int{64, 64}},
			{"DISCONNECT with a Receive Maximum", 64, disconnect(packet.NormalDisconnection), []int{64, 64}},
		} {
			t.Run(name+"/"+c.name, func(t *testing.T) {
				w := newAdaptiveWorld(t, true)
				var s *wire
				for _, want := range c.want {
					if s != nil {
						c.leave(s)
					}
					s = w.connect(packet.V5, "s", session, func(p *packet.Connect) { p.ReceiveMaximum = c.receiveMaximum })
					s.subscribeToBacklog("t", 1, 2500, 0)
					for range 4 { // the backlog stalls
						w.pass(time.Second)
						s.largestWindow(1, true)
					}
					if got := s.largestWindow(14, true); got != want {
						t.Fatalf("got a window of %d, want %d", got, want)
					}
				}
				w.pass(inflight.BackoffTime)
				if got := s.largestWindow(14, true); got != c.want[0] {
					t.Errorf("got a window of %d after the backoff, want %d", got, c.want[0])
				}
			})
		}
	}
}

func TestReceiveMaximumAppliesWithPriorities(t *testing.T) {
	w := newAdaptiveWorld(t, true, func(z *engine.Zone) { z.QueuePriorities = map[string]int{"t": 1} })
	s := w.connect(packet.V5, "s", func(c *packet.Connect) { c.ReceiveMaximum = 64 })
	s.subscribeToBacklog("t", 1, 500, 0)
	if got := s.largestWindow(8, false); got != 64 {
		t.Errorf("got a window of %d, want 64", got)
	}
}

// The initial window takes 400 messages per second, so it drains the burst in 20 seconds.
func TestWindowGrowsBeforeMessagesExpire(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	const messages = 8000
	for expiry, wantGrowth := range map[uint32]bool{2: true, 10: true, 30: false} {
		w := newAdaptiveWorld(t, true)
		s := w.connect(packet.V5, "s", clean)
		s.say(sub("t", 1))
		for range messages {
			_, err := w.e.Publish(&engine.Message{Topic: "t", QoS: 1, HasExpiry: true, Expiry: expiry})
			testkit.Must(t, err)
		}
		got, largest := 0, 0
		for n := -1; n != 0; {
			n = len(s.ackWindows(1))
			got += n
			largest = max(largest, n)
		}
		if got != messages || (largest > 4) != wantGrowth {
			t.Errorf("expiry %d s: got %d of %d messages in windows of up to %d, want growth: %v", expiry, got, messages, largest, wantGrowth)
		}
	}
}

// A replay keeps its queue short, so only its distance from the end of the stream shows whether it will finish within a minute.
func TestWindowOfReplay(t *testing.T) {
	for messages, wantGrowth := range map[int]bool{1100: false, 1500: true} {
		testkit.Bubble(t, func(t *testing.T) {
			c, z := newStreamScene(t, 1), engine.DefaultZone()
			c.sendNumbers(0, 1, messages)
			z.MaxInflight = 1 // 20 messages per second
			z.AdaptInflight = true
			testkit.Must(t, c.nodes[0].e.SetZone(engine.DefaultZoneName, z))
			r := c.replay("r", 0, "$replay/all/from/#", 1)
			for range 100 {
				c.step()
			}
			if grown := len(r.got) > 110; grown != wantGrowth {
				t.Errorf("got %d of %d messages in 100 round trips, want growth: %v", len(r.got), messages, wantGrowth)
			}
		})
	}
}

// The client handles 4,000 messages per second whatever its window, so a large one would only delay its PINGRESP.
func TestCleanSessionGetsNoWindowThatItDoesNotNeed(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	for _, c := range []struct {
		name      string
		change    []func(*packet.Connect)
		roundTrip time.Duration
		min, max  int
	}{
		{"clean", []func(*packet.Connect){clean}, 0, 4, 40},
		{"clean and distant", []func(*packet.Connect){clean}, 100 * time.Millisecond, 150, 400},
		{"clean with a Receive Maximum", []func(*packet.Connect){clean, allowGrowth}, 0, 400, 400},
		{"persistent", nil, 0, 400, 400},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newAdaptiveWorld(t, true, func(z *engine.Zone) { z.MaxQueueLen = 5000 })
			s := w.connect(packet.V5, "s", c.change...)
			w.commit()
			s.say(sub("t", 1))
			w.publishMany(4000)
			largest := 0
			for range 25 {
				window := s.readWindow()
				w.pass(c.roundTrip + time.Duration(len(window))*250*time.Microsecond)
				for _, m := range window {
					s.say(ack(packet.TypePuback, m.PacketID))
				}
				largest = max(largest, len(window))
			}
			if largest < c.min || largest > c.max {
				t.Errorf("got a window of %d, want %d to %d", largest, c.min, c.max)
			}
		})
	}
}
