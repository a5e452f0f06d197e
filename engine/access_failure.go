package engine

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/authpool"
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
	// While current is set, the packet being handled fails for key, or for every topic if the source is a RuleSource.
	current bool
	key     aclKey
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
		q.failed = o.current && (q.source.rules != nil || o.key == q.key) || o.timedOut && age < timeoutHold
		q.once = age < failureHold
	}
}

// noteFailure handles a failed attempt for the client whose cache is in p. It reports whether to retry after q.backoff.
func (q *aclLookup) noteFailure(b *Batch, p *atomic.Pointer[aclCache], err error) (again bool) {
	s, e := q.source, b.e
	if s.removed.Load() { // the rest of the chain decides
		return false
	}
	if err != errTimedOut && err != errNotAttempted { // the auth pool reports these two
		b.counts[AccessError]++
		if suppressed, ok := mayLog(&s.failures, b.now); ok {
			e.log.Error("access rules could not be fetched", "source", s.pool.name, "clientid", q.client.ClientID,
				"peer", q.client.Peer, "unreachable", errors.Is(err, ErrUnreachable), "err", err, loglimit.Key, suppressed)
		}
	}
	open, mayOpen := s.failsOpen(err), s.failsOpen(ErrUnreachable)
	left := time.Duration(q.since-b.now) + s.pool.limits().Timeout
	until := b.now + int64(failureHold)
	a := cacheOf(p)
	h := a.ensureAccess()
	a.mu.Lock()
	defer a.mu.Unlock()
	version := h.version(e)
	i := slices.IndexFunc(h.rules, func(r fetchedRules) bool { return r.source == s && r.known })
	// Rules that an operator has cleared are not reused, unless the alternative is to skip the source.
	earlier := i >= 0 && (open || h.rules[i].version == version) && (err == errNotAttempted || errors.Is(err, ErrUnreachable))
	h.skipped = h.skipped || open && !earlier
	switch {
	case earlier:
		r := &h.rules[i]
		r.version, r.until, r.current = version, until, true
	case open && s.rules != nil:
		b.counts[AccessFailOpen]++
		h.storeRules(fetchedRules{source: s, version: version, until: until, current: true})
	case open:
		b.counts[AccessFailOpen]++
		h.verdicts = append(h.verdicts, cachedVerdict{s, q.key, Ignore, until})
	case left > 0 && !q.once && !e.closing.Load():
		q.backoff = min(max(2*q.backoff, minBackoff), maxBackoff, left)
		return true
	default:
		if i >= 0 && !mayOpen { // the rules may have been revoked during the outage
			h.rules = slices.Delete(h.rules, i, i+1)
		}
		o := outage{source: s, at: b.now, timedOut: err == errTimedOut, current: true, key: q.key}
		if j := slices.IndexFunc(h.outages, func(o outage) bool { return o.source == s }); j >= 0 && q.once && !o.timedOut {
			o.at = h.outages[j].at // do not extend failureHold, so that packets get full retries again after it
		}
		h.endOutage(s)
		h.outages = append(h.outages, o)
	}
	return false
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
			"action", q.key.action, "topic", q.key.topic, loglimit.Key, suppressed)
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
