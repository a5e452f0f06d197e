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

// worker connects a persistent member of the group g that takes one message at a time.
func worker(w *world, id string, qos packet.QoS) *wire {
	m := w.connect(packet.V5, id, func(c *packet.Connect) { c.ReceiveMaximum = 1 })
	m.say(sub("$share/g/#", qos))
	return m
}

// workOff lets one member work while time passes, and returns the distinct messages that it got.
func (p *pair) workOff(member *wire) []string {
	var all []string
	for range 30 {
		all = append(all, p.drain(member)[0]...)
		for _, w := range p.nodes {
			w.pass(100 * time.Millisecond)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func TestGroupIsWorkQueueAcrossNodes(t *testing.T) {
	const n = 200
	for _, from := range []int{0, 1} {
		for _, state := range []string{"stuck", "disconnected", "disconnected before the other joins"} {
			t.Run(fmt.Sprintf("published on node %d, the first member is %s", from, state), func(t *testing.T) {
				p := newPair(t)
				p.up(t)
				first, late := worker(p.nodes[0], "first", 1), state == "disconnected before the other joins"
				var other *wire
				if !late {
					other = worker(p.nodes[1], "other", 1)
				}
				p.quiesce()
				publisher := p.nodes[from].connect(packet.V5, "p", clean)
				for i := range n {
					publisher.say(pub("t", fmt.Sprint(i), 1, uint16(i+1)))
				}
				p.quiesce()
				if state != "stuck" {
					first.hangUp()
				}
				if late {
					other = worker(p.nodes[1], "other", 1)
				}
				if got := len(p.workOff(other)); got != n-1 {
					t.Errorf("the other member got %d messages, want all but the one in flight", got)
				}
			})
		}
	}
}

func TestSaturatedNodesKeepTheirBacklogs(t *testing.T) {
	p := newPair(t)
	p.up(t)
	worker(p.nodes[0], "a", 1)
	worker(p.nodes[1], "b", 1)
	p.quiesce()
	publisher := p.nodes[0].connect(packet.V5, "p", clean)
	for i := range 100 {
		publisher.say(pub("t", "", 1, uint16(i+1)))
	}
	forwarded := func() int64 {
		p.workOff(publisher)
		return p.nodes[0].e.Metrics()[engine.MessagesForward] + p.nodes[1].e.Metrics()[engine.MessagesForward]
	}
	if before, after := forwarded(), forwarded(); after != before {
		t.Errorf("%d messages crossed the link although no member has room", after-before)
	}
}

func TestHashingIsTheSameOnAllNodesAndStable(t *testing.T) {
	p := newPair(t)
	useStrategy(engine.SharedHashTopic, p.nodes[:]...)
	p.up(t)
	members := []*wire{worker(p.nodes[0], "a", 1), worker(p.nodes[0], "b", 1), worker(p.nodes[1], "c", 1), worker(p.nodes[1], "d", 1)}
	owners := func(from int) (byTopic [100]int) {
		p.quiesce()
		publisher := p.nodes[from].connect(packet.V5, "p", clean)
		for i := range byTopic {
			publisher.say(pub(fmt.Sprint("t/", i), fmt.Sprint(i), 1, uint16(i+1)))
		}
		for member, got := range p.drain(members...) {
			for _, payload := range got {
				var i int
				fmt.Sscan(payload, &i)
				byTopic[i] = member + 1
			}
		}
		return byTopic
	}
	before := owners(0)
	if other := owners(1); other != before {
		t.Fatalf("the nodes disagree:\n%v\n%v", before, other)
	}
	members[3].hangUp()
	for i, after := range owners(0) {
		if after == 0 || (after != before[i]) != (before[i] == 4) {
			t.Errorf("topic %d went from member %d to member %d", i, before[i], after)
		}
	}
}

// A crash between the two records of a pass must neither lose a QoS 2 message nor give it to both members.
func TestPassCrashPoints(t *testing.T) {
	for records := range 12 {
		w := newWorld(t)
		worker(w, "gone", 2).hangUp()
		publisher := w.connect(packet.V5, "p", clean)
		for i := range 3 {
			publisher.say(pub("t", fmt.Sprint(i), 2, uint16(i+1)))
		}
		w.commit()
		worker(w, "new", 2)
		w.crash(records)
		held := 0
		for _, id := range []string{"gone", "new"} {
			s, _ := w.e.Session(id)
			held += s.QueueLen + s.Inflight
		}
		if held != 3 {
			t.Errorf("after %d records, the members have %d messages, want 3", records, held)
		}
	}
}

func TestQoS0DoesNotOvertakeMovingQueue(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newMoveScene(t, 3)
		c.mute[[2]int{thirdNode, oldHome}] = true
		c.publishers[0].publish() // still on its way to the stub when the client has moved
		c.run()
		c.moveTo(newHome)
		c.publishers[0].f.say(pub("from/p", "p:newest", 0, 0))
		c.read()
		clear(c.mute)
		c.read()
		if got := c.client.from("p"); len(got) != c.publishers[0].next+1 || got[len(got)-1] != "p:newest" {
			t.Errorf("got %q, want the QoS 0 message last", got)
		}
	})
}

func TestGroupFillsQueuesOnAllNodesBeforeItDrops(t *testing.T) {
	p := newPair(t)
	for _, w := range p.nodes {
		testkit.Must(t, w.e.SetZone(engine.DefaultZoneName, engine.DefaultZone()))
	}
	p.up(t)
	worker(p.nodes[0], "a", 1).hangUp()
	worker(p.nodes[1], "b", 1).hangUp()
	p.quiesce()
	publisher := p.nodes[0].connect(packet.V5, "p", clean)
	for i := range 2003 {
		publisher.say(pub("t", "", 1, uint16(i+1)))
	}
	p.workOff(publisher)
	a, _ := p.nodes[0].e.Session("a")
	b, _ := p.nodes[1].e.Session("b")
	if a.QueueLen != 1000 || b.QueueLen != 1000 || a.QueueDropped+b.QueueDropped != 3 {
		t.Errorf("got %+v and %+v, want two full queues and 3 dropped messages", a, b)
	}
}

func TestOrderSurvivesStopOfAllMembers(t *testing.T) {
	for _, strategy := range []engine.SharedStrategy{engine.SharedHashTopic, engine.SharedSticky} {
		for last := range 4 {
			p := newPair(t)
			useStrategy(strategy, p.nodes[:]...)
			p.up(t)
			var members []*wire
			for i := range 4 {
				members = append(members, worker(p.nodes[i%2], fmt.Sprint("m", i), 1))
			}
			publisher, n := p.nodes[0].connect(packet.V5, "p", clean), 0
			publish := func() {
				p.quiesce()
				for range 20 {
					n++
					publisher.say(pub("t", fmt.Sprintf("%02d", n), 1, uint16(n)))
				}
			}
			publish()
			for i := range members {
				p.quiesce()
				members[(last+1+i)%4].hangUp()
			}
			publish()
			p.quiesce()
			if got := p.drain(worker(p.nodes[1], "new", 1))[0]; len(got) < 36 || !slices.IsSorted(got) {
				t.Errorf("%s, member %d stops last: got %v, want all but those in flight, in order", strategy, last, got)
			}
		}
	}
}

func TestCrashStrandsNoQueuedMessages(t *testing.T) {
	w := newWorld(t)
	worker(w, "old", 1)
	publisher := w.connect(packet.V5, "p", clean)
	for i := range 50 {
		publisher.say(pub("t", "", 1, uint16(i+1)))
	}
	w.commit()
	w.crash(0)
	worker(w, "new", 1)
	if s, _ := w.e.Session("new"); s.QueueLen+s.Inflight < 49 {
		t.Errorf("the new member has %d of 50 messages", s.QueueLen+s.Inflight)
	}
}

func TestExpiryOfLastMemberIsCountedAndLogged(t *testing.T) {
	w := newWorld(t)
	w.connect(packet.V5, "m", func(c *packet.Connect) { c.SessionExpiry = 1 }).say(sub("$share/g/t", 1), &packet.Disconnect{})
	w.connect(packet.V5, "p", clean).say(pub("t", "", 1, 1), pub("t", "", 1, 2))
	w.pass(2 * time.Second)
	w.expectWarning("session expired", true)
	if n := w.e.Metrics()[engine.MessagesDropped]; n != 2 {
		t.Errorf("%d messages were counted as dropped, want 2", n)
	}
}

// spread publishes n messages through a client of a node and gives how many of them each member got.
func (p *pair) spread(t *testing.T, pu *wire, n int, members ...*wire) []int {
	t.Helper()
	got := make([]int, len(members))
	sum := 0
	for i := range n {
		pu.say(pub("d", fmt.Sprint(i), 0, 0))
		if i%50 < 49 && i < n-1 {
			continue
		}
		p.quiesce()
		for k, m := range members {
			for _, x := range m.all() {
				if _, ok := x.(*packet.Publish); ok {
					got[k]++
					sum++
				}
			}
		}
	}
	if sum != n {
		t.Fatalf("%d messages came, want %d", sum, n)
	}
	return got
}

// useStrategy sets how the nodes choose the member of a share group.
func useStrategy(strategy engine.SharedStrategy, nodes ...*world) {
	for _, w := range nodes {
		s := w.e.Settings()
		s.SharedStrategy = strategy
		if err := w.e.Configure(s); err != nil {
			w.t.Fatal(err)
		}
	}
}

// roughly fails if got is not within a fifth of want, some eight times what chance moves it by.
func roughly(t *testing.T, what string, got, want int) {
	t.Helper()
	if got < want*4/5 || got > want*6/5 {
		t.Errorf("%s got %d messages, want about %d", what, got, want)
	}
}

// member makes members of a share group.
func member(w *world, ids ...string) (all []*wire) {
	for _, id := range ids {
		m := w.connect(packet.V5, id, clean)
		m.say(sub("$share/g/d", 0))
		all = append(all, m)
	}
	return all
}

// Every member of a share group gets the same part, wherever it is, and whoever comes, goes or restarts.
func TestShareWeights(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	for _, strategy := range []engine.SharedStrategy{engine.SharedRandom, engine.SharedRoundRobin} {
		t.Run(string(strategy), func(t *testing.T) {
			p := newPair(t)
			set := func() { useStrategy(strategy, p.nodes[:]...) }
			set()
			p.up(t)
			a, b := p.nodes[0], p.nodes[1]
			here, there := member(a, "h0"), member(b, "t0", "t1", "t2")
			p.quiesce()
			pu := a.connect(packet.V5, "p", clean)
			const n = 4000
			even := func(what string, pu *wire, members ...*wire) {
				t.Helper()
				for i, got := range p.spread(t, pu, n, members...) {
					roughly(t, fmt.Sprintf("%s: member %d of %d", what, i, len(members)), got, n/len(members))
				}
			}
			even("one here, three there", pu, append(here, there...)...)
			even("published there", b.connect(packet.V5, "q", clean), append(here, there...)...)
			there[0].hangUp()
			there[1].say(&packet.Unsubscribe{PacketID: 1, Filters: []string{"$share/g/d"}})
			p.quiesce()
			even("one here, one there", pu, here[0], there[2])
			there = append(there[2:], member(b, "t3", "t4", "t5", "t6")...)
			here = append(here, member(a, "h1")...)
			p.quiesce()
			even("two here, five there", pu, append(here, there...)...)

			// A node that is away is passed over, and its part goes to all that are left.
			p.cut()
			even("the others are away", pu, here...)
			p.connect()
			p.up(t)
			even("they are back", pu, append(here, there...)...)

			// What the other node has said is gone with the process.
			p.crash(0, 0)
			set()
			p.connect()
			p.up(t)
			here = member(a, "h0", "h1")
			p.quiesce()
			pu = a.connect(packet.V5, "p", clean)
			even("a restart here", pu, append(here, there...)...)
			p.crash(1, 0)
			set()
			p.connect()
			p.up(t)
			even("nobody there", pu, here...)
			there = member(b, "t0", "t1", "t2", "t3")
			p.quiesce()
			even("others there", pu, append(here, there...)...)
		})
	}
}

// A sticky group stays with one member, and a group that hashes with one for each publisher, whatever the weights.
func TestShareWeightsKeepMembers(t *testing.T) {
	for _, strategy := range []engine.SharedStrategy{engine.SharedSticky, engine.SharedHash} {
		t.Run(string(strategy), func(t *testing.T) {
			p := newPair(t)
			useStrategy(strategy, p.nodes[:]...)
			p.up(t)
			all := append(member(p.nodes[0], "h0", "h1"), member(p.nodes[1], "t0", "t1", "t2")...)
			p.quiesce()
			far := 0
			for i := range 40 {
				pu := p.nodes[0].connect(packet.V5, fmt.Sprint("p", i), clean)
				busy := 0
				for k, got := range p.spread(t, pu, 10, all...) {
					if got == 0 {
						continue
					}
					busy++
					if k >= 2 {
						far++
					}
				}
				if busy != 1 {
					t.Fatalf("publisher %d: %d members got messages, want one", i, busy)
				}
			}
			if strategy == engine.SharedHash && (far < 10 || far > 38) {
				t.Errorf("%d of 40 publishers went to the node with three of five members, want about 24", far)
			}
		})
	}
}

// The route of a group with one member is told as by nodes that know no weights, and one of those is counted as one:
// what it does not say is not missing.
func TestShareWeightsAreOptional(t *testing.T) {
	p := newPair(t)
	p.up(t)
	a, b := p.nodes[0], p.nodes[1]
	told := func() (all []uint32) {
		t.Helper()
		b.commit()
		for out := p.ends[1].out; len(out) > 0; {
			h, size, err := packet.ParseHeader(packet.V5, out)
			if err != nil {
				t.Fatal(err)
			}
			if h.Type == packet.TypeSubscribe {
				var s packet.Subscribe
				if err := s.Decode(packet.V5, h.Flags, out[size:size+h.Remaining]); err != nil {
					t.Fatal(err)
				}
				all = append(all, s.SubscriptionID)
			}
			out = out[size+h.Remaining:]
		}
		p.quiesce()
		return all
	}
	there := member(b, "t0")
	if got := told(); !slices.Equal(got, []uint32{0}) {
		t.Errorf("one member was told as %d, want a subscription without an identifier", got)
	}
	there = append(there, member(b, "t1")...)
	there = append(there, member(b, "t2")...)
	if got := told(); !slices.Equal(got, []uint32{2, 3}) {
		t.Errorf("the second and third member were told as %d, want 2 and 3", got)
	}
	all := append(there, member(a, "h0")...)
	p.quiesce()
	pu := a.connect(packet.V5, "p", clean)
	got := p.spread(t, pu, 4000, all...)
	roughly(t, "with weights: the one here", got[3], 1000)

	// The same routes as an older node tells them again.
	s := packet.Subscribe{PacketID: 77, Filters: []packet.Subscription{{Filter: "$share/g/d", QoS: 2, RetainAsPublished: true, RetainHandling: packet.RetainSendNever}}}
	u := packet.Unsubscribe{PacketID: 76, Filters: []string{"$share/g/d"}}
	f := p.ends[0]
	if next := f.c.Feed(f.w.b, s.Append(u.Append(nil, packet.V5), packet.V5)); next != engine.ReadOn {
		t.Fatalf("the link ends: %v", next)
	}
	f.w.b.Flush()
	a.commit()
	f.out = nil // the answers, which the other has not asked for
	got = p.spread(t, pu, 4000, all...)
	roughly(t, "without: the one here", got[3], 2000)
}

func TestOfflineMemberOnAnotherNodeGetsNothing(t *testing.T) {
	for _, strategy := range []engine.SharedStrategy{engine.SharedRandom, engine.SharedRoundRobin, engine.SharedHash, engine.SharedSticky} {
		t.Run(string(strategy), func(t *testing.T) {
			p := newPair(t)
			useStrategy(strategy, p.nodes[:]...)
			p.up(t)
			a, b := p.nodes[0], p.nodes[1]
			there := b.connect(packet.V5, "there")
			there.say(sub("$share/g/d", 1))
			p.quiesce()
			publisher := a.connect(packet.V5, "p", clean)
			p.spread(t, publisher, 1, there) // a sticky group now prefers it
			here := member(a, "here")[0]
			p.quiesce()
			there.hangUp() // the first messages cross before the other node knows
			p.spread(t, publisher, 40, here)
			forwarded := a.e.Metrics()[engine.MessagesForward]
			p.spread(t, publisher, 40, here)
			if n := a.e.Metrics()[engine.MessagesForward] - forwarded; n != 0 {
				t.Errorf("%d messages went to the node without a connected member", n)
			}

			p.cut() // the member returns while the other node cannot be told
			there = b.connect(packet.V5, "there")
			p.connect()
			p.up(t)
			here.hangUp()
			offline := a.connect(packet.V5, "offline")
			offline.say(sub("$share/g/d", 1))
			p.quiesce()
			offline.hangUp()
			p.spread(t, publisher, 40, there)
		})
	}
}
