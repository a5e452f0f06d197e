//go:build linux && integration

package fleet

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
)

const reconnectInterval = 3 * time.Second

// reconnectingPair is a publisher and a subscriber that keep closing their connections in the middle of QoS 2 exchanges, and connect
// again immediately. The ledger checks that each message arrives exactly once and in order.
type reconnectingPair struct {
	publisher        *load.Publisher
	subscriber       *load.Subscriber
	sender, receiver *fastDevice
	interrupted      atomic.Int64 // the publisher's reconnects with an unacknowledged message
}

// fastDevice is a device without a delay in its handshake.
type fastDevice struct {
	*device
	hasClosed  atomic.Bool // it has ended its connection by choice, and has not tried again yet
	reconnects atomic.Int64
}

// addReconnectingPairs adds one pair for each MQTT version.
func (m *tenant) addReconnectingPairs() {
	for i := range 2 {
		prefix := fmt.Sprintf("x/%d/", i)
		p := m.publisher(fmt.Sprint("reconnecting-publisher-", i), 0, reconnectInterval)
		p.Sources = []load.Source{{Stream: m.ledger.Stream(m.name+"-"+p.ID, prefix+"q2", 2, load.Ordinary), Weight: 1}}
		s := m.subscriber(fmt.Sprint("reconnecting-subscriber-", i), 0, prefix+"#", prefix)
		pair := &reconnectingPair{publisher: p, subscriber: s}
		pair.sender, p.Roam = m.newFastDevice(p.ID, &p.Login)
		pair.receiver, s.Roam = m.newFastDevice(s.ID, &s.Login)
		reportRefusal := p.Interrupted
		p.Interrupted = func() {
			if pair.sender.hasClosed.Load() {
				pair.interrupted.Add(1)
			} else {
				reportRefusal()
			}
		}
		m.pairs = append(m.pairs, pair)
	}
}

// newFastDevice makes a login use a new device. roam pauses only after a failure.
func (m *tenant) newFastDevice(id string, login *load.Login) (d *fastDevice, roam func() string) {
	d = &fastDevice{device: m.newDevice(id)}
	login.Dial = d.dial
	return d, func() string {
		if !d.hasClosed.Swap(false) {
			return m.reconnect()
		}
		d.reconnects.Add(1)
		return m.balancer
	}
}

// interruptPair starts a burst, and closes both connections at random points of it.
func (m *tenant) interruptPair(pair *reconnectingPair) {
	p := pair.publisher
	if !p.Connected() || !pair.subscriber.Connected() {
		return
	}
	startBurst(p)
	time.Sleep(m.upTo(2 * time.Millisecond))
	pair.sender.hasClosed.Store(true)
	p.Leave(m.balancer)
	time.Sleep(m.upTo(20 * time.Millisecond))
	pair.receiver.hasClosed.Store(true)
	pair.subscriber.Go()
	pair.subscriber.Come()
}

// reportReconnects prints the counts, and fails the test unless reconnects have interrupted messages.
func (m *tenant) reportReconnects() {
	for _, pair := range m.pairs {
		p := pair.publisher
		acked, _ := p.Acknowledged()
		received := m.ledger.Received(pair.subscriber.Audience, p.Sources, time.Time{}, time.Now())
		m.logf("%s: %d immediate reconnects of %s (%d with unacknowledged messages) and %d of its subscriber; "+
			"%d QoS 2 messages acknowledged, %d received, %d duplicates", m.name, pair.sender.reconnects.Load(), p.ID, pair.interrupted.Load(),
			pair.receiver.reconnects.Load(), acked, received, m.ledger.Duplicates(pair.subscriber.Audience))
		if pair.interrupted.Load() == 0 || received == 0 {
			m.t.Errorf("%s of %s has not delivered messages across a reconnect", p.ID, m.name)
		}
	}
}
