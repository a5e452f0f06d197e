package cluster

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/rawsocket"
)

// This file measures the network to each other member, and raises the alarms about it.

const (
	// A link is slow if several samples within slowLinkMemory exceed one of these limits.
	slowRoundTrip   = 500 * time.Millisecond
	slowQueueAge    = 2 * time.Second
	slowLinkSamples = 5
	slowLinkMemory  = 15 * time.Second
)

// traffic holds the measurements of one node that are used without Cluster.mu.
type traffic struct {
	sent, received atomic.Int64 // bytes on all connections
	leastRoundTrip atomic.Int64
}

// measurements is what this node has measured about a peer. Cluster.mu guards it.
type measurements struct {
	sampledAt      time.Time
	sent, received int64           // at the last sample
	link           engine.LinkInfo // likewise

	sentRate, receivedRate float64
	queueAge               time.Duration

	roundTrips [8]time.Duration // of the latest heartbeats, newest first

	slowSamples int
	slowAt      time.Time
	slowText    string // about the last slow sample
}

// trafficOf returns the counters of an authenticated node.
func (m *mux) trafficOf(id string) *traffic {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.traffic[id] == nil {
		m.traffic[id] = &traffic{}
	}
	return m.traffic[id]
}

// noteRoundTrip records the round trip of a heartbeat. The caller holds c.mu.
func (c *Cluster) noteRoundTrip(id string, p *peer) {
	latest := p.network.roundTrips[:]
	copy(latest[1:], latest)
	latest[0] = p.roundTrip
	c.mux.trafficOf(id).leastRoundTrip.Store(int64(slices.Min(latest)))
}

// leastRoundTrip returns the shortest recent round trip to a node. Unlike the average, it hardly grows when the CPUs are busy.
func (c *Cluster) leastRoundTrip(id string) time.Duration {
	return time.Duration(c.mux.trafficOf(id).leastRoundTrip.Load())
}

// countToward has c count its bytes from now on. The engine counts those of a link.
func (c *conn) countToward(id string, purpose Purpose) {
	if purpose != Link {
		c.traffic = c.m.trafficOf(id)
	}
}

// Read implements [net.Conn].
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.traffic != nil {
		c.traffic.received.Add(int64(n))
	}
	return n, err
}

// Write implements [net.Conn].
func (c *conn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if c.traffic != nil {
		c.traffic.sent.Add(int64(n))
	}
	return n, err
}

// WriteNow implements [rawsocket.ImmediateWriter]. With TLS, it writes nothing.
func (c *conn) WriteNow(bufs [][]byte) int {
	n := rawsocket.WriteNow(c.Conn, bufs)
	if c.traffic != nil {
		c.traffic.sent.Add(int64(n))
	}
	return n
}

// sampleNetwork updates the rates and the queue ages, at most about once per heartbeat interval.
func (r *Replicator) sampleNetwork() {
	c, own, v := r.c, r.own.home, r.s.View()
	links, owed := map[string]engine.LinkInfo{}, map[string]time.Duration{}
	for _, l := range own.o.Engine.Links() {
		links[l.Peer] = l
	}
	for _, k := range r.statusOf(own.o.ID).Copies {
		owed[k.Node] = k.Owed
	}
	now, explained := time.Now(), c.isDisturbed()
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, p := range c.peers {
		n := &p.network
		if now.Sub(n.sampledAt) < c.o.Heartbeat*3/4 {
			continue
		}
		n.sample(c.mux.trafficOf(id), links[v.HomeOf(id)], owed[id], now)
		if now.Sub(n.slowAt) > slowLinkMemory {
			n.slowSamples = 0
		}
		backlogged := n.link.Up && !explained && n.queueAge > slowQueueAge
		if c.isOnlyLinkBroken(id, p) { // a link that keeps breaking then has an alarm in between
			n.slowSamples, n.slowAt = slowLinkSamples, now
			n.slowText = fmt.Sprintf("The link from %s to %s has just been broken. Check that network for packet loss.", c.o.Node, p.name)
		} else if p.lastError == "" && (p.roundTrip > slowRoundTrip || backlogged) {
			n.slowSamples++
			n.slowAt = now
			n.slowText = fmt.Sprintf("The round trip from %s to %s takes %v, and data waits %v for its acknowledgment, at %.1f Mbit/s. "+
				"Check that network for congestion and packet loss, and both nodes for a lack of CPU time.",
				c.o.Node, p.name, p.roundTrip.Round(100*time.Microsecond), n.queueAge.Round(100*time.Millisecond), n.sentRate*8/1e6)
		}
	}
}

