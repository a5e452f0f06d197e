//go:build linux

package main

import "time"

// ackPolicy says when subscribers acknowledge. All times are in milliseconds, and the zero value means at once.
type ackPolicy struct {
	delay int // added to every acknowledgment, like the round trip of a network
	work  int // for each message, one after the other
	flush int // acknowledgments are sent only at multiples of this interval
}

// delayedAck is an acknowledgment that is not due yet.
type delayedAck struct {
	due  time.Duration // since the epoch
	kind byte
	id   uint16
}

// acknowledge sends an acknowledgment, or schedules it.
func (s *subscriber) acknowledge(kind byte, id uint16) {
	t := s.t
	if t.ackPolicy == (ackPolicy{}) {
		s.out = appendAck(s.out, kind, id)
		s.touch()
		return
	}
	s.busyUntil = max(s.busyUntil, time.Since(t.epoch))
	if kind != tPubcomp {
		s.busyUntil += time.Duration(t.work) * time.Millisecond
	}
	due := s.busyUntil
	if interval := time.Duration(t.flush) * time.Millisecond; interval > 0 {
		due = due.Truncate(interval) + interval
	}
	s.delayed = append(s.delayed, delayedAck{due + time.Duration(t.delay)*time.Millisecond, kind, id})
	t.mostInflight = max(t.mostInflight, len(s.delayed))
}

// sendDueAcks sends the scheduled acknowledgments that are due, and returns how long the loop may sleep. After the measurement all
// are due, so that the backlog of a slow subscriber does not count as lost.
func (t *traffic) sendDueAcks() time.Duration {
	wait, now := maxWait, time.Duration(t.now)
	if t.ackPolicy == (ackPolicy{}) {
		return wait
	}
	for _, s := range t.subC {
		for ; len(s.delayed) > 0 && (s.delayed[0].due <= now || !t.running); s.delayed = s.delayed[1:] {
			s.out = appendAck(s.out, s.delayed[0].kind, s.delayed[0].id)
			s.touch()
		}
		if len(s.delayed) > 0 {
			wait = min(wait, s.delayed[0].due-now)
		}
	}
	if !t.running {
		t.ackPolicy = ackPolicy{}
	}
	return wait
}

// burstEvents limits the events of a round in a burst, so that the subscribers are read often.
const burstEvents = 64

// drainSubscribers reads all that the subscribers have received. A real back end does not share a thread with its fleet, so it must
// not wait for its turn among thousands of publishers.
func (t *traffic) drainSubscribers() {
	for _, s := range t.subC {
		for !s.closed {
			before := t.received
			s.read()
			if t.received == before {
				break
			}
		}
	}
}
