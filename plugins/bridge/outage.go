package bridge

import (
	"errors"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

// This file implements drop_offline. See "Dropping during an outage" in DESIGN.md. Its methods are called by the bridge's client while
// one exists, and otherwise with plugin.mu held.

// The values of drop_offline.
const dropNothing, dropQoS0, dropAll = "off", "qos0", "all"

// maxInterruption is how long a restart or a handover may delay the messages of a bridge that drops all during an outage.
const maxInterruption = time.Minute

// dropsOffline reports whether a message is dropped during an outage.
func (s *settings) dropsOffline(name string, qos packet.QoS) bool {
	return s.dropOffline == dropAll || s.dropOffline == dropQoS0 && min(qos, s.limits.qos, s.forwardQoS.of(name)) == 0
}

// beginOutage drops the messages that must not wait, and those that arrive until endOutage is called. It reports whether it did.
func (b *bridge) beginOutage(s *settings) bool {
	if s.dropOffline == dropNothing {
		b.endOutage()
		return false
	}
	if b.offline == s {
		return false
	}
	b.offline = s
	b.queue.Decline(s.dropsOffline)
	b.discardQueued(s)
	return true
}

func (b *bridge) endOutage() {
	if b.offline != nil {
		b.offline = nil
		b.queue.Decline(nil)
	}
}

// discardQueued applies drop_offline to the queued messages. No relay may be attached.
func (b *bridge) discardQueued(s *settings) {
	if b.note.hasOldBacklog() || b.queue.HasOldMessages() {
		return
	}
	for _, o := range []*engine.Outbox{b.queue.Outbox, b.adoptedOutbox()} {
		if o == nil {
			continue
		}
		o.Discard(func(name string, qos packet.QoS) bool {
			drops := s.dropsOffline(name, qos)
			if drops {
				b.queue.CountDiscarded(name, engine.LossByOutage, 1)
			}
			return drops
		})
		if s.dropOffline == dropAll { // also the messages that are on disk or unacknowledged
			if o.Info().Open > 0 {
				b.note.setLostHandshakes(true)
			}
			b.queue.CountDiscarded("", engine.LossByOutage, o.Purge())
		}
	}
}

// discardStale treats a long interruption as an outage, although no connection has failed.
func (b *bridge) discardStale(s *settings) {
	if s.dropOffline != dropAll || b.offline != nil {
		return
	}
	oldest := b.queue.Info().Oldest
	if !oldest.IsZero() && b.env.Engine.ClusterTime(time.Now()).Sub(oldest) > maxInterruption {
		b.discardQueued(s)
	}
}

// dropWithoutClient applies drop_offline while this node does not run the bridge.
func (b *bridge) dropWithoutClient(isStopped bool) {
	if b.settings != nil && isStopped {
		b.beginOutage(b.settings)
		return
	}
	b.endOutage()
	if b.settings != nil {
		b.discardStale(b.settings)
	}
}

// noteFailure begins an outage after a connection or an attempt has failed, unless the cause is a handover or an election.
func (c *client) noteFailure(err error) {
	var l lease
	hasMoved := !c.unleased && outbox.Read(c.env.Store).Get(leasePrefix+c.name, &l) && l.Node != c.env.Store.NodeID()
	if hasMoved || errors.Is(err, errMoved) || errors.Is(err, errNoQuorum) || !c.beginOutage(c.settings) {
		return
	}
	c.queue.CountDiscarded("", engine.LossByOutage, len(c.unsent))
	c.unsent = nil
	if c.settings.dropOffline == dropAll { // the rejected messages are gone
		c.triage, c.holds = triage{qos2Works: c.triage.qos2Works}, nil
		c.mu.Lock()
		defer c.mu.Unlock()
		c.stalled, c.heldUp, c.blocked = nil, nil, false
	}
}

// limitQueue applies the limits of the queue. Release 0.12.0 ignored those of a mosquitto.conf, so they are added to the backlog
// that it has left.
func (b *bridge) limitQueue(q queueSettings) {
	if b.note.hasOldBacklog() && b.env.Config.Mosquitto() != nil {
		if q.MaxLen > 0 {
			q.MaxLen += b.atStart.Len
		}
		if q.MaxBytes > 0 {
			q.MaxBytes += b.atStart.Bytes
		}
	}
	b.queue.Limit(q.MaxLen, q.MaxBytes)
}
