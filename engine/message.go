package engine

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Message is an application message. Once it is published, only a Publish hook may change it, during the call. A
// Message that is passed to a hook, including its slices, is valid only during that call. Use its Clone method to keep it.
//
// Its fields are:
//
//	Topic       string
//	Payload     []byte
//	QoS         packet.QoS
//	Retain      bool
//	Sys         bool       // published by the broker itself; skips Publish hooks and is neither persisted nor replicated
//	Dup         bool       // the DUP flag as received; never forwarded [MQTT-3.3.1-3]
//	Inside      bool       // published by Engine.Publish or an outbox, so From is a label and not a client ID
//	HasUsername bool       // Username is set
//	HasExpiry   bool
//	Expiry      uint32     // message expiry interval in seconds from At [MQTT-3.3.2-5]
//	From        string     // the publisher's client ID, or a label if the publisher is not a client
//	Username    string     // the publisher's username
//	At          time.Time  // wall time at which the broker received the message
//	Properties  []byte     // encoded MQTT 5.0 properties, except topic alias, expiry and subscription identifiers
//
// Its methods are:
//
//	func (m *Message) Clone() *Message            // returns a deep copy of m
//	func (m *Message) Expired(now time.Time) bool // reports whether the message expiry interval has passed at the wall time now
type Message = message.Message

// refMessage is the single copy of a message that all queues, windows and outputs share.
type refMessage = message.Ref

// A limit names the resource that a rejected message would have exceeded. The empty limit is none.
type limit string

const (
	limitStore   limit = "the message store is full or failing"
	limitLink    limit = "the queue for another node is full"
	limitMemory  limit = "the node is near its memory limit"
	limitQueue   limit = "the queue of a subscriber is full"
	limitShare   limit = "the publisher or a subscriber has reached its share of the message store"
	limitPeer    limit = "another node has no room for the message"
	limitDelayed limit = "the limit on the number or size of delayed messages is reached"
	limitHook    limit = "a plugin cannot process messages at present"

	limitRetainedSize  limit = "the payload of the retained message exceeds retainer.max_payload_size"
	limitRetainedCount limit = "the number of retained messages has reached retainer.max_retained_messages"
)

// hookLimits are the limits at which a Publish hook or Engine.Delay rejects a message. message.Flags.Rejected is an index into them.
var hookLimits = [...]limit{"", limitStore, limitMemory, limitDelayed, limitRetainedSize, limitRetainedCount, limitShare, limitHook}

func setExceeded(m *Message, l limit) {
	message.FlagsOf(m).Rejected = uint8(slices.Index(hookLimits[:], l))
}

func exceededByHook(m *Message) limit { return hookLimits[message.FlagsOf(m).Rejected] }

// isUncounted reports whether deliveries of m are excluded from the metrics, as those of $SYS topics are.
func isUncounted(m *Message) bool { return isSys(m.Topic) }

func isSys[S ~string | ~[]byte](s S) bool { return topic.IsSys(s) }

func levels[S ~string | ~[]byte](s S) int { return topic.Levels(s) }
