package operations

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// This file has the clients of TestBridgeModel, and judges what they have received.

// maxTransit is how long a message can wait in a TCP connection that the bridge still uses. Its expiry interval does not run there.
const maxTransit = 32 * time.Second

// A bridgeMessage is an acknowledged message. Its payload is its number.
type bridgeMessage struct {
	topic   string
	qos     packet.QoS
	retain  bool
	expiry  uint32
	isLocal bool // the bridge does not forward it

	number   int
	from     *bridgeSide
	node     *clustertest.Node
	at       time.Time
	arrivals int

	mayBeLost, mayRepeat, isInBackup bool
}

func (m *bridgeMessage) String() string {
	return fmt.Sprintf("message %d (%s, QoS %d, from %s at %s)", m.number, m.topic, m.qos, m.node.Name, m.at.Format("04:05.000"))
}

// isMissing reports whether the message must still arrive. Retained values are judged by the state that they leave.
func (m *bridgeMessage) isMissing() bool {
	return m.arrivals == 0 && !m.mayBeLost && !m.isLocal && m.expiry == 0 && !m.retain
}

// A bridgeLedger records the messages of both sides.
type bridgeLedger struct {
	t              *testing.T
	isUnsubscribed bool // the hub has lost the bridge's session, and may not have a new subscription yet

	mu       sync.Mutex
	messages []*bridgeMessage
	judged   int            // the number of messages that had their fate at the last call of judge
	latest   map[string]int // by topic and node, the highest number that has arrived
	history  []string
}

func newBridgeLedger(t *testing.T) *bridgeLedger {
	l := &bridgeLedger{t: t, latest: map[string]int{}}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("history:\n" + strings.Join(l.history, "\n"))
		}
	})
	return l
}

func (l *bridgeLedger) note(format string, args ...any) {
	l.history = append(l.history, time.Now().Format("04:05.000 ")+fmt.Sprintf(format, args...))
}

// excuse applies a fault's exception to the messages that may be on their way.
func (l *bridgeLedger) excuse(change func(*bridgeMessage)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages[l.judged:] {
		change(m)
	}
}

// excuseAll is like excuse for all messages so far.
func (l *bridgeLedger) excuseAll(change func(*bridgeMessage)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		change(m)
	}
}

func (l *bridgeLedger) publish(s *bridgeSide, m bridgeMessage) *bridgeMessage {
	l.publishOn(s, s.nodes[0], m)
	return l.messages[len(l.messages)-1]
}

// publishOn returns when the node has acknowledged the messages.
func (l *bridgeLedger) publishOn(s *bridgeSide, n *clustertest.Node, burst ...bridgeMessage) {
	var c *testclient.Conn
	testkit.Eventually(l.t, n.Name+" accepts a publisher", func() bool {
		c, _ = n.Open("publisher-" + n.Host) // nil after an error
		return c != nil
	})
	defer c.Close()
	for i, m := range burst {
		l.mu.Lock()
		m.number, m.from, m.node, m.at, m.mayBeLost = len(l.messages), s, n, time.Now(), l.isUnsubscribed && strings.HasPrefix(m.topic, "down/")
		l.messages = append(l.messages, &m)
		l.mu.Unlock()
		id := uint16(i + 1)
		testkit.Must(l.t, c.Send(&packet.Publish{
			Topic: []byte(m.topic), Payload: []byte(strconv.Itoa(m.number)), QoS: m.qos, Retain: m.retain, PacketID: id, HasExpiry: m.expiry > 0, Expiry: m.expiry,
		}))
		if p, err := c.Next(testkit.Timeout); err != nil || p.Type() == packet.TypeDisconnect || p.(*packet.Ack).Code.Failed() {
			l.t.Fatalf("%v is not acknowledged: %+v, %v", &m, p, err)
		}
	}
	l.note("%s has published up to %d", n.Name, len(l.messages)-1)
}

// find returns the message with a payload. mu is held.
func (l *bridgeLedger) find(payload []byte) *bridgeMessage {
	number, _ := strconv.Atoi(string(payload)) // all payloads are numbers
	return l.messages[number]
}

// watchExpiry checks the messages that enter a node, as its rules would see them.
func (l *bridgeLedger) watchExpiry(s *bridgeSide, n *clustertest.Node) {
	n.Machine.Engine.Load().AddHooks("model", engine.Hooks{Accepted: func(got *engine.Message) {
		if !strings.HasSuffix(got.Topic, "/urgent") {
			return
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if m := l.find(got.Payload); got.HasExpiry && got.Expiry == 0 || time.Since(m.at) > time.Duration(m.expiry)*time.Second+maxTransit {
			l.t.Errorf("expiry: %v has entered the %s after %v", m, s.name, time.Since(m.at))
		}
	}})
}

func (l *bridgeLedger) receive(s *bridgeSide, p *packet.Publish) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.find(p.Payload)
	if m.retain || m.isLocal { // a subscription repeats the value
		return
	}
	if m.arrivals++; m.arrivals > 1 && m.qos == 2 && !m.mayRepeat {
		l.t.Errorf("duplicate: %v has reached the %s twice", m, s.name)
	}
	if key := m.topic + m.node.Name; m.number >= l.latest[key] {
		l.latest[key] = m.number
	} else if m.arrivals == 1 && !(m.isInBackup && m.mayRepeat) {
		l.t.Errorf("order: %v has been overtaken by message %d", m, l.latest[key])
	}
}

