package coapnet

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"
)

// Errors of a transmission.
var (
	ErrTimeout = errors.New("the device did not respond")
	ErrReset   = errors.New("the device rejected the message with a reset")
)

// Transmission is a confirmable message that is retransmitted until the peer acknowledges it (RFC 7252, 4.2).
type Transmission struct {
	peer  *Peer // nil after the transmission has ended
	m     Message
	done  func(ack *Message, err error)
	timer *Timer
}

type transmissionKey struct {
	peer *Peer
	id   int32
}

// Confirm sends m as a confirmable message. done is called once, asynchronously, with the acknowledgment, ErrReset or
// ErrTimeout.
func (p *Peer) Confirm(m *Message, done func(ack *Message, err error)) *Transmission {
	t := &Transmission{m: *m, done: done}
	t.m.Type, t.m.MessageID = message.Confirmable, p.nextID()
	t.begin(p)
	return t
}

// Tell sends m once, as a non-confirmable message.
func (p *Peer) Tell(m *Message) {
	m.Type, m.MessageID = message.NonConfirmable, p.nextID()
	p.answer(m.Encode())
}

func (t *Transmission) key() transmissionKey { return transmissionKey{t.peer, t.m.MessageID} }

func (t *Transmission) begin(p *Peer) {
	t.peer = p.Hold()
	p.e.sent[t.key()] = t
	t.try(0, ackTimeout+rand.N(ackTimeout/2))
}

func (t *Transmission) try(n int, wait time.Duration) {
	p := t.peer
	t.timer = p.e.After(wait, func() {
		if n < maxRetransmit {
			t.try(n+1, 2*wait)
			return
		}
		t.Cancel()
		t.done(nil, ErrTimeout)
	})
	if datagram := t.m.Encode(); !p.write(datagram) {
		p.challenge(func() {
			if t.peer == p {
				p.write(datagram)
			}
		})
	}
}

// Move continues the transmission at the device's new address. The message ID stays the same, so the device can detect
// a duplicate. t may be nil or already ended.
func (t *Transmission) Move(to *Peer) {
	if t != nil && t.peer != nil && t.peer != to {
		t.Cancel()
		to.guessed = true // the old address knows the ID, so echoing it proves nothing
		t.begin(to)
	}
}

// Cancel ends the transmission without calling done. t may be nil or already ended.
func (t *Transmission) Cancel() {
	if t == nil || t.peer == nil {
		return
	}
	t.timer.Stop()
	if sent := t.peer.e.sent; sent[t.key()] == t {
		delete(sent, t.key())
	}
	t.peer.Release()
	t.peer = nil
}

// confirmed handles an acknowledgment or a reset. Neither is ever answered.
func (e *Endpoint) confirmed(p *Peer, m *Message) {
	t := e.sent[transmissionKey{p, m.MessageID}]
	if t == nil && m.MessageID != int32(p.ping) {
		p.guessed = true
		return
	}
	t.Cancel()
	p.prove()
	switch {
	case t == nil:
	case m.Type == message.Reset:
		t.done(nil, ErrReset)
	default:
		t.done(m, nil)
	}
}
