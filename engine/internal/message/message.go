// Package message has the engine's application message, and the reference-counted copy of it that all queues and outputs share.
//
// The engine exports Message under an alias, so each of its methods is public. What only the engine may use is a function.
package message

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/steady"
)

// Message is an application message. Once it is published, only a Publish hook may change it, during the call. A
// Message that is passed to a hook, including its slices, is valid only during that call. Use [Message.Clone] to keep
// it.
type Message struct {
	Topic   string
	Payload []byte
	QoS     packet.QoS
	Retain  bool
	Sys     bool // published by the broker itself; skips Publish hooks and is neither persisted nor replicated
	Dup     bool // the DUP flag as received; never forwarded [MQTT-3.3.1-3]

	Inside      bool // published by Engine.Publish or an outbox, so From is a label and not a client ID
	HasUsername bool // Username is set
	HasExpiry   bool
	flags       Flags     // here, because it fits into the padding
	Expiry      uint32    // message expiry interval in seconds from At [MQTT-3.3.2-5]
	From        string    // the publisher's client ID, or a label if the publisher is not a client
	Username    string    // the publisher's username
	At          time.Time // wall time at which the broker received the message
	Properties  []byte    // encoded MQTT 5.0 properties, except topic alias, expiry and subscription identifiers

	state State
}

// Clone returns a deep copy of m.
func (m *Message) Clone() *Message {
	c := *m
	c.Payload = append([]byte(nil), m.Payload...)
	if len(m.Properties) > 0 {
		c.Properties = append([]byte(nil), m.Properties...)
	}
	return &c
}

// Expired reports whether the message expiry interval of m has passed at the wall time now [MQTT-3.3.2-5].
func (m *Message) Expired(now time.Time) bool {
	return m.HasExpiry && now.Sub(m.At) >= time.Duration(m.Expiry)*time.Second
}

// Position is an offset in a store's journal. It grows with the number of bytes staged, and 0 precedes every change.
type Position uint64

// Flags say how the engine treats a message while it publishes it.
type Flags struct {
	Unattended bool  // no publisher could retry it
	MustRetain bool  // it has passed the retainer's limits, and is acknowledged
	Rejected   uint8 // the limit at which a hook's call into the engine has rejected it, or 0
	Declined   bool  // the members of its share group on another node may not receive it
	History    bool  // a stream had it at the start, so At does not follow the steps of the clock
}

// State is what the engine knows about a message besides its content.
type State struct {
	Skew     int64         // Message.At minus the instant of its reception on the engine's timeline
	Restored *steady.Clock // that timeline, if an earlier process has recorded At; it may learn that the message is older
	Stamp    hlc.Timestamp // of a retained message that is replicated
	Staged   Position      // the position of what hooks have staged for it
}

// FlagsOf returns the flags of m.
func FlagsOf(m *Message) *Flags { return &m.flags }

// StateOf returns the state of m.
func StateOf(m *Message) *State { return &m.state }

// Size returns the size that m contributes to a queue.
func Size(m *Message) int { return len(m.Topic) + len(m.Payload) + len(m.Properties) }

// Received returns the instant at which the broker received m.
func Received(m *Message) int64 {
	wall := m.At.UnixNano()
	if m.state.Restored != nil {
		return m.state.Restored.Recall(wall, wall-m.state.Skew)
	}
	return wall - m.state.Skew
}

// SetSkew records that m.At is on this process's clock, which had the given skew.
func SetSkew(m *Message, skew int64) { m.state.Skew, m.state.Restored = skew, nil }

// ExpiresAt returns the instant at which m expires, or 0.
func ExpiresAt(m *Message) int64 {
	if !m.HasExpiry {
		return 0
	}
	return Received(m) + int64(m.Expiry)*int64(time.Second)
}

// IsExpired is like [Message.Expired] for an instant on the engine's timeline.
func IsExpired(m *Message, now int64) bool {
	return m.HasExpiry && now-Received(m) >= int64(m.Expiry)*int64(time.Second)
}

// Remaining returns the seconds left of the message expiry interval at the instant now, or 0 if it has passed
// [MQTT-3.3.2-6].
func Remaining(m *Message, now int64) uint32 {
	waited := (now - Received(m)) / int64(time.Second)
	switch {
	case waited <= 0:
		return m.Expiry
	case waited >= int64(m.Expiry):
		return 0
	}
	return m.Expiry - uint32(waited)
}
