package engine_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// mixedBacklog is a queue of QoS 1 messages in which every period-th one has QoS 2.
type mixedBacklog struct {
	name       string
	n, period  int
	priorities map[string]int // every third message has the topic "urgent"
	memory     int64          // see forcePaging
}

// queueFor queues the backlog, which expires in a minute, for the offline client "s".
func (x mixedBacklog) queueFor(t *testing.T, filter string) *world {
	w := newAdaptiveWorld(t, false, func(z *engine.Zone) { z.QueuePriorities, z.MaxQueueLen = x.priorities, 0 })
	s := w.connect(packet.V5, "s")
	s.subscribeToBacklog(filter, 2, 0, 0)
	s.hangUp()
	from := w.connect(packet.V5, "p", clean)
	for i := 1; i <= x.n; i++ {
		m := pub([]string{"urgent", "t", "t"}[i%3], fmt.Sprint(i), 1, uint16(i))
		m.HasExpiry, m.Expiry = true, 60
		if i%x.period == 0 {
			m.QoS = 2
		}
		from.say(m)
		if m.QoS == 2 {
			w.commit()
			from.say(ack(packet.TypePubrel, m.PacketID))
		}
	}
	w.commit()
	return w
}

// consumeUntil acknowledges messages until the count-th one with QoS 2 has arrived. It returns the payloads of those with QoS 2, of
// which the last is unacknowledged. The store commits only while nothing arrives, and commits counts how often.
func (p *wire) consumeUntil(count int) (got []string, commits int) {
	for commits < 1000 {
		packets := p.all()
		if len(packets) == 0 {
			p.w.commit()
			commits++
		}
		for _, x := range packets {
			if m, ok := x.(*packet.Publish); ok && m.QoS == 1 {
				p.say(ack(packet.TypePuback, m.PacketID))
			} else if ok {
				if got = append(got, string(m.Payload)); len(got) == count {
					return got, commits
				}
				p.say(ack(packet.TypePubrec, m.PacketID))
			} else if x.Type() == packet.TypePubrel {
				p.say(ack(packet.TypePubcomp, x.(*packet.Ack).PacketID))
			}
		}
	}
	p.w.t.Fatalf("got the QoS 2 messages %v, want %d", got, count)
	return nil, 0
}

// drainPayloads returns the payloads of all messages that the client is sent.
func (p *wire) drainPayloads() (payloads []string) {
	for window := p.ackWindows(1); len(window) > 0; window = p.ackWindows(1) {
		for _, m := range window {
			payloads = append(payloads, string(m.Payload))
		}
	}
	return payloads
}

// [MQTT-4.8.2-5] [MQTT-4.3.3-7]
func TestSentQoS2DeliveryStaysWithItsSession(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	failures := map[string]func(*world, int){
		"crash": (*world).crash,
		"two crashes": func(w *world, records int) {
			w.crash(records)
			w.crash(0)
		},
		"adoption": func(w *world, records int) {
			host := newWorld(w.t)
			host.id, host.replicated = "host", true
			host.crash(0)
			w.id, w.host = "lost", host.e
			w.crash(records)
			w.commit()
			w.id, w.host = "", nil // a guest has no clients, so a node continues with what the guest has stored
			w.crash(0)
		},
	}
	for _, x := range []mixedBacklog{
		{name: "one in five", n: 30, period: 5},
		{name: "one in two", n: 20, period: 2},
		{name: "priorities", n: 30, period: 7, priorities: map[string]int{"urgent": 9}},
		{name: "pages", n: 30, period: 7, memory: 1},
		{name: "beyond the deferred ends", n: 1100, period: 1100},
	} {
		for name, fail := range failures {
			t.Run(x.name+"/"+name, func(t *testing.T) {
				forcePaging(t, x.memory)
				for point := range 2 * (x.n / x.period) {
					count, records := 1+point/2, point%2*3
					w := x.queueFor(t, "$share/g/#")
					sent, _ := w.connect(packet.V5, "s").consumeUntil(count)
					fail(w, records)
					other := w.connect(packet.V5, "other")
					other.subscribeToBacklog("$share/g/#", 2, 0, 0)
					if passed := other.drainPayloads(); slices.ContainsFunc(sent, func(p string) bool { return slices.Contains(passed, p) }) {
						t.Errorf("point %d: one member got %v with QoS 2, and the other got %v", point, sent, passed)
					}

					w = x.queueFor(t, "#")
					sent, _ = w.connect(packet.V5, "s").consumeUntil(count)
					fail(w, records)
					w.pass(2 * time.Minute)
					if again := w.connect(packet.V5, "s").drainPayloads(); !slices.Contains(again, sent[count-1]) {
						t.Errorf("point %d: the unacknowledged message %s has expired", point, sent[count-1])
					}
				}
			})
		}
	}
}

func TestCrashPassesUnsentJobsOn(t *testing.T) {
	w := mixedBacklog{n: 200, period: 5}.queueFor(t, "$share/g/#")
	w.connect(packet.V5, "s").consumeUntil(1)
	w.crash(0)
	other := w.connect(packet.V5, "other")
	other.subscribeToBacklog("$share/g/#", 2, 0, 0)
	if passed := len(other.drainPayloads()); passed != 200-4 {
		t.Errorf("the other member got %d of 200 jobs, want all but a window of 4", passed)
	}
}

// The CONNACK needs one commit, and each window of PUBRELs another.
func TestDrainingMixedBacklogNeedsNoFurtherCommits(t *testing.T) {
	for _, period := range []int{1, 2, 50} {
		w := mixedBacklog{n: 40 * period, period: period}.queueFor(t, "#")
		if _, commits := w.connect(packet.V5, "s").consumeUntil(40); commits > 1+40/4 {
			t.Errorf("one message in %d has QoS 2: got %d commits, want %d", period, commits, 1+40/4)
		}
	}
}

func TestEvictionsDoNotStarveQoS2Subscriber(t *testing.T) {
	w := newAdaptiveWorld(t, false, func(z *engine.Zone) { z.MaxQueueLen = 100 })
	s := w.connect(packet.V5, "s")
	s.subscribeToBacklog("t", 2, 0, 0)
	from := w.connect(packet.V311, "p", clean)
	got := 0
	for i := range 1200 {
		from.say(pub("t", "", 2, uint16(i+1)))
		if i%20 == 19 {
			testkit.Must(t, w.m.Commit(w.m.Staged()-1))
			w.e.Advance(w.now())
			for _, x := range s.all() {
				if m, ok := x.(*packet.Publish); ok {
					s.say(ack(packet.TypePubrec, m.PacketID))
					got += min(i/600, 1)
				} else if x.Type() == packet.TypePubrel {
					s.say(ack(packet.TypePubcomp, x.(*packet.Ack).PacketID))
				}
			}
		}
	}
	if got < 8 {
		t.Errorf("got %d messages during 30 commits, want at least two windows", got)
	}
}
