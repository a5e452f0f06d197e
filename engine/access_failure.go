package engine

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/authpool"
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// This file handles the failure of an ACL source. The authorization is then unknown, which is not a denial:
//
//  1. While the server is unreachable, the rules that it returned earlier stay in force. If there are none, a source
//     whose OnFailure returns Ignore is skipped.
//  2. Otherwise the packet waits, and the lookup is retried until AuthLimits.Timeout has passed. A lookup does not
//     occupy the auth pool between attempts, so a client whose query always fails does not delay others.
//  3. After that the packet fails, and nothing is cached.

// unknownCode tells an MQTT 5 client that its authorization is unknown. PUBACK and SUBACK have no code for an
// unavailable server. This one is also sent for a full store, and bridges and gateways retry after it.
const unknownCode = packet.QuotaExceeded

// unknownText explains such a failure in the client event log.
const unknownText = "the access rules could not be fetched"

const (
	// minBackoff and maxBackoff bound the delay between two attempts, which doubles each time.
	minBackoff, maxBackoff = 100 * time.Millisecond, 2 * time.Second
	// failureHold is how long the outcome of a failure applies. During that time, earlier rules are used or the source
	// is skipped without a new attempt. If a packet has failed, each following packet gets only one attempt.
	failureHold = 5 * time.Second
	// timeoutHold is how long packets fail without any attempt after a lookup has timed out.
	timeoutHold = time.Second
)

var (
	errTimedOut = Unreachable(authpool.ErrTimeout)
	// errNotAttempted means that the auth pool was overloaded or the source was removed. Clients can cause an overload,
	// so this error never makes a source fail open.
	errNotAttempted = errors.New("the ACL source was overloaded or removed")
)

// outage records that a packet has failed because of a source.
type outage struct {
	source   *source
	at       int64 // instant of the failure
	timedOut bool
	// While current is set, the packet being handled fails for request, or for every topic if the source is a RuleSource.
	current bool
	request permission.Request
}

// failsOpen reports whether s is skipped after err.
func (s *source) failsOpen(err error) bool {
	if !errors.Is(err, ErrUnreachable) {
		return false
	}
	if s.rules != nil {
		return s.rules.OnFailure() == Ignore
	}
	return s.topics.OnFailure() == Ignore
}

// recentOutage limits the attempts of a new lookup if its source failed recently. The cache's mu is held.
func (h *clientAccess) recentOutage(q *aclLookup, now int64) {
	for _, o := range h.outages {
		if o.source != q.source {
			continue
		}
		age := time.Duration(now - o.at)
		q.failed = o.current && (q.source.rules != nil || o.request == q.request) || o.timedOut && age < timeoutHold
		q.once = age < failureHold
	}
}

// noteFailure handles a failed attempt for the client whose cache is in p. It reports whether to retry after q.backoff.
func (q *aclLookup) noteFailure(b *Batch, p *atomic.Pointer[aclCache], err error) (again bool) {
	s, e := q.source, b.e
	if s.removed.Load() { // the rest of the chain decides
		return false
	}
	q.logFailure(b, err)
	open, mayOpen := s.failsOpen(err), s.failsOpen(ErrUnreachable)
	left := time.Duration(q.since-b.now) + s.pool.limits().Timeout
	until := b.now + int64(failureHold)
	skipped := q.newAnswer(lookupResult{}, b.now)
	a := cacheOf(p)
	h := a.ensureAccess()
	a.mu.Lock()
	defer a.mu.Unlock()
	version := h.version(e)
	list := h.find(s, permission.Request{})
	hasList := s.rules != nil && list != nil && !list.skipped
	// Rules that an operator has cleared, or that are from an earlier login, are not reused unless the alternative is to skip the source.
	switch isOutage := err == errNotAttempted || errors.Is(err, ErrUnreachable); {
	case hasList && isOutage && (open || list.version == version):
		list.source, list.version, list.at, list.until, list.current = s, version, 0, until, true
	case open:
		b.counts[AccessFailOpen]++
		skipped.skipped, skipped.version, skipped.until = true, version, until
		h.keepForPacket(q, skipped)
	case left > 0 && !q.once && !e.closing.Load():
		q.backoff = min(max(2*q.backoff, minBackoff), maxBackoff, left)
		return true
	default:
		if hasList && !mayOpen { // the rules may have been revoked during the outage
			list.withdraw()
		}
		o := outage{source: s, at: b.now, timedOut: err == errTimedOut, current: true, request: q.request}
		if j := slices.IndexFunc(h.outages, func(o outage) bool { return o.source == s }); j >= 0 && q.once && !o.timedOut {
			o.at = h.outages[j].at // do not extend failureHold, so that packets get full retries again after it
		}
		h.endOutage(s)
		h.outages = append(h.outages, o)
	}
	return false
}

// logFailure counts and logs a failed attempt.
func (q *aclLookup) logFailure(b *Batch, err error) {
	s := q.source
	if err == errTimedOut || err == errNotAttempted || s.removed.Load() { // the auth pool reports the first two
		return
	}
	b.counts[AccessError]++
	if suppressed, ok := mayLog(&s.failures, b.now); ok {
		b.e.log.Error("access rules could not be fetched", "source", s.pool.name, "clientid", q.client.ClientID,
			"peer", q.client.Peer, "unreachable", errors.Is(err, ErrUnreachable), "err", err, loglimit.Key, suppressed)
	}
}

// endOutage deletes the outage records of s and of removed sources. The cache's mu is held.
func (h *clientAccess) endOutage(s *source) {
	h.outages = slices.DeleteFunc(h.outages, func(o outage) bool { return o.source == s || o.source.removed.Load() })
}

// countUnknown counts and logs a packet or will that failed because lookup q produced no result.
func (b *Batch) countUnknown(q *aclLookup, outcome string) {
	b.counts[AccessUnknown]++
	if suppressed, ok := mayLog(&q.source.unknowns, b.now); ok {
		b.e.log.Error("authorization unknown", "outcome", outcome, "source", q.source.pool.name, "clientid", q.client.ClientID,
			"action", q.request.Action, "topic", q.request.Name, loglimit.Key, suppressed)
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
func (c *Conn) endUnknown(b *Batch, q *aclLookup) Next {
	b.countUnknown(q, "client disconnected")
	c.end(b, ending{reason: ReasonAccessUnknown})
	return Stop
}
