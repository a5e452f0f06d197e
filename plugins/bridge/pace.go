package bridge

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

const (
	rateSlack    = 20 * time.Millisecond // how much of max_rate a late timer may make up for
	widenAfter   = time.Second           // without a rejection, after which the window doubles
	quotaAlertAt = 2 * time.Second       // of nothing but rejections, after which they count as an outage
)

// pace limits how fast messages are sent: to max_rate, and to what the remote broker's quota allows. It outlives a
// connection. See "Rate limits" in DESIGN.md.
type pace struct {
	next      time.Time // no message is sent before this time
	window    int       // the limit of unacknowledged messages since a rejection, or 0
	changedAt time.Time // when window last changed
	since     time.Time // the first rejection since the last accepted message, or zero
}

// isRateLimit reports whether a reason code asks the sender to slow down.
func isRateLimit(code packet.ReasonCode) bool {
	return code == packet.QuotaExceeded || code == packet.MessageRateTooHigh
}

// maxOpen returns the number of messages that may be unacknowledged.
func (r *relay) maxOpen() int {
	if !r.pace.since.IsZero() {
		return 1
	}
	return min(cmp.Or(r.pace.window, r.limits.inflight), r.limits.inflight)
}

// mustWait reports whether it is too early for the next message. If so, the relay is woken in time.
func (r *relay) mustWait() bool {
	if len(r.deferred) > 0 {
		if len(r.inflight) > 0 { // they may be rejected too
			return true
		}
		r.waiting, r.deferred = append(r.deferred, r.waiting...), nil
	}
	if r.pace.next.IsZero() {
		return false
	}
	wait := time.Until(r.pace.next)
	if wait > 0 {
		r.wake.Reset(wait)
	} else if r.settings.interval == 0 {
		r.pace.next = time.Time{}
	}
	return wait > 0
}

// charge counts a message against max_rate.
func (r *relay) charge() {
	if r.settings.interval == 0 {
		return
	}
	if earliest := time.Now().Add(-rateSlack); r.pace.next.Before(earliest) {
		r.pace.next = earliest
	}
	r.pace.next = r.pace.next.Add(r.settings.interval)
}

// slowDown reacts to a rejection for the rate.
func (r *relay) slowDown() {
	p, now := &r.pace, time.Now()
	if p.since.IsZero() {
		p.window, p.since = max(r.maxOpen()/2, 1), now
	}
	if next := now.Add(min(outbox.ThrottlePause(now.Sub(p.since)), r.settings.reconnect)); next.After(p.next) {
		p.next = next
	}
}

// postpone keeps a message that the remote broker has rejected for its quota, to send it again before any later one.
func (r *relay) postpone(m outgoing, a *packet.Ack) {
	why := r.describeQuota(m, fmt.Errorf("%w%s", a.Code, explanation(a.Reason)))
	r.queue.Failed(why)
	m.Dup = false // the next attempt is a new message to the remote broker [MQTT-4.3.3-9]
	if len(r.inflight) == 0 && r.holdTopic(m, why) {
		return
	}
	r.slowDown()
	if time.Since(r.pace.since) >= quotaAlertAt {
		r.setOverQuota(why)
	}
	if r.triage.find(m.PacketID) == nil { // the triage sends a suspect again
		r.deferred, r.waitingBytes = append(r.deferred, m), r.waitingBytes+m.size()
	}
}

// blameQuota handles a DISCONNECT for the quota while messages are in flight, and returns the error to report.
func (r *relay) blameQuota(err error) error {
	m := r.inflightInOrder()[0]
	if err = r.describeQuota(m, err); len(r.inflight) == 1 && r.holdTopic(m, err) {
		return triageError{err}
	}
	r.slowDown()
	return err
}

// describeQuota names both causes of a rejection for the quota, because the reason code does not tell them apart.
func (r *relay) describeQuota(m outgoing, answer error) error {
	return fmt.Errorf("the remote broker is currently rejecting messages on the topic %.200q: %w; either its queue for that topic is full (make room there, or skip the message), or it limits the rate (set %s)",
		m.Topic, answer, r.keyName("max_rate"))
}

// speedUp reacts to an answer that is not a rejection for the rate.
func (r *relay) speedUp() {
	switch p := &r.pace; {
	case len(r.deferred) > 0: // the message was sent before the rejection was known
	case !p.since.IsZero():
		p.since, p.changedAt = time.Time{}, r.now
		r.setOverQuota(nil)
	case p.window > 0 && r.now.Sub(p.changedAt) >= widenAfter:
		if p.window, p.changedAt = 2*p.window, r.now; p.window >= r.limits.inflight {
			p.window = 0
		}
	}
}

// forgetQuota ends a series of rejections whose messages have left the queue in another way, such as a purge.
func (r *relay) forgetQuota() {
	if !r.pace.since.IsZero() && r.outbox.Info().Len == 0 {
		r.speedUp()
	}
}

func (c *client) setOverQuota(why error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.overQuota = why
}

// detach closes the connection to the outbox. The outbox delivers QoS 1 and 2 messages again, but not the QoS 0 messages that
// have waited for their time, so those are saved for the next connection. stopping means that there will be none.
func (r *relay) detach(stopping bool) {
	defer r.local.Close()
	if r.settings.interval == 0 && r.pace.window == 0 && !r.isReleasing() {
		return
	}
	open := r.countOpen()
	for !stopping && r.waitingBytes < maxWaiting { // reading makes the outbox release more, so a stop does not
		p := r.local.Next()
		if p == nil {
			break
		}
		if m, ok := p.(*packet.Publish); ok && m.QoS > 0 {
			r.taken, open = r.taken+1, open+1
		} else if ok {
			if err := r.take(m); err != nil {
				r.queue.Drop(1, err)
			}
		}
	}
	// The outbox has released these messages into the connection's buffer, where nobody will read them.
	if info, ok := r.local.Info(); ok {
		if n := int(info.Counters.MessagesSent-r.taken) - max(r.outbox.Info().Open-open, 0); n > 0 {
			r.queue.Drop(n, errUnsent)
		}
	}
	r.unsent = slices.DeleteFunc(r.waiting, func(m outgoing) bool { return m.queuedQoS > 0 })
}

var errUnsent = errors.New("the connection was closed before some QoS 0 messages had been sent")

// countOpen returns the number of QoS 1 and 2 messages that the relay has read from the outbox and not completed.
func (r *relay) countOpen() int {
	n := len(r.deferred) + len(r.inflight) + len(r.releasing)
	for _, m := range r.waiting {
		if m.queuedQoS > 0 {
			n++
		}
	}
	for _, h := range r.holds {
		if n += len(h.messages); h.trying {
			n--
		}
	}
	for _, s := range r.triage.suspects {
		if _, sent := r.inflight[s.PacketID]; s.present && !sent {
			n++
		}
	}
	return n
}
