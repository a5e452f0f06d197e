package backend

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/authpool"
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
)

// This file has the answers for a packet or a will, which waits for its lookups and is then handled again. A result applies to that
// packet even if it has already expired, which guarantees progress when caching is disabled.
//
// If a source fails, the authorization is unknown, which is not a denial:
//
//  1. While the server is unreachable, the rules that it has returned earlier stay in force. If there are none, a source that fails
//     open is skipped.
//  2. Otherwise the packet waits, and the lookup is retried until Host.Timeout has passed.
//  3. After that the packet fails, and nothing is cached.

const (
	minBackoff, maxBackoff = 100 * time.Millisecond, 2 * time.Second
	// failureHold is how long the outcome of a failure applies. During that time, earlier rules are used or the source is skipped
	// without a new attempt. If a packet has failed, each following packet gets only one attempt.
	failureHold = 5 * time.Second
	// timeoutHold is how long packets fail without any attempt after a lookup has timed out.
	timeoutHold = time.Second
)

// NextBackoff returns the delay before the next attempt, given the last delay or 0.
func NextBackoff(last time.Duration) time.Duration { return min(max(2*last, minBackoff), maxBackoff) }

var (
	// ErrUnreachable matches the error of a server that could not be reached or did not respond.
	ErrUnreachable = errors.New("server unreachable")
	// ErrInvalidRules matches the error of a server that has returned a list of rules that cannot be used.
	ErrInvalidRules = errors.New("invalid access rules")
	// ErrTimedOut is the result of an attempt that has exceeded Host.Timeout. It matches ErrUnreachable.
	ErrTimedOut = fmt.Errorf("%w: %w", ErrUnreachable, authpool.ErrTimeout)
	// ErrNotAttempted means that the auth pool was overloaded or the source was removed. Clients can cause an overload, so this error
	// never makes a source fail open.
	ErrNotAttempted = errors.New("the ACL source was overloaded or removed")
)

// failsOpen reports whether s is skipped after err.
func (s *Source) failsOpen(err error) bool {
	return errors.Is(err, ErrUnreachable) && s.server.OnFailure() == permission.Ignore
}

// A verdict is the result of a topic source for one request of the current packet.
type verdict struct {
	source  *Source
	request permission.Request
	answer  permission.Answer
	until   int64
}

// An outage records that a packet has failed because of a source.
type outage struct {
	source   *Source
	at       int64 // the instant of the failure
	timedOut bool
	// While current is set, the packet that is being handled fails for request, or for every topic if the source lists rules.
	current bool
	request permission.Request
}

// PacketAnswers gives one decision of a packet the valid answers in a cache. It implements [permission.Answers].
type PacketAnswers struct {
	Until  int64   // the instant at which the first of the answers expires
	Lookup *Lookup // set if a source has to be queried first
	IsUsed bool    // the decision has reached a source

	cache *Cache
	now   int64
}

// ForPacket returns the answers that are valid at now.
func (c *Cache) ForPacket(now int64) PacketAnswers {
	return PacketAnswers{Until: math.MaxInt64, cache: c, now: now}
}

// Answer implements [permission.Answers].
func (p *PacketAnswers) Answer(entry *permission.Entry, c *permission.ClientInfo, r permission.Request) (permission.Answer, bool) {
	s := sourceOf(entry)
	p.IsUsed = true
	x, h := p.cache.lockAnswers()
	defer x.mu.Unlock()
	version := h.version(s)
	for _, list := range h.lists() {
		isValid := p.now < list.until && list.version == version
		if list.source == s && (list.current || isValid) {
			p.Until = min(p.Until, list.until)
			return list.Answer, true
		}
	}
	for _, v := range h.verdicts {
		if v.source == s && v.request == r {
			p.Until = min(p.Until, v.until)
			return v.answer, true
		}
	}
	q := &Lookup{Source: s, Client: *c, Request: r, IsRepeated: slices.Contains(h.answered, s), version: version, since: p.now}
	if o := h.outageOf(s); o != nil { // the attempts are limited after a recent failure
		age := time.Duration(p.now - o.at)
		hasJustFailed := o.current && (s.rules != nil || o.request == r)
		q.HasFailed, q.once = hasJustFailed || o.timedOut && age < timeoutHold, age < failureHold
	}
	p.Lookup = q
	return permission.Answer{}, false
}

