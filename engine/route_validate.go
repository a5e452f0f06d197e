package engine

import (
	"context"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// A Validator is a [Deriver] that also checks payloads. It sees a message after the Publish hooks, and before the Accepted hooks
// and the retainer. The engine may skip the call if Match returns nil for the topic.
type Validator interface {
	Deriver
	// Validate returns nil if m may be published. If quick is set, it may instead report that the check is too slow for an
	// event loop. It is then called again on another goroutine, as for [ErrOffload].
	Validate(m *Message, quick bool) (invalid *InvalidPayload, slow bool)
}

// An EarlyValidator is a [Validator] that also checks wills and delayed messages when they arrive, so that their sender learns the
// result. They have not passed the Publish hooks yet, and are validated again when they are published. quick and slow are as
// for Validate.
type EarlyValidator interface {
	Validator
	// ValidateWill returns nil if a client may connect with the will m.
	ValidateWill(m *Message, quick bool) (invalid *InvalidPayload, slow bool)
	// ValidateDelayed returns nil if m may be accepted for later publication. Its topic begins with $delayed/, unless the
	// caller is Engine.ValidateEarly.
	ValidateDelayed(m *Message, quick bool) (invalid *InvalidPayload, slow bool)
}

// A WaitingValidator is an [EarlyValidator] whose slow checks take turns, for example to limit their memory.
type WaitingValidator interface {
	EarlyValidator
	// Waiting returns the validator for the calls that may block, because they delay only the sender of the message.
	Waiting() EarlyValidator
}

// orWaiting returns the form of v that may block, if it has one and mayWait is set.
func orWaiting[V Validator](v V, mayWait bool) V {
	if mayWait {
		if w, ok := any(v).(WaitingValidator); ok {
			return w.Waiting().(V)
		}
	}
	return v
}

// InvalidPayload is the reason why a [Validator] rejects a message. An MQTT 5 publisher gets PayloadFormatInvalid. An MQTT 3.x
// publisher gets a normal acknowledgement, because it would otherwise send the message again forever.
type InvalidPayload struct {
	Summary    string // for the event log; it must not quote the payload
	Reason     string // for the publisher; a valid MQTT string
	Disconnect bool   // also ends the connection of a client
}

// Error returns e.Reason.
func (e *InvalidPayload) Error() string { return e.Reason }

// Unwrap returns packet.PayloadFormatInvalid.
func (e *InvalidPayload) Unwrap() error { return packet.PayloadFormatInvalid }

// screenAndRoute passes b.msg to the Validator and the Accepted hooks, and then routes it.
func (c *Conn) screenAndRoute(b *Batch, p *packet.Publish, en *topicEntry) Next {
	h, m := b.e.hooks.Load(), &b.msg
	m.Inside = c.l.outbox != nil
	if h.validator != nil && b.derives(en) {
		if b.role == eventLoop && !b.hasBudget() {
			return c.postponeRouting(b, p, inNextRound, (*Conn).screenAndRoute)
		}
		invalid, slow := orWaiting(h.validator, b.derivation.mayWait).Validate(m, !b.derivation.offloaded)
		if slow || invalid != nil { // any other message goes on to Batch.derive
			b.chargePlugins(m)
		}
		switch {
		case slow:
			return c.offloadPublish(b, p, (*Conn).screenAndRoute)
		case b.derivation.isOrphaned():
			return c.dropAbandoned(b, p)
		case invalid != nil:
			return c.rejectInvalid(b, p, invalid)
		}
	}
	b.accept(h, m)
	return c.route(b, p, en)
}

// screenWill passes the will of an admitted client to v, and then continues the login.
func (c *Conn) screenWill(b *Batch, hs *handshake, v EarlyValidator, m *Message) Next {
	invalid, slow := v.ValidateWill(m, true)
	proceed := func(b *Batch) Next {
		if invalid != nil {
			hs.why = invalid.Summary
			return c.refuse(b, packet.PayloadFormatInvalid)
		}
		return c.seekSession(b, hs)
	}
	if !slow {
		return proceed(b)
	}
	return c.runBlocking(nil, func(context.Context) func(*Batch) Next {
		invalid, _ = orWaiting(v, true).ValidateWill(m, false)
		return proceed
	})
}

// screensDelayed reports whether a message on the topic has to be passed to ValidateDelayed.
func (h *hookSet) screensDelayed(name string) bool {
	return h.early != nil && strings.HasPrefix(name, topic.DelayedPrefix)
}

// screenDelayed passes b.msg to the EarlyValidator of h, and then to the Publish hooks from index first.
func (c *Conn) screenDelayed(b *Batch, p *packet.Publish, en *topicEntry, h *hookSet, first int) Next {
	b.msg.Inside = c.l.outbox != nil
	switch invalid, slow := orWaiting(h.early, b.derivation.mayWait).ValidateDelayed(&b.msg, !b.derivation.offloaded); {
	case slow:
		return c.offloadPublish(b, p, func(c *Conn, b *Batch, p *packet.Publish, en *topicEntry) Next {
			return c.screenDelayed(b, p, en, h, first)
		})
	case b.derivation.isOrphaned():
		return c.dropAbandoned(b, p)
	case invalid != nil:
		return c.rejectInvalid(b, p, invalid)
	}
	en, next := c.runPublishHooks(b, p, en, h.publish, first)
	if en == nil {
		return next
	}
	return c.screenAndRoute(b, p, en)
}

// TakeInvalid reports whether the Validator has rejected a message of c since the last call. It is for gateways that answer
// messages with QoS 0, and may be called from any goroutine.
func (c *Conn) TakeInvalid() bool { return c.activity.And(^inputInvalid)&inputInvalid != 0 }

// accept calls the Accepted hooks.
func (b *Batch) accept(h *hookSet, m *Message) {
	for _, accepted := range h.accepted {
		accepted(m)
	}
	b.stage(message.StateOf(m).Staged)
}

// rejectInvalid is reject for a message that the Validator has rejected.
func (c *Conn) rejectInvalid(b *Batch, p *packet.Publish, invalid *InvalidPayload) Next {
	const code = packet.PayloadFormatInvalid
	c.activity.Or(inputInvalid)
	c.reportRejection(b, code, invalid.Summary)
	if !c.acknowledgeWithReason(b, p, code, invalid.Reason) {
		c.acknowledge(b, p, code, nil)
	}
	if invalid.Disconnect && c.l.outbox == nil {
		c.end(b, ending{reason: ReasonInvalid, code: code, text: invalid.Reason, detail: invalid.Summary})
		return Stop
	}
	return ReadOn
}

// acknowledgeWithReason sends a failure code with a reason string. It does nothing and returns false if the client would not
// accept that packet [MQTT-3.1.2-29] [MQTT-3.4.2-2] [MQTT-3.5.2-2].
func (c *Conn) acknowledgeWithReason(b *Batch, p *packet.Publish, code packet.ReasonCode, reason string) bool {
	ack, sent := packet.Ack{Kind: packet.TypePuback, PacketID: p.PacketID, Code: code, Reason: reason}, PacketsPubackSent
	if p.QoS == 2 {
		ack.Kind, sent = packet.TypePubrec, PacketsPubrecSent
	}
	if p.QoS == 0 || !c.problemInfo {
		return false
	}
	encoded := ack.Append(nil, c.version)
	if c.tooLarge(encoded) {
		return false
	}
	if p.QoS == 2 {
		c.session.forgetQoS2(p.PacketID)
	}
	b.counts[sent]++
	c.traceOut(b, ack.Kind, p.PacketID, code)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queueAcks(b)
	c.queueWait(b, wait{kind: ack.Kind, id: p.PacketID}, encoded)
	return true
}

// ValidateEarly returns the *[InvalidPayload] with which [Engine.Publish] would reject m, as far as the [EarlyValidator] can tell
// without calling the Publish hooks. It may block, and publishes nothing.
func (e *Engine) ValidateEarly(m *Message) error {
	v := e.hooks.Load().early
	if v == nil {
		return nil
	}
	inside := *m
	inside.Inside = true
	if invalid, _ := orWaiting(v, true).ValidateDelayed(&inside, false); invalid != nil {
		return invalid
	}
	return nil
}