func (l *bridgeLedger) isMissingAny() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.messages[l.judged:], (*bridgeMessage).isMissing)
}

// judge ends the test if a message is lost, or a retained value is wrong. The bridge must be idle.
func (l *bridgeLedger) judge(site, hub *bridgeSide) {
	l.mu.Lock()
	defer l.mu.Unlock()
	values := map[string]*bridgeMessage{}
	for i, m := range l.messages {
		if i >= l.judged && m.isMissing() {
			l.t.Errorf("loss: %v has not arrived", m)
		}
		if m.retain {
			values[m.topic] = m
		}
	}
	for name, m := range values {
		s := site
		if strings.HasPrefix(name, site.prefix) {
			s = hub
		}
		got := s.nodes[0].Machine.Engine.Load().RetainedOf(name)
		switch {
		case got != nil && l.find(got.Payload) == m, got != nil && m.isLocal && m.mayBeLost:
		case s == hub && (m.mayBeLost || got != nil && l.find(got.Payload).isInBackup && l.find(got.Payload).mayRepeat):
		default:
			l.t.Errorf("retained: the %s has %+v instead of %v", s.name, got, m)
		}
	}
	l.judged, l.isUnsubscribed = len(l.messages), false
	if l.t.Failed() {
		l.t.FailNow()
	}
}

// A bridgeSide is the site or the hub, with a subscriber that has a persistent session and keeps reconnecting.
type bridgeSide struct {
	name, prefix string // prefix begins the topics that it publishes
	nodes        []*clustertest.Node
	ledger       *bridgeLedger
	disconnect   func() // ends the subscriber
}

func (l *bridgeLedger) newSide(name, prefix string, nodes []*clustertest.Node) *bridgeSide {
	var all []*testkit.Node
	for _, n := range nodes {
		all = append(all, n.Node)
		delete(n.Settings, "cluster.static.seeds")
	}
	if len(nodes) > 1 {
		testkit.Seed(all, all)
	} else {
		nodes[0].Set("cluster.discovery=manual")
	}
	s := &bridgeSide{name: name, prefix: prefix, nodes: nodes, ledger: l, disconnect: func() {}}
	l.t.Cleanup(func() { s.disconnect() })
	return s
}

func (s *bridgeSide) has(ip netip.Addr) bool {
	return slices.ContainsFunc(s.nodes, func(n *clustertest.Node) bool { return n.Machine.IP == ip })
}

func (s *bridgeSide) getConnectors(all *lacewing.Connectors) error {
	response, err := s.nodes[0].API().Lacewing.ListConnectors(s.ledger.t.Context())
	if err != nil {
		return err
	}
	defer response.Body.Close()
	return json.NewDecoder(response.Body).Decode(all)
}

// subscribe starts a subscriber that remembers no packet identifiers, and waits for its SUBACK.
func (s *bridgeSide) subscribe(filter string) {
	ctx, cancel := context.WithCancel(context.Background())
	subscribed := make(chan struct{})
	var running sync.WaitGroup
	s.disconnect = func() {
		cancel()
		running.Wait()
	}
	running.Go(func() {
		held, confirm := map[uint16]bool{}, sync.OnceFunc(func() { close(subscribed) })
		for i := 0; ctx.Err() == nil; i++ {
			if c, err := s.nodes[i%len(s.nodes)].Open("subscriber", clustertest.Persistent); err == nil {
				s.consume(ctx, c, filter, held, confirm)
			}
			periodic.Sleep(ctx, 500*time.Millisecond)
		}
	})
	select {
	case <-subscribed:
	case <-time.After(testkit.Timeout):
		s.ledger.t.Fatalf("the %s does not accept its subscriber", s.name)
	}
}

// consume serves one connection. held has the identifiers that await PUBREL.
func (s *bridgeSide) consume(ctx context.Context, c *testclient.Conn, filter string, held map[uint16]bool, confirm func()) {
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	err := c.Send(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: filter, QoS: 2, RetainHandling: packet.RetainSendNever}}})
	for err == nil {
		var p packet.Packet
		p, err = c.Next(0)
		switch p := p.(type) {
		case *packet.Suback:
			confirm()
		case *packet.Publish:
			if p.QoS < 2 || !held[p.PacketID] {
				s.ledger.receive(s, p)
			}
			kind := packet.TypePuback
			if p.QoS == 2 {
				kind, held[p.PacketID] = packet.TypePubrec, true
			}
			err = c.Send(&packet.Ack{Kind: kind, PacketID: p.PacketID})
		case *packet.Ack:
			delete(held, p.PacketID)
			err = c.Send(&packet.Ack{Kind: packet.TypePubcomp, PacketID: p.PacketID})
		}
	}
}