// Record keeps the result of an attempt for the packet that waits for it. retries says that q has to be attempted again after its
// Backoff, and isSkipped that the source has failed open.
func (c *Cache) Record(q *Lookup, r Result) (retries, isSkipped bool) {
	s := q.Source
	if r.Err != nil && s.removed.Load() { // the rest of the chain decides
		return false, false
	}
	if r.Err != nil {
		c.noteInvalid(s, r.Err)
		return c.recordFailure(q, r.Err)
	}
	a := q.newAnswer(r)
	x, h := c.lockAnswers()
	defer x.mu.Unlock()
	h.endOutage(s)
	if !slices.Contains(h.answered, s) {
		h.answered = slices.DeleteFunc(h.answered, func(old *Source) bool { return old.removed.Load() })
		h.answered = append(h.answered, s)
	}
	if q.version != h.version(s) { // the cache was cleared during the call
		a.until = a.at
	}
	x.keepForPacket(q, a)
	return false, false
}

// keepForPacket keeps the answer to q for the current packet, and for deliveries if they can depend on it.
func (x *content) keepForPacket(q *Lookup, a answer) {
	a.current = a.IsList
	if !a.IsList {
		x.answers.verdicts = append(x.answers.verdicts, verdict{q.Source, q.Request, a.Answer, a.until})
	}
	if a.IsList || q.Request.Action == permission.ActionSubscribe {
		x.keep(a)
	}
}

// recordFailure takes the steps that the beginning of this file lists.
func (c *Cache) recordFailure(q *Lookup, err error) (retries, isSkipped bool) {
	s := q.Source
	skipped := q.newAnswer(Result{})
	now := skipped.at
	failsOpen, mayFailOpen := s.failsOpen(err), s.failsOpen(ErrUnreachable)
	isOutage := err == ErrNotAttempted || errors.Is(err, ErrUnreachable)
	timeLeft := time.Duration(q.since-now) + s.host.Timeout()
	until := now + int64(failureHold)

	x, h := c.lockAnswers()
	defer x.mu.Unlock()
	version, list := h.version(s), h.find(s, permission.Request{})
	hasList := s.rules != nil && list != nil && !list.skipped
	switch {
	// Rules that an operator has cleared, or that are from an earlier login, are not reused unless the alternative is to skip the source.
	case hasList && isOutage && (failsOpen || list.version == version):
		list.source, list.version, list.at, list.until, list.current = s, version, 0, until, true
	case failsOpen:
		skipped.skipped, skipped.version, skipped.until = true, version, until
		x.keepForPacket(q, skipped)
		return false, true
	case timeLeft > 0 && !q.once && !s.host.IsClosing():
		q.Backoff = min(NextBackoff(q.Backoff), timeLeft)
		return true, false
	default:
		if hasList && !mayFailOpen { // the rules may have been revoked during the outage
			list.withdraw()
		}
		o := outage{source: s, at: now, timedOut: err == ErrTimedOut, current: true, request: q.Request}
		if earlier := h.outageOf(s); earlier != nil && q.once && !o.timedOut {
			o.at = earlier.at // failureHold is not extended, so that packets get full retries again after it
		}
		h.endOutage(s)
		h.outages = append(h.outages, o)
	}
	return false, false
}

func (h *answers) outageOf(s *Source) *outage {
	if i := slices.IndexFunc(h.outages, func(o outage) bool { return o.source == s }); i >= 0 {
		return &h.outages[i]
	}
	return nil
}

// endOutage deletes the outages of s and of removed sources.
func (h *answers) endOutage(s *Source) {
	h.outages = slices.DeleteFunc(h.outages, func(o outage) bool { return o.source == s || o.source.removed.Load() })
}

// FinishRequest drops the verdicts of topic sources. They are searched linearly, so a packet with many requests must not collect them.
func (c *Cache) FinishRequest() { c.ifAnswered(func(h *answers) { h.verdicts = nil }) }

// FinishPacket discards the results and failures that apply only to the current packet.
func (c *Cache) FinishPacket() {
	c.ifAnswered(func(h *answers) {
		h.verdicts = nil
		for i := range h.lists() {
			h.last[i].current = false
		}
		for i := range h.outages {
			h.outages[i].current = false
		}
	})
}

// SetPending records a lookup that a hook has needed. The caller of the hook then takes it, and starts it.
func (c *Cache) SetPending(q *Lookup) {
	x, h := c.lockAnswers()
	defer x.mu.Unlock()
	h.pending = q
}

// TakePending removes and returns the lookup of SetPending, or nil.
func (c *Cache) TakePending() (q *Lookup) {
	c.ifAnswered(func(h *answers) { q, h.pending = h.pending, nil })
	return q
}
