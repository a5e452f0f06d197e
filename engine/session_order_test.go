package engine

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// retainOld retains the payload "old" on n topics below r/.
func (w *world) retainOld(n int, qos packet.QoS) {
	for i := range n {
		if err := w.e.Retain(&Message{Topic: fmt.Sprintf("r/%03d", i), Payload: []byte("old"), QoS: qos}); err != nil {
			w.t.Fatal(err)
		}
	}
}

func TestRetainedMessagePrecedesNewerOne(t *testing.T) {
	for _, topic := range []string{"r/100", "r/299"} { // in the current chunk, and in a later one
		for qos := range packet.QoS(3) {
			w := newWorld(t)
			w.retainOld(300, 1)
			s := w.connect(packet.V311, "s")
			s.subscribe("r/#", 2)
			w.publish(topic, "new", qos)
			w.publish(topic, "newer", qos)
			got := s.take(-1)
			if order := payloads(got, topic); !slices.Equal(order, []string{"old", "new", "newer"}) || len(got) != 302 {
				t.Errorf("%s, QoS %d: got %v among %d messages, want old, new, newer among 302", topic, qos, order, len(got))
			}
		}
	}
}

func TestLiveTrafficDoesNotStarveRetainedMessages(t *testing.T) {
	w := newWorld(t)
	w.retainOld(500, 1)
	s := w.connect(packet.V311, "s")
	s.subscribe("live", 1)
	w.publishCount("live", 200, 1)
	got := s.take(32)
	s.say(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "r/#", QoS: 1}}})
	for range 2000 { // the backlog grows
		w.publishCount("live", 2, 1)
		got = append(got, s.take(1)...)
		w.e.Advance(w.Now())
	}
	if n := len(got) - len(payloads(got, "live")); n != 500 {
		t.Errorf("got %d retained messages, want 500", n)
	}
}

func TestQoS0DoesNotOvertakeWill(t *testing.T) {
	for name, backlog := range map[string]int{"in the queue": 200, "in the window, before a reconnect": 1} {
		w := newWorld(t)
		s := w.connect(packet.V5, "s", persistent)
		s.subscribe("#", 1)
		w.publishCount("other", backlog, 1)
		w.connect(packet.V311, "device", func(c *packet.Connect) {
			c.Will = &packet.Will{Topic: "state", Payload: []byte("offline"), QoS: 1}
		}).hangUp()
		s = w.connect(packet.V5, "s", persistent, func(c *packet.Connect) { c.ReceiveMaximum = 1 })
		w.connect(packet.V311, "device").say(pub("state", "online", 0, 0))
		if got := payloads(s.take(-1), "state"); !slices.Equal(got, []string{"offline", "online"}) {
			t.Errorf("the will is %s: got %v, want offline and then online", name, got)
		}
	}
}

// deliveryModel drives a subscriber and the members of a share group, which read slowly and reconnect, while messages of
// all kinds are published. Each payload is a number that grows with each publication.
type deliveryModel struct {
	rt       *rapid.T
	w        *world
	strategy SharedStrategy
	last     int
	retained map[string]int

	subscriber *client
	subscribed bool
	newest     map[string]int // by topic, the highest number that the subscriber has received
	owed       map[int]bool   // what the subscriber has yet to receive
	members    [3]*client     // nil while disconnected
	work       map[int]bool   // what the group has yet to receive
}

var modelTopics = []string{"t/1", "t/2", "t/3", "t/4"}

func (m *deliveryModel) connect(id string) *client {
	window := uint16(rapid.IntRange(1, 3).Draw(m.rt, "window"))
	return m.w.connect(packet.V5, id, persistent, func(c *packet.Connect) { c.ReceiveMaximum = window })
}

func (m *deliveryModel) publish(rt *rapid.T) {
	for range rapid.IntRange(1, 8).Draw(rt, "count") {
		m.last++
		x := packet.Will{
			Topic: rapid.SampledFrom(modelTopics).Draw(rt, "topic"), Payload: fmt.Append(nil, m.last),
			QoS: packet.QoS(rapid.IntRange(0, 2).Draw(rt, "qos")), Retain: rapid.Bool().Draw(rt, "retain"),
		}
		if rapid.IntRange(0, 4).Draw(rt, "will") == 0 {
			m.w.connect(packet.V5, "device", func(c *packet.Connect) { c.Will = &x }).hangUp()
		} else if _, err := m.w.e.Publish(&Message{Topic: x.Topic, Payload: x.Payload, QoS: x.QoS, Retain: x.Retain}); err != nil {
			rt.Fatal(err)
		}
		if x.Retain {
			m.retained[x.Topic] = m.last
		}
		if m.subscribed {
			m.owed[m.last] = true
		}
		m.work[m.last] = true
	}
}

// subscribe makes the subscriber's one subscription, while its connection takes no bytes.
func (m *deliveryModel) subscribe(*rapid.T) {
	if m.subscribed {
		return
	}
	m.subscribed = true
	m.subscriber.end.Limit(0)
	m.subscriber.say(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "t/+", QoS: 2}}})
}