// sample takes the current state of the link, and the time for which the peer has owed an acknowledgment of the journal.
func (n *measurements) sample(total *traffic, link engine.LinkInfo, owed time.Duration, now time.Time) {
	if link.Sent < n.link.Sent || link.Received < n.link.Received { // it has a new connection
		n.link = engine.LinkInfo{}
	}
	sent := total.sent.Add(link.Sent - n.link.Sent)
	received := total.received.Add(link.Received - n.link.Received)
	seconds := now.Sub(n.sampledAt).Seconds()
	n.sentRate, n.receivedRate = float64(sent-n.sent)/seconds, float64(received-n.received)/seconds
	n.sampledAt, n.sent, n.received, n.link = now, sent, received, link
	n.queueAge = max(link.QueueAge, owed)
}

// isOnlyLinkBroken reports whether other members have kept reaching a member that this node does not reach. The caller holds c.mu.
func (c *Cluster) isOnlyLinkBroken(id string, p *peer) bool {
	since, broken := c.arbiter.brokenSince[pairOf(c.self, id)]
	return broken && !p.isReached() && time.Since(since) > downAfter*c.o.Heartbeat
}

// isBehindBrokenLink is isOnlyLinkBroken for a caller that does not hold c.mu.
func (c *Cluster) isBehindBrokenLink(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peers[id]
	return p != nil && c.isOnlyLinkBroken(id, p)
}

// describeLink returns the summaries of the two alarms about the link to a member. Either may be empty. The caller holds c.mu.
func (c *Cluster) describeLink(id string, p *peer) (broken, slow string) {
	if !c.isDown(p, time.Now()) && p.network.slowSamples >= slowLinkSamples {
		slow = p.network.slowText
	}
	switch {
	case !c.isOnlyLinkBroken(id, p):
	case p.lastError == "":
		slow = ""
		broken = fmt.Sprintf("Node %s exchanges heartbeats with %s, but large packets or new connections do not get through. "+
			"Check the MTU and the firewalls between the two.", c.o.Node, p.name)
	default:
		broken = fmt.Sprintf("Node %s has not reached %s since %s, although other nodes do. Check the network and the firewalls between the two.",
			c.o.Node, p.name, p.lastSeen.Format(time.RFC3339))
	}
	return broken, slow
}

// setAlarmFor raises an alarm about a node, or clears it if the summary is empty.
func (c *Cluster) setAlarmFor(d *alarm.Definition, node, summary string) {
	if summary == "" {
		c.clearAlarm(d.IDFor(node))
	} else {
		c.raiseAlarm(d.NewFor(node, summary))
	}
}

// describeNetwork adds what this node knows about its contact with a member.
func (c *Cluster) describeNetwork(m *api.ClusterMember) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isExcluded(m.Id) {
		m.Aside = new(true)
	}
	p := c.peers[m.Id]
	if p == nil {
		return
	}
	if c.isOnlyLinkBroken(m.Id, p) {
		m.Running = true
	}
	millis := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	n := &p.network
	m.Network = &api.PeerNetwork{
		SentBytes: n.sent, ReceivedBytes: n.received, SentRate: n.sentRate, ReceivedRate: n.receivedRate, QueueAgeMs: millis(n.queueAge),
	}
	if p.lastError == "" && p.state.Id != "" {
		m.Network.RoundTripMs = new(millis(p.roundTrip))
	}
	if p.clock.known {
		m.Network.ClockOffsetMs = new(millis(p.clock.offset))
	}
}
