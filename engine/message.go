package engine

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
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

// The reasons that Hooks.DroppedFor reports. Hooks.Lost gets all but DropNoSubscribers and DropAccessUnknown, which concern no
// subscriber. No hook gets DropConnectionEnded, because those messages were not decoded.
const (
	DropNoSubscribers = "no_subscribers"
	DropQueueFull     = "queue_full"
	DropOutputFull    = "output_full" // QoS 0 for a connected client whose queue is full
	DropExpired       = "expired"
	DropTooLarge      = "too_large" // larger than the client's Maximum Packet Size
	DropSessionEnded  = "session_ended"
	DropOffline       = "offline" // QoS 0 for an offline session without Zone.StoreQoS0
	DropMemory        = "memory"  // QoS 0 under memory pressure
	DropDenied        = "denied"
	DropDeclined      = "declined"       // passed to Conn.Decline
	DropAccessUnknown = "access_unknown" // QoS 0 or a will whose access rules could not be fetched
	DropInterrupted   = "interrupted"    // QoS 0 that was being forwarded to a moved session when its link broke

	DropConnectionEnded = "connection_ended" // read from a client whose connection the engine ended before their turn
)

// dropReason says how a reason for dropping a message is counted and explained.
type dropReason struct {
	name    string
	metrics []Metric // each of them counts the message
	fate    Fate     // what Engine.Foresee predicts; FateNone if it cannot know
	text    string
}

// dropReasons has a row for each Drop constant. It is searched in order, so the reasons of an overload come first.
var dropReasons = [...]dropReason{
	{DropNoSubscribers, []Metric{MessagesDropped, MessagesUnmatched}, FateNone, "no subscription matches the topic"},
	{DropQueueFull, []Metric{MessagesDropped}, FateQueueFull, "the client's queue is full"},
	{DropOutputFull, []Metric{MessagesDropped, OutputDropped}, FateOutputFull, "the client reads too slowly for QoS 0"},
	{DropOffline, []Metric{MessagesDropped}, FateOffline, "QoS 0 message for an offline client"},
	{DropMemory, []Metric{MessagesDropped, MemoryRejected}, FateNone, "QoS 0 message dropped near the node's memory limit"},
	{DropExpired, []Metric{MessagesExpired}, FateNone, "the message expired"},
	{DropTooLarge, []Metric{OutputTooLarge}, FateTooLarge, "the message exceeds the client's maximum packet size"},
	{DropSessionEnded, []Metric{MessagesDropped}, FateNone, "the session ended"},
	{DropDenied, []Metric{MessagesDropped}, FateNone, "the access rules do not allow the client to read the topic"},
	{DropDeclined, []Metric{MessagesDropped}, FateNone, "the client declined the message, and no other member of a shared subscription took it"},
	{DropAccessUnknown, []Metric{MessagesDropped}, FateNone, "the access rules for the message could not be fetched"},
	{DropInterrupted, []Metric{MessagesDropped}, FateNone, "QoS 0 message not repeated after a broken link between nodes, because the client may have it"},
	{DropConnectionEnded, []Metric{MessagesDropped, InputDropped}, FateNone, "the node ended the publisher's connection before the message's turn"},
}

// dropReasonOf returns the row of a Drop constant. A reason that has none is still counted.
func dropReasonOf(name string) *dropReason {
	for i := range dropReasons {
		if dropReasons[i].name == name {
			return &dropReasons[i]
		}
	}
	return &dropReason{name: name, metrics: []Metric{MessagesDropped}, text: name}
}

// DescribeDrop explains one of the Drop constants to an operator. It returns any other reason unchanged.
func DescribeDrop(reason string) string { return dropReasonOf(reason).text }

// countDrops counts n messages that were dropped for the given reason.
func (b *Batch) countDrops(reason string, n int) {
	for _, m := range dropReasonOf(reason).metrics {
		b.counts[m] += int64(n)
	}
}

// droppedForAll reports a message to the hooks that was dropped before it had a recipient.
func (b *Batch) droppedForAll(m *Message, reason string) {
	for _, h := range b.e.hooks.Load().dropped {
		h(ClientName{}, m, reason)
	}
}

// dropped counts a dropped delivery and records it for the hooks. The caller keeps its reference to m. s may be nil; see
// Session.asRecipient.
func (b *Batch) dropped(s *Session, m *refMessage, reason string) {
	if reason == dropWithheld {
		b.withhold(s, m.Topic)
		return
	}
	to := s.asRecipient(reason)
	switch {
	case reason != DropSessionEnded:
		b.countDrops(reason, 1)
	case (to.kind == kindLink || to.lost) && m.Topic != linkproto.NoTopic:
		b.countLostMessages(1)
	case to.kind.has(isClient) && !isUncounted(&m.Message): // deleting an outbox or a stream is meant to delete its messages
		b.countDrops(reason, 1)
	}
	if to.kind == kindLink {
		b.e.cluster.repairDrop(b, s, &m.Message, reason)
		return
	}
	if to.kind == kindStream && reason == DropMemory { // the session is locked, so the gap cannot be marked here
		b.e.streams.addUnsent(unsentKey{stream: s.streamName()})
	}
	if !to.kind.has(isClient) {
		s.noteConnectorLoss(&m.Message, reason, 1)
		return
	}
	s.countUnfit(1, reason)
	b.e.tenants.countDropped(to.clientID, 1)
	hooks := b.e.hooks.Load()
	for _, h := range hooks.lost {
		h(to.clientID, m.Topic, reason)
	}
	if len(hooks.dropped) > 0 {
		b.events = append(b.events, event{kind: evDropped, s: s, m: m.Ref(), reason: reason})
	}
}

// droppedUnread is Batch.dropped for n messages that are in pages. Only Hooks.Lost learns of them, without a topic.
func (b *Batch) droppedUnread(s *Session, n int, reason string) {
	to := s.asRecipient(reason)
	if to.lost {
		b.countLostMessages(n)
	} else {
		b.countDrops(reason, n)
	}
	s.noteConnectorLoss(nil, reason, n)
	if to.kind.has(isClient) && to.clientID != "" {
		s.countUnfit(n, reason)
		b.e.tenants.countDropped(to.clientID, n)
		for _, h := range b.e.hooks.Load().lost {
			for range n {
				h(to.clientID, "", reason)
			}
		}
	}
}

// countUnfit counts n dropped deliveries for [Vitals.Unfit], if it covers their reason. s may be nil.
func (s *Session) countUnfit(n int, reason string) {
	if s != nil && (reason == DropExpired || reason == DropTooLarge) {
		s.unfit.Add(uint32(n))
	} else if s != nil && reason == DropDenied {
		s.ensureAccess().denied.Add(int64(n))
	}
}
