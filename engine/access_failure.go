package engine

import (
	"errors"

	"github.com/lacewing-mqtt/lacewing/engine/internal/backend"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// This file handles a packet whose authorization is unknown, because an ACL source has failed. Package backend decides when that is so.

// unknownCode tells an MQTT 5 client that its authorization is unknown. PUBACK and SUBACK have no code for an
// unavailable server. This one is also sent for a full store, and bridges and gateways retry after it.
const unknownCode = packet.QuotaExceeded

// unknownText explains such a failure in the client event log.
const unknownText = "the access rules could not be fetched"

// logFailure counts and logs a failed attempt.
func (s *source) logFailure(b *Batch, q *backend.Lookup, err error) {
	if err == backend.ErrTimedOut || err == backend.ErrNotAttempted { // the auth pool reports those
		return
	}
	b.counts[AccessError]++
	if suppressed, ok := mayLog(&s.failures, b.now); ok {
		b.e.log.Error("access rules could not be fetched", "source", s.pool.name, "clientid", q.Client.ClientID,
			"peer", q.Client.Peer, "unreachable", errors.Is(err, ErrUnreachable), "err", err, loglimit.Key, suppressed)
	}
}

// countUnknown counts and logs a packet or will that failed because lookup q produced no result.
func (b *Batch) countUnknown(q *backend.Lookup, outcome string) {
	b.counts[AccessUnknown]++
	if suppressed, ok := mayLog(&sourceOf(q.Source).unknowns, b.now); ok {
		b.e.log.Error("authorization unknown", "outcome", outcome, "source", sourceOf(q.Source).pool.name, "clientid", q.Client.ClientID,
			"action", q.Request.Action, "topic", q.Request.Name, loglimit.Key, suppressed)
	}
}

// dropUnknown reports the loss of a QoS 0 message or will whose authorization is unknown.
func (b *Batch) dropUnknown(m *Message) {
	b.countDrops(DropAccessUnknown, 1)
	b.droppedForAll(m, DropAccessUnknown)
}

// failPublish rejects the current message because the lookup in b.unknown has failed. An MQTT 3.x acknowledgement
// cannot report a failure, so such a client is disconnected and will send the message again.
func (c *Conn) failPublish(b *Batch, p *packet.Publish) Next {
	q := b.unknown
	b.unknown = nil
	b.counts[PublishError]++
	c.fireEvent(ClientEvent{Kind: PublishRefused, Code: unknownCode, Topic: b.msg.Topic, Text: unknownText})
	switch {
	case p.QoS == 0:
		b.countUnknown(q, "message dropped")
		b.dropUnknown(&b.msg)
	case c.version == packet.V5:
		b.countUnknown(q, "message rejected")
		c.acknowledge(b, p, unknownCode, nil)
	default:
		return c.endUnknown(b, q)
	}
	return ReadOn
}

// endUnknown disconnects an MQTT 3.x client whose packet has failed because of q.
func (c *Conn) endUnknown(b *Batch, q *backend.Lookup) Next {
	b.countUnknown(q, "client disconnected")
	c.end(b, ending{reason: ReasonAccessUnknown})
	return Stop
}
