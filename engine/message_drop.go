package engine

import "github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"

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
