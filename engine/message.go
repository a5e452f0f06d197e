package engine

import (
	"math"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Message is an application message. Once it is published nobody may change it, except a Publish hook while it is
// called. A Message that a hook is given, and what it points to, is valid during that call only: Clone it to keep it.
type Message struct {
	Topic   string
	Payload []byte
	QoS     packet.QoS
	Retain  bool
	Sys     bool // the broker's own: not counted, and delivered below $SYS without counting
	Dup     bool // as received; never passed on [MQTT-3.3.1-3]

	Inside      bool // by Engine.Publish or an outbox, and by no client: From is a label then
	HasUsername bool // there is a Username
	HasExpiry   bool
	unattended  bool      // as for Batch.inject
	Expiry      uint32    // message expiry interval, seconds from At [MQTT-3.3.2-5]
	From        string    // client id of the publisher, or a label for publishers that are no clients
	Username    string    // of the publisher
	At          time.Time // when the broker took it
	Properties  []byte    // further properties of 5.0 to forward, encoded: no topic alias, message expiry, identifiers

	skew   int64    // At minus the instant of reception; see engine_time.go
	stamp  Stamp    // of a retained message that other nodes hear of
	staged Position // what hooks have staged for it; see also hookLimits
}

// A limit names the resource that a rejected message would have exceeded. The empty limit is none.
type limit string

const (
	limitStore   limit = "the message store is full or failing"
	limitLink    limit = "the queue for another node is full"
	limitMemory  limit = "the node is near its memory limit"
	limitDelayed limit = "the limit on the number or size of delayed messages is reached"
)

// hookLimits are the limits at which Engine.Delay rejects a message. It reports them to the publish path through
// Message.staged, as the highest positions, so that a Message needs no further field.
var hookLimits = [...]limit{limitStore, limitMemory, limitDelayed}

func (m *Message) setExceeded(l limit) {
	m.staged = math.MaxUint64 - Position(slices.Index(hookLimits[:], l))
}

func (m *Message) exceeded() limit {
	if i := math.MaxUint64 - m.staged; i < Position(len(hookLimits)) {
		return hookLimits[i]
	}
	return ""
}

// Clone gives a copy of m that shares nothing with it but strings.
func (m *Message) Clone() *Message {
	c := *m
	c.Payload = append([]byte(nil), m.Payload...)
	if len(m.Properties) > 0 {
		c.Properties = append([]byte(nil), m.Properties...)
	}
	return &c
}

// Expired reports whether the message expiry interval of m is over at now [MQTT-3.3.2-5].
func (m *Message) Expired(now time.Time) bool {
	return m.HasExpiry && now.Sub(m.At) >= time.Duration(m.Expiry)*time.Second
}

// remaining is the message expiry interval that is left at now, ns since the epoch, in seconds; 0 when it is over
// [MQTT-3.3.2-6].
func (m *Message) remaining(now int64) uint32 {
	waited := (now - m.received()) / int64(time.Second)
	switch {
	case waited <= 0:
		return m.Expiry
	case waited >= int64(m.Expiry):
		return 0
	}
	return m.Expiry - uint32(waited)
}

// expired is Expired in ns since the epoch.
func (m *Message) expired(now int64) bool {
	return m.HasExpiry && now-m.received() >= int64(m.Expiry)*int64(time.Second)
}

// uncounted reports whether deliveries of m do not count in the metrics: those below $SYS do not.
func (m *Message) uncounted() bool { return isSys(m.Topic) }

func isSys[S ~string | ~[]byte](s S) bool { return topic.IsSys(s) }

func levels[S ~string | ~[]byte](s S) int { return topic.Levels(s) }
