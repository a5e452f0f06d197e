package engine

import (
	"fmt"
	"strings"
	"time"
)

// Five kinds of state have no field in StoredSession or StoredSubscription. Each is a *mark*: a value of another field that cannot
// occur otherwise. This file converts them to and from the stored form, and no other file knows their values.
//
//	State                   Field                     Mark
//	A verified username     StoredSession.Zone        a suffix
//	A suspension            StoredSubscription.Given  a suffix
//	An open-ended session   StoredSession.Expiry      whole days plus 7 seconds
//	A temporary session     StoredSession.ClientID    the ID of a receipt that names nothing
//	A will in a backup      StoredSession.ExpireAt    a deadline beyond the expiry interval
//
// The marks must never change. Stores and backups contain them, nodes exchange them in moves and journals, and a custom Store would
// drop a field that it does not know. Do not add a mark: new state gets a field or a record of its own, behind a feature level.

// proofMarks are the suffixes of StoredSession.Zone for each ownerProof. The name of a configured zone has no period.
var proofMarks = [...]string{verifiedName: ".verified", verifiedUser: ".user"}

// joinProof returns the value of StoredSession.Zone.
func joinProof(zone string, p ownerProof) string { return zone + proofMarks[p] }

// cutProof is the reverse of joinProof.
func cutProof(stored string) (zone string, _ ownerProof) {
	for _, p := range [...]ownerProof{verifiedName, verifiedUser} {
		if zone, found := strings.CutSuffix(stored, proofMarks[p]); found {
			return zone, p
		}
	}
	return stored, noProof
}

// The suffixes of StoredSubscription.Given for a subscription that is not active. No topic ends with a wildcard.
const (
	suspendedMark   = "\U0010FFFF#"
	provisionalMark = "\U0010FFFF+"
)

// markStanding adds the mark of a standing to x. It also sets Owed, because a store need not keep Given otherwise.
func (x *StoredSubscription) markStanding(state standing) {
	switch state {
	case subSuspended:
		x.Owed, x.Given = true, x.Given+suspendedMark
	case subProvisional:
		x.Owed, x.Given = true, x.Given+provisionalMark
	}
}

// cutStanding returns a copy of x without the mark of markStanding, and the standing.
func (x StoredSubscription) cutStanding() (*StoredSubscription, standing) {
	state := subActive
	if given, found := strings.CutSuffix(x.Given, suspendedMark); found {
		x.Given, x.Owed, state = given, given != "", subSuspended
	} else if given, found := strings.CutSuffix(x.Given, provisionalMark); found {
		x.Given, x.Owed, state = given, given != "", subProvisional
	}
	return &x, state
}

// openEndedMark is the number of seconds that the expiry interval of an open-ended session has beyond whole days; see session_reclaim.go.
// Unlike the other marks, it also stays in the interval of the session in memory.
const openEndedMark = 7

// markOpenEnded returns the expiry interval of an open-ended session that lasts for the given days, which must exceed reclaimAfter.
func markOpenEnded(days uint32) uint32 { return days*secondsPerDay + openEndedMark }

func isOpenEnded(expiry uint32) bool {
	return expiry > reclaimAfter && expiry%secondsPerDay == openEndedMark
}

// firmExpiry returns the nearest interval that is at least the given one, and is not open-ended. Every interval that a client or a
// zone states passes through it.
func firmExpiry(seconds uint32) uint32 {
	if isOpenEnded(seconds) {
		return seconds + 1
	}
	return seconds
}

// reportedExpiry returns an interval without the mark.
func reportedExpiry(expiry uint32) uint32 {
	if isOpenEnded(expiry) {
		return expiry - openEndedMark
	}
	return expiry
}

// temporaryRecord is the format of the client ID of a stored temporary session, with the size of its in-flight window; see
// share_temporary.go. The real client ID is not stored, because no client can resume the session.
const temporaryRecord = receiptPrefix + "temporary/%d/"

// newTemporaryRecord returns the stored form of a temporary session.
func newTemporaryRecord(zone string, window int, seq uint64) *StoredSession {
	return &StoredSession{ClientID: fmt.Sprintf(temporaryRecord, window), Zone: zone, Seq: seq}
}

// temporaryWindow returns the window that was passed to newTemporaryRecord, or 0 if x is another record.
func (x *StoredSession) temporaryWindow() int {
	if !x.isReceipt() {
		return 0
	}
	window := 0 // it escapes to the heap, so it is declared late
	_, _ = fmt.Sscanf(x.ClientID, temporaryRecord, &window)
	return window
}

// willCarrierLifetime is how long a will carrier waits for the end of its restore, in nanoseconds.
const willCarrierLifetime = int64(24 * time.Hour)

// newWillCarrier returns the form that the will w has in a backup, if its session s ends with its connection. As a session, the will is
// ordered with its client's next connection, for which it needs the fence f. In a backup, deadlines are the times that remain, so the
// will is due at once. No other session outlasts its own expiry interval.
func newWillCarrier(s *Session, f Fence, w *StoredWill) *StoredSession {
	return &StoredSession{
		ClientID: s.clientID, CleanStart: true, Zone: s.zone.Load().name, CreatedAt: s.createdAt, Fence: f,
		Expiry: 1, ExpireAt: willCarrierLifetime, Will: w, WillAt: 1,
	}
}

// isWillCarrier reports whether x comes from newWillCarrier.
func (x *StoredSession) isWillCarrier() bool {
	return x.Will != nil && x.Expiry == 1 && x.ExpireAt == willCarrierLifetime
}
