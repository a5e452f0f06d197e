package engine

import "strings"

// sessionKind says whom a session belongs to. Its bits are the traits of that kind, so a question about a session costs one
// comparison. Ask for a trait where there is one, so that a new kind needs only a new row in the table below.
type sessionKind uint8

// The traits of a kind.
const (
	isClient      sessionKind = 1 << iota // it is listed, counted, subject to the clients' limits, and reported to hooks
	hasHome                               // it is in the registry, and can move to another node
	canPage                               // its queue can grow on disk
	getsRetained                          // a new subscription gets the matching retained messages
	sweepsExpired                         // expired messages leave its queue before a consumer reaches them
	limitsQoS0                            // QoS 0 messages have a lower queue limit than others
	hasWatermarks                         // a queue near its limit raises the watermark alarm
	hasOffsets                            // readers see its sequence numbers, so they must ascend along the queue
)

// The kinds of session. design/DESIGN.md describes them.
const (
	kindClient              = isClient | hasHome | canPage | getsRetained | sweepsExpired | limitsQoS0 | hasWatermarks
	kindLink                = sweepsExpired | limitsQoS0
	kindOutbox              = canPage | getsRetained | sweepsExpired | hasWatermarks
	kindStream              = hasHome | canPage | hasOffsets
	kindReplies sessionKind = 0
)

func (k sessionKind) has(trait sessionKind) bool { return k&trait != 0 }

// kindOf returns the kind of the session with a client ID. The store, backups and other nodes know only that ID.
func kindOf(clientID string) sessionKind {
	switch {
	case !isLinkID(clientID):
		return kindClient
	case strings.HasPrefix(clientID, outboxPrefix):
		return kindOutbox
	case strings.HasPrefix(clientID, streamPrefix):
		return kindStream
	case clientID == repliesID:
		return kindReplies
	}
	return kindLink
}

// newSession returns an offline session with the identity in x, which it does not keep. Only a client gets the given zone. The
// session is in no table and has no deadlines yet.
//
// Only a client has a username. In its place, the stored form has a link's epoch, or the note of an outbox or a stream.
func (e *Engine) newSession(x *StoredSession, zone *zoneRef) *Session {
	s := &Session{
		e: e, kind: kindOf(x.ClientID), clientID: x.ClientID, createdAt: x.CreatedAt, cleanStart: x.CleanStart,
		expiry: x.Expiry, fence: x.Fence,
	}
	s.timer.Owner = s
	switch s.kind {
	case kindClient:
		s.username, s.hasUsername = x.Username, x.HasUsername
		_, s.proof = cutProof(x.Zone)
		if x.BlockedAt != 0 {
			s.restoreWait(x.BlockedAt)
		}
	case kindLink:
		s.link, zone = &linkSession{epoch: x.Username}, e.links.zone
	case kindOutbox:
		zone = fixedZone(outboxPrefix, Zone{RetainAvailable: true, MaxQoS: 2, MaxInflight: MaxOutboxWindow, StoreQoS0: true})
		s.outbox = newOutbox(s, zone, x.Username)
	case kindStream:
		s.stream, zone = newStream(x.Username), fixedZone(streamPrefix, Zone{MaxQoS: 2})
	case kindReplies:
		zone = fixedZone(repliesID, Zone{})
	}
	s.zone.Store(zone)
	return s
}

// fixedZone returns a zone for one session, which no setting changes.
func fixedZone(name string, z Zone) *zoneRef {
	zone := &zoneRef{name: name}
	zone.value.Store(&z)
	return zone
}

// identity is the reverse of newSession. sessions.mu and s.mu are held.
func (s *Session) identity(d *persistedState) StoredSession {
	x := StoredSession{
		ClientID: s.clientID, Username: s.username, HasUsername: s.hasUsername, CleanStart: s.cleanStart,
		Zone: joinProof(s.zone.Load().name, s.proof), CreatedAt: s.createdAt, Expiry: s.expiry, Seq: d.seq, Fence: s.fence,
	}
	switch s.kind {
	case kindLink:
		x.Username, x.HasUsername = s.link.epoch, true
	case kindOutbox:
		x.Username, x.HasUsername = s.outbox.note, s.outbox.note != ""
	case kindStream:
		x.Username, x.HasUsername = s.stream.encode(), true
	}
	return x
}

// isLinkID reports whether a client ID belongs to a link session, an outbox or a stream.
func isLinkID(id string) bool { return strings.HasPrefix(id, LinkPrefix) }

// recipient is what the counters and hooks need to know about the session of a dropped delivery.
type recipient struct {
	clientID string
	kind     sessionKind
	lost     bool // the session has ended because its client has a newer one
}

// asRecipient describes s for a drop with the given reason. s is nil for the pages of a client whose session has ended on another
// node, or before a restart.
func (s *Session) asRecipient(reason string) recipient {
	if s == nil {
		return recipient{kind: kindClient}
	}
	return recipient{s.clientID, s.kind, reason == DropSessionEnded && s.superseded} // otherwise it may change without s.mu
}