// read lets the subscriber take up to n messages. On a topic, none may be older than one that came before it.
func (m *deliveryModel) read(n int) {
	m.subscriber.writable(-1)
	for _, p := range m.subscriber.take(n) {
		number, _ := strconv.Atoi(string(p.Payload))
		if number < m.newest[string(p.Topic)] {
			m.rt.Fatalf("got %s after number %d", show(p), m.newest[string(p.Topic)])
		}
		m.newest[string(p.Topic)] = number
		delete(m.owed, number)
	}
	m.subscriber.end.Limit(0)
}

// takeWork lets a member take up to n messages. The group gets each message once.
func (m *deliveryModel) takeWork(i, n int) {
	if m.members[i] == nil {
		return
	}
	for _, p := range m.members[i].take(n) {
		m.noteWork(p)
	}
}

func (m *deliveryModel) noteWork(p *packet.Publish) {
	number, _ := strconv.Atoi(string(p.Payload))
	if !m.work[number] && !p.Dup {
		m.rt.Fatalf("the group got %s twice", show(p))
	}
	delete(m.work, number)
}

// toggle connects or disconnects a member. A member that disconnects has seen its pending messages, without
// acknowledging them.
func (m *deliveryModel) toggle(i int) {
	p := m.members[i]
	if p == nil {
		m.members[i] = m.connect(fmt.Sprint("member", i))
		m.members[i].say(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "$share/g/t/+", QoS: 2}}})
		return
	}
	for x := p.next(); x != nil; x = p.next() {
		if x, ok := x.(*packet.Publish); ok {
			m.noteWork(x)
		}
	}
	p.hangUp()
	m.members[i] = nil
}

// checkGroup checks the invariants of share_balance.go from outside.
func (m *deliveryModel) checkGroup(rt *rapid.T) {
	queued, idle, connected, stranded := 0, false, false, 0
	holder := map[string]int{}
	for i, p := range m.members {
		id := fmt.Sprint("member", i)
		info, _ := m.w.e.Session(id)
		queued += info.QueueLen
		if p == nil {
			stranded += info.QueueLen
		} else {
			connected, idle = true, idle || info.QueueLen == 0 && info.Inflight < info.MaxInflight
		}
		list, _, _ := m.w.e.Waiting(id, 1000, 10)
		newest := map[string]int{}
		for _, x := range list {
			number, _ := strconv.Atoi(string(x.Payload))
			if other, ok := holder[x.Topic]; m.strategy == SharedHashTopic && (ok && other != i || number < newest[x.Topic]) {
				rt.Fatalf("%s is in the queues of the members %d and %d, or out of order", x.Topic, other, i)
			}
			holder[x.Topic], newest[x.Topic] = i, number
		}
	}
	if connected && stranded > 0 {
		rt.Fatalf("%d messages wait for a disconnected member while another is connected", stranded)
	}
	if idle && queued > 0 && !m.strategy.keepsOrder() {
		rt.Fatalf("%d messages are queued while a member has room", queued)
	}
}

// With default limits, the newest message of a topic arrives last, nothing is lost, and a share group is a work queue.
func TestDeliveryModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		strategy := rapid.SampledFrom([]SharedStrategy{SharedRandom, SharedRoundRobin, SharedSticky, SharedHashTopic}).Draw(rt, "strategy")
		w := newWorld(t, settings(func(s *Settings) { s.SharedStrategy, s.MaxOutput = strategy, 64 }))
		defer w.e.Close(t.Context())
		m := &deliveryModel{
			rt: rt, w: w, strategy: strategy,
			retained: map[string]int{}, newest: map[string]int{}, owed: map[int]bool{}, work: map[int]bool{},
		}
		m.subscriber = m.connect("subscriber")
		m.toggle(0)
		member := rapid.IntRange(0, len(m.members)-1)
		rt.Repeat(map[string]func(*rapid.T){
			"publish":   m.publish,
			"subscribe": m.subscribe,
			"read":      func(rt *rapid.T) { m.read(rapid.IntRange(1, 3).Draw(rt, "n")) },
			"work":      func(rt *rapid.T) { m.takeWork(member.Draw(rt, "member"), rapid.IntRange(1, 3).Draw(rt, "n")) },
			"toggle":    func(rt *rapid.T) { m.toggle(member.Draw(rt, "member")) },
			"":          m.checkGroup,
		})
		m.read(-1)
		for topic, number := range m.retained {
			if m.subscribed && m.newest[topic] < number {
				rt.Fatalf("%s: the subscriber has number %d, but %d is retained", topic, m.newest[topic], number)
			}
		}
		if m.members == [3]*client{} {
			m.toggle(0)
		}
		for i := range m.members {
			m.takeWork(i, -1)
		}
		if len(m.owed)+len(m.work) > 0 {
			rt.Fatalf("the subscriber never got %v, and the group never got %v", m.owed, m.work)
		}
	})
}
