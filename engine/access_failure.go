package engine

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// What happens when a source of access rules fails. The authorization is then unknown, which is not a denial:
//
//  1. While the server is unreachable, the rules that it gave earlier stay in force. Without such rules, a source
//     whose OnFailure is Ignore is skipped.
//  2. Otherwise the packet waits, and the source is asked again until AuthLimits.Timeout has passed. The pauses take
//     no place at its desk, so a client whose query always fails does not hold up others.
//  3. Then the packet fails, and nothing is cached.

// unknownCode tells an MQTT 5 client that its authorization is unknown. PUBACK and SUBACK have no code for an
// unavailable server. This one is also sent for a full store, and bridges and gateways retry after it.
const unknownCode = packet.QuotaExceeded

// unknownText is the text of the events that such a failure causes.
const unknownText = "the access rules could not be fetched"

const (
	// firstPause and longestPause bound the pause between two attempts, which doubles.
	firstPause, longestPause = 100 * time.Millisecond, 2 * time.Second
	// failureHold is how long the outcome of a failure applies: earlier rules or a skipped source need no new
	// attempt, and after a packet has failed, the packets behind it get one attempt each instead of the whole wait.
	failureHold = 5 * time.Second
	// timeoutHold is how long packets fail without any attempt after one has timed out.
	timeoutHold = time.Second
)

var (
	errTimedOut = Unreachable(errCallTimeout)
	// errNotAttempted says that the question found no place at the desk, or that the source was removed. Clients can
	// cause the former, so it never skips a source.
	errNotAttempted = errors.New("the source could not be asked")
)

// outage records that a packet has failed because of a source.
type outage struct {
	source   *source
	at       int64 // ns since the epoch
	timedOut bool
	// While inHand, the packet in hand fails for key, or for every topic if the source is a RuleSource.
	inHand bool
	key    aclKey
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

// recentOutage adjusts a new question to a recent outage of its source. The mu of the cache is held.
func (h *clientAccess) recentOutage(q *aclLookup, now int64) {
	for _, o := range h.outages {
		if o.source != q.source {
			continue
		}
		age := time.Duration(now - o.at)
		q.failed = o.inHand && (q.source.rules != nil || o.key == q.key) || o.timedOut && age < timeoutHold
		q.once = age < failureHold
	}
}

// noteFailure handles a failed attempt for the client whose cache is in p. It reports whether to ask again, after
// q.pause.
func (q *aclLookup) noteFailure(b *Batch, p *atomic.Pointer[aclCache], err error) (again bool) {
	s, e := q.source, b.e
	if s.gone.Load() { // the remaining links decide
		return false
	}
	if err != errTimedOut && err != errNotAttempted { // the desk reports those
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
	// Rules that an operator has cleared do not come back, unless the alternative is to skip the source.
	earlier := i >= 0 && (open || h.rules[i].version == version) && (err == errNotAttempted || errors.Is(err, ErrUnreachable))
	switch {
	case earlier:
		r := &h.rules[i]
		r.version, r.until, r.inHand = version, until, true
	case open && s.rules != nil:
		b.counts[AccessFailOpen]++
		h.storeAnswer(fetchedRules{source: s, version: version, until: until, inHand: true})
	case open:
		b.counts[AccessFailOpen]++
		h.answers = append(h.answers, cachedVerdict{s, q.key, Ignore, until})
	case left > 0 && !q.once && !e.closing.Load():
		q.pause = min(max(2*q.pause, firstPause), longestPause, left)
		return true
	default:
		if i >= 0 && !mayOpen { // what the server could not answer may have been their revocation
			h.rules = slices.Delete(h.rules, i, i+1)
		}
		o := outage{source: s, at: b.now, timedOut: err == errTimedOut, inHand: true, key: q.key}
		if j := slices.IndexFunc(h.outages, func(o outage) bool { return o.source == s }); j >= 0 && q.once && !o.timedOut {
			o.at = h.outages[j].at // so that packets wait again when the hold is over
		}
		h.endOutage(s)
		h.outages = append(h.outages, o)
	}
	return false
}

// endOutage forgets the outage of s, and those of removed sources. The mu of the cache is held.
func (h *clientAccess) endOutage(s *source) {
	h.outages = slices.DeleteFunc(h.outages, func(o outage) bool { return o.source == s || o.source.gone.Load() })
}

// countUnknown counts and logs a packet or will that has failed because q got no answer.
func (b *Batch) countUnknown(q *aclLookup, outcome string) {
	b.counts[AccessUnknown]++
	if suppressed, ok := mayLog(&q.source.unknowns, b.now); ok {
		b.e.log.Error("authorization unknown", "outcome", outcome, "source", q.source.pool.name, "clientid", q.client.ClientID,
			"action", q.key.action, "topic", q.key.topic, loglimit.Key, suppressed)
	}
}

// dropUnknown counts a message that nobody will send again.
func (b *Batch) dropUnknown(m *Message) {
	b.counts[MessagesDropped]++
	for _, h := range b.e.hooks.Load().dropped {
		h(ClientName{}, m, DropAccessUnknown)
	}
}

// failPublish answers the message in hand, whose authorization is unknown because b.unknown has failed. An MQTT 3.x
// acknowledgement cannot report that, so such a client is disconnected and sends the message again.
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
