package engine

import (
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// BackupKind is the type of a [BackupItem]. The numbers appear in backup files, and are never reused.
type BackupKind byte

// The kinds of items. Each comment names the fields of [BackupItem] that are set.
const (
	// BackupNote is opaque to the engine, except for [BackupItem.IsGap]: Name, Data.
	BackupNote BackupKind = 1
	// BackupRetained is a retained message: Message, Stamp. An empty payload stands for a tombstone.
	BackupRetained BackupKind = 2
	// BackupPart starts the sessions and queues of one engine: Name.
	BackupPart BackupKind = 3
	// BackupSession starts a session: Session. Its ExpireAt and WillAt are the nanoseconds that remain, or 0 for never.
	BackupSession BackupKind = 4
	// BackupOutbox starts an outbox: Name.
	BackupOutbox BackupKind = 5
	// BackupMessage is a message that several deliveries refer to: Message. They are numbered from 1 in each part and round.
	BackupMessage BackupKind = 6
	// BackupDelivery belongs to the last session or outbox: Delivery, Sent. Message is set unless Delivery.Message is the
	// number of a BackupMessage or Delivery.Recorded is set.
	BackupDelivery BackupKind = 7
	// BackupShared is a message for any member of a share group: Message, and the group's subscription as Name.
	BackupShared BackupKind = 8
	// BackupDelayed is a delayed message: Message, Due.
	BackupDelayed BackupKind = 9
	// BackupResume continues the deliveries of an earlier session of the part: its client ID as Name. An outbox is continued by
	// another BackupOutbox.
	BackupResume BackupKind = 10
	// BackupRoundEnd says that no later delivery refers to the numbered messages so far. It has no fields.
	BackupRoundEnd BackupKind = 11
)

// BackupItem is one element of a backup. [Snapshot.Items] produces them, and [Restore.Add] consumes them.
type BackupItem struct {
	Kind     BackupKind
	Name     string
	Data     []byte
	Session  *StoredSession // with its subscriptions, but without deliveries and releases
	Message  *Message
	Delivery StoredDelivery // without Body and At; Seq is 0 at QoS 0
	Sent     bool           // the client may have received the delivery
	Stamp    Stamp
	Due      int64 // Unix time in nanoseconds
}

// noteGap names the note whose Data is the decimal offset of a gap.
const noteGap = "gap"

// IsGap reports whether x marks missing messages in the stream to which the next delivery would belong.
func (x *BackupItem) IsGap() bool { return x.Kind == BackupNote && x.Name == noteGap }

// Validate returns an error if an engine cannot have produced the item.
func (x *BackupItem) Validate() error {
	if m := x.Message; m != nil && (!topic.ValidName(m.Topic) || !m.QoS.Valid()) {
		return fmt.Errorf("message on %.80q: %w", m.Topic, ErrBadTopic)
	}
	switch d := &x.Delivery; x.Kind {
	case BackupSession:
		return validateBackupSession(x.Session)
	case BackupDelivery:
		if !d.QoS.Valid() || d.Recorded && d.QoS != 2 || d.QoS == 0 && x.Sent {
			return errors.New("a delivery's state does not match its QoS")
		}
	}
	return nil
}

func validateBackupSession(s *StoredSession) error {
	if s.ClientID == "" || !kindOf(s.ClientID).has(hasHome) || s.Expiry == 0 || s.ExpireAt < 0 || s.WillAt < 0 ||
		s.Will != nil && !topic.ValidName(s.Will.Message.Topic) {
		return fmt.Errorf("invalid session %.80q", s.ClientID)
	}
	for _, u := range s.Subscriptions {
		if !topic.ValidFilter(bareFilter(u.Filter)) || u.ID > packet.MaxSubscriptionID || !u.Parts.IsValid() || !u.GroupGrants.IsValid() {
			return fmt.Errorf("subscription %.80q: %w", u.Name(), ErrBadTopic)
		}
	}
	return nil
}

// BackupCounts counts sessions and messages by kind.
type BackupCounts struct {
	Sessions int64
	Queued   int64 // in the queues and in-flight windows of sessions
	Retained int64
	Delayed  int64
	Outbound int64 // in outboxes
	Expired  int64 // left out by a restore because their expiry interval had passed
	Dropped  int64 // left out by a restore because their session or share group was gone
	Streams  int64
	Recorded int64 // in streams
}

// IsStream reports whether x is the session that holds the messages of a stream.
func (x *BackupItem) IsStream() bool {
	return x.Kind == BackupSession && kindOf(x.Session.ClientID) == kindStream
}

// IsWill reports whether x is a session that only carries the will of a client without a persistent session.
func (x *BackupItem) IsWill() bool { return x.Kind == BackupSession && x.Session.isWillCarrier() }

// Contents counts the persistent sessions and the messages that a backup would include. It omits Queued. A stream that has
// messages counts in both Streams and Sessions.
func (e *Engine) Contents() (n BackupCounts) {
	e.eachSession(func(s *Session) {
		if s.outbox != nil {
			n.Outbound += int64(s.outbox.Info().Len)
		} else if s.kind.has(isClient) && s.isPersistent() {
			n.Sessions++
		}
	})
	for _, x := range e.Streams().Local() {
		n.Streams += min(x.Messages, 1)
	}
	n.Sessions += n.Streams
	e.retainer.eachBackedUp(func(*retained.Entry) { n.Retained++ })
	waiting, _ := e.Delayed()
	n.Delayed = int64(waiting)
	return n
}

// eachSession calls f for every entry of the session table, with no lock held.
func (e *Engine) eachSession(f func(*Session)) {
	for some := e.sessions.chunkFrom(""); len(some) > 0; some = e.sessions.chunkFrom(some[len(some)-1].clientID + "\x00") {
		for _, s := range some {
			f(s)
		}
	}
}

// eachBackedUp calls f for every retained message except those that the broker publishes about itself.
func (r *retainer) eachBackedUp(f func(*retained.Entry)) {
	for found := range r.table.Chunks {
		for _, v := range found {
			if !v.Msg.Sys && !isSys(v.Msg.Topic) {
				f(v)
			}
		}
	}
}
