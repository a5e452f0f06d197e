package engine

import (
	"iter"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// A source can deny everything by mistake, as a table that is being refilled or a proxy that answers 404 does. The subscriptions are
// suspended at once, but dropping their queued messages cannot be undone. A persistent session therefore keeps those messages, and gets
// no deliveries, until the source allows them again, or has denied them for confirmationDelay without a failure in between.

const (
	confirmationDelay = 15 * time.Second
	// confirmationPoll is how old an answer may be during that delay.
	confirmationPoll = time.Second
)

// confirmationTime returns the instant from which an answer confirms the last suspension of s, or 0 if that needs no confirmation.
func (s *Session) confirmationTime() int64 {
	if access := s.access.Load(); access != nil {
		return access.confirmAt.Load()
	}
	return 0
}

// mayAwaitConfirmation reports whether s is a session whose denials a source has to confirm.
func (s *Session) mayAwaitConfirmation() bool {
	return s.isPersistent() && s.e.hasSources() && s.e.scrutinyFor(0).polls
}

// beginConfirmation sets p.confirmAt for a connected client. The instant is not persisted, so a login soon after a start assumes that
// the suspensions are as young as they can be.
func (p *plan) beginConfirmation() {
	s := p.s
	afterStart := s.e.started + int64(confirmationDelay)
	if p.confirmAt = s.confirmationTime(); p.confirmAt == 0 && p.why.has(byNewLogin) && p.now < afterStart && s.mayAwaitConfirmation() {
		p.confirmAt = afterStart
	}
}

// oldestConfirmingAnswer returns the instant before which answers about the suspended subscriptions count as expired, or 0.
func (p *plan) oldestConfirmingAnswer() int64 {
	if p.now < p.confirmAt {
		return p.now - int64(confirmationPoll)
	}
	return p.confirmAt
}

// reviewDenial notes whether f, the denial of the suspended subscription u, may still turn out to be a mistake of a source.
func (p *plan) reviewDenial(u *subReview, f finding) {
	if p.confirmAt == 0 || !f.usesSource {
		return
	}
	if f.failed {
		p.confirmAt = p.now + int64(confirmationDelay)
	}
	u.isUnconfirmed = p.now < p.confirmAt || !f.isFinal()
}

// awaitsConfirmation reports whether the session may have undelivered messages that it would lose through an unconfirmed denial. kept
// has the filters of its active subscriptions.
func (p *plan) awaitsConfirmation(kept *screen) (awaits bool) {
	var unconfirmed []*sub
	for _, u := range p.subs {
		if u.to == subSuspended && u.isUnconfirmed && u.reader == nil { // a replay keeps its position
			unconfirmed = append(unconfirmed, u.sub)
		}
	}
	if len(unconfirmed) == 0 {
		return false
	}
	gone := screenOf(unconfirmed)
	isAtRisk := func(d *slot) bool {
		return d.Msg != nil && d.Flags&queue.Open == 0 && gone.covers(d.Msg.Topic) && !kept.covers(d.Msg.Topic)
	}
	p.s.view(func(v sessionView) {
		st := v.status()
		hasUnseen := st.paged > 0 || st.moving != nil
		awaits = hasUnseen || containsSlot(v.window, isAtRisk) || containsSlot(v.queued, isAtRisk)
	})
	return awaits
}

func containsSlot(slots iter.Seq[*slot], matches func(*slot) bool) bool {
	for d := range slots {
		if matches(d) {
			return true
		}
	}
	return false
}

// updateConfirmation begins the delay after a suspension, and ends it once the undelivered messages have been judged. Session.subMu is held.
func (p *plan) updateConfirmation(hasSuspended bool) {
	s := p.s
	isOrdered := p.why.has(byRules|byClearedCache) && !p.why.has(byNewLogin) // by an operator
	var at int64
	switch {
	case hasSuspended && !isOrdered && s.mayAwaitConfirmation() && s.mayHaveUngranted():
		at = p.now + int64(confirmationDelay)
	case !hasSuspended && p.holds:
		at = p.confirmAt
	}
	if at != s.confirmationTime() {
		s.ensureAccess().confirmAt.Store(at)
	}
}
