package bridge

import (
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file publishes the state of a bridge on its notification topic. See "Publishing the state" in DESIGN.md.

const notificationKey = "notification_topic"

// The payloads of a notification.
const stateUp, stateDown = "1", "0"

// repairInterval is the least time between two attempts to publish the same state locally.
const repairInterval = time.Second

func (s *settings) isNotification(name string) bool { return name == s.notificationTopic && name != "" }

// will returns the will that reports the loss of a connection, or nil.
func (a attempt) will() *packet.Will {
	if !a.notifiesRemote {
		return nil
	}
	return &packet.Will{Topic: a.notificationTopic, Payload: []byte(stateDown), QoS: min(a.limits.qos, 1), Retain: a.limits.retain}
}

// staleWillTime is how long after a handover the remote broker may still publish the will of the previous node's connection.
func (s *settings) staleWillTime() time.Duration { return 2*s.keepAlive + 5*time.Second }

// notifyRemote publishes a state at the remote broker.
func (r *relay) notifyRemote(state string) {
	if !r.settings.notifiesRemote {
		return
	}
	p := &packet.Publish{Topic: []byte(r.settings.notificationTopic), Payload: []byte(state), QoS: min(r.limits.qos, 1), Retain: r.limits.retain}
	if p.QoS > 0 {
		r.notificationID = r.spareID(2 + r.notifications)
		p.PacketID = r.notificationID
	}
	r.notifications++
	r.send(p)
}

// repeatNotification publishes the state once more when no will of a previous node can follow. A remote cluster, or a client ID with
// ${node}, leaves the old connection open until its keep-alive expires.
func (r *relay) repeatNotification() {
	if r.inCluster && !r.repeatAt.IsZero() && r.now.After(r.repeatAt) {
		r.repeatAt = time.Time{}
		r.notifyRemote(stateUp)
	}
}

// notification is a state that this node has published locally, or has tried to.
type notification struct {
	topic, state     string
	at               time.Time
	failed, repeated bool
}

// notifyLocally brings the local notification topic up to date. The node that holds the lease l does that, or any node while the holder
// is down. plugin.mu is held.
func (b *bridge) notifyLocally(l lease) {
	next := notification{state: stateDown}
	if b.settings != nil {
		next.topic = b.settings.notificationTopic
	}
	last, store := b.notified, b.env.Store
	if last.topic != next.topic {
		b.endNotifications()
	}
	if next.topic == "" || l.Node != store.NodeID() && slices.Contains(upNodes(store, store.Members()), l.Node) {
		b.notified = notification{}
		return
	}
	if c := b.client.Load(); c != nil && c.isUp() {
		next.state = stateUp
	}
	if last.topic == next.topic && last.state == next.state {
		// The previous holder may have published its last state after this node's first, and the retainer may have started after the bridge.
		m := b.env.Engine.RetainedOf(next.topic)
		isOverwritten := m != nil && string(m.Payload) != next.state && slices.Contains([]string{stateUp, stateDown}, string(m.Payload))
		isMissing := m == nil && !last.repeated // a node without the retainer never has it
		if !isOverwritten && !isMissing && !last.failed || time.Since(last.at) < repairInterval {
			return
		}
		next.repeated = true
	}
	b.publishLocally(next)
}

// endNotifications leaves the state 0 on the topic on which this node has last published 1. plugin.mu is held.
func (b *bridge) endNotifications() {
	if b.notified.state == stateUp {
		b.publishLocally(notification{topic: b.notified.topic, state: stateDown})
	}
}

func (b *bridge) publishLocally(n notification) {
	_, err := b.env.Engine.Publish(&engine.Message{Topic: n.topic, Payload: []byte(n.state), QoS: 1, Retain: true, From: b.queue.ClientID()})
	if err != nil {
		b.queue.Failed(fmt.Errorf("publish the state on %s: %w", b.keyName(notificationKey), err))
	}
	n.at, n.failed = time.Now(), err != nil
	b.notified = n
}

func (c *client) isUp() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.up
}
