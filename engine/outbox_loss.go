package engine

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
)

// This file counts and reports the messages that outboxes and streams lose. Only Hooks.ConnectorLost learns of them, because a rule
// or a web hook that ran on such a loss could cause the next one.

// connectorLosses has a counter for each outbox and stream that has lost messages. They are found by name, because a link or a guest can
// lose a message of an outbox, and cannot look that up under its own lock.
type connectorLosses struct{ byName sync.Map }

func (l *connectorLosses) of(name string) *atomic.Int64 {
	counter, ok := l.byName.Load(name)
	if !ok {
		counter, _ = l.byName.LoadOrStore(name, new(atomic.Int64))
	}
	return counter.(*atomic.Int64)
}

// StreamLossPrefix precedes the name of a stream in Hooks.ConnectorLost.
const StreamLossPrefix = "stream/"

// LossByOutage is the reason that Hooks.ConnectorLost gets for the messages of [Outbox.Decline].
const LossByOutage = "the remote broker is not connected, and drop_offline applies"

// discardForConnector counts and reports n lost messages of the named outbox or stream. Locks may be held.
func (e *Engine) discardForConnector(name, topic, reason string, n int) {
	e.hostEngine().connectorLosses.of(name).Add(int64(n))
	e.reportConnectorLoss(name, topic, reason, n)
}

func (e *Engine) reportConnectorLoss(name, topic, reason string, n int) {
	if n == 0 {
		return
	}
	for _, h := range e.hostEngine().hooks.Load().connectorLost {
		h(name, topic, reason, n)
	}
}

// noteConnectorLoss handles n messages that s has dropped, if it is an outbox or a stream. m is nil if they have not been read.
func (s *Session) noteConnectorLoss(m *Message, reason string, n int) {
	if s == nil || reason == DropSessionEnded { // deleting a connector is meant to delete its messages
		return
	}
	topic := ""
	if m != nil {
		topic = m.Topic
	}
	switch o := s.outbox; {
	case s.kind == kindStream:
		s.e.discardForConnector(StreamLossPrefix+s.streamName(), topic, reason, n)
	case o == nil, strings.HasPrefix(o.Name(), DeadLetterPrefix): // the owner of dead letters counts them for its connector
	case reason == DropQueueFull: // OutboxInfo.Dropped has them
		s.e.reportConnectorLoss(o.Name(), o.topicOf(m), reason, n)
	default:
		s.e.discardForConnector(o.Name(), o.topicOf(m), reason, n)
	}
}

// dropExpiredSlot is Batch.dropped for a queued delivery that has expired. On a link, it may be on its way to another node's outbox.
func (b *Batch) dropExpiredSlot(s *Session, sl *slot) {
	b.dropped(s, sl.Msg, DropExpired)
	if g := groupOf(sl); g != nil {
		if kind, name := linkproto.ParseControl(g.control); kind == linkproto.ToOutbox {
			b.e.discardForConnector(name, sl.Msg.Topic, DropExpired, 1)
		}
	}
}

// NameTopics sets the function that finds the topic for Hooks.ConnectorLost, if the outbox holds rows or events instead of the published
// messages. f must be quick, and must not call the engine.
func (o *Outbox) NameTopics(f func(m *Message) string) { o.findTopic.Store(&f) }

func (o *Outbox) topicOf(m *Message) string {
	switch f := o.findTopic.Load(); {
	case m == nil:
		return ""
	case f != nil:
		return (*f)(m)
	}
	return m.Topic
}

// CountDiscarded adds n messages that the outbox's owner has dropped to OutboxInfo.Discarded, and passes them to Hooks.ConnectorLost. topic
// may be empty. reason is a Drop constant or a sentence, which must not quote a secret or a payload. It may be called from an [OutboxFilter].
func (o *Outbox) CountDiscarded(topic, reason string, n int) {
	o.s.e.discardForConnector(o.Name(), topic, reason, n)
}

// ReportLoss is [Outbox.CountDiscarded] without the count.
func (o *Outbox) ReportLoss(topic, reason string, n int) {
	o.s.e.reportConnectorLoss(o.Name(), topic, reason, n)
}
