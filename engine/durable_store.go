package engine

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Store persists the state that must outlive the process: persistent sessions with their subscriptions, queues,
// in-flight windows and wills, and retained and delayed messages. Package
// [github.com/lacewing-mqtt/lacewing/engine/store] has two implementations, and its storetest package checks this
// contract.
//
// A Store is a journal. Each method that returns a [Position] stages a change, in call order, and returns the position
// just after it. The change is durable once Committed has reached that position. After a crash the store holds a prefix
// of the staged changes that includes all committed ones.
//
// Staging methods copy their arguments, never wait for the disk, and never fail. A store that cannot write reports that
// through Err, keeps the staged changes, and retries. Staging methods may be called from any goroutine, and while the
// engine holds its locks. Nothing is staged before Load and Start.
//
// Sessions and messages are identified by numbers that the engine assigns. A number is not reused while anything refers
// to it. A Put method replaces the previous value under the same key. Times are Unix times in nanoseconds.
type Store interface {
	// Load returns the store's content. It is called once, before any other method. An error describes the damage and
	// how to recover. See also PartsStore.
	Load() (*Stored, error)
	// Start begins the background work. From then on the store notifies c of commits and asks it to rewrite records.
	// Before Start returns, it commits a record of the process start if the disk allows.
	Start(c StoreClient)

	// PutSession stores a session without its Subscriptions, Deliveries and Releases. Its Seq and Begun are never lower
	// than those of earlier calls to PutDelivery and Begun.
	PutSession(session uint64, s *StoredSession) Position
	// EndSession removes a session and its contents. Nothing is staged for the session afterwards, so a store may treat
	// a record of an unknown session as corruption.
	EndSession(session uint64) Position
	// PutSubscription stores a subscription under its name.
	PutSubscription(session uint64, x *StoredSubscription) Position
	// EndSubscription removes a subscription.
	EndSubscription(session uint64, name string) Position

	// PutMessage stores a message for the records that follow. The message is kept as long as a delivery, a retained
	// message or a delayed message refers to it. An open message belongs to a publication that EndPublication
	// completes. A crash before that discards the message and every record that refers to it.
	PutMessage(message uint64, m *Message, open bool) Position
	// EndPublication completes the publication of an open message. If session is not 0, it also records the QoS 2
	// packet identifier for that session in the same step, as PutRelease does.
	EndPublication(message, session uint64, id uint16, at int64) Position
	// PutDelivery stores a delivery under its sequence number.
	PutDelivery(session uint64, d *StoredDelivery) Position
	// PutGiven is PutDelivery for a retained message that is delivered because of a new subscription. It also records
	// that the named subscription has received the retained messages up to this topic, or all of them if last is set.
	// The message is not open.
	PutGiven(session uint64, d *StoredDelivery, name string, last bool) Position
	// EndDelivery removes a delivery that was acknowledged or dropped.
	EndDelivery(session, seq uint64) Position
	// Recorded notes that the client has sent PUBREC for a delivery. The delivery no longer refers to its message.
	Recorded(session, seq uint64) Position
	// Begun notes that the deliveries up to seq have been sent at least once.
	Begun(session, seq uint64) Position

	// PutRelease records a QoS 2 message from the client that awaits its PUBREL.
	PutRelease(session uint64, id uint16, at int64) Position
	// EndRelease removes the record of PutRelease.
	EndRelease(session uint64, id uint16) Position

	// PutRetained makes a message the retained message of topic. The stamp may be zero.
	PutRetained(message uint64, topic string, stamp Stamp) Position
	// ClearRetained replaces the retained message of topic with a tombstone that has the given stamp.
	ClearRetained(topic string, stamp Stamp) Position
	// EndRetained removes the retained message or tombstone of topic.
	EndRetained(topic string) Position
	// PutDelayed schedules a message for publication at the time due.
	PutDelayed(message uint64, due int64) Position
	// EndDelayed removes a delayed message.
	EndDelayed(message uint64) Position

	// Staged returns the position after the last staged change.
	Staged() Position
	// Committed returns the position up to which all changes are durable.
	Committed() Position
	// Refused returns the position up to which writing has failed. The engine rejects the uncommitted requests up to
	// that position, although their changes may still be committed later.
	Refused() Position
	// Want asks the store to commit everything up to p promptly. Other changes are written after a delay.
	Want(p Position)
	// Err returns nil while the store accepts new data. Otherwise it returns the write error, or an error that wraps
	// ErrStoreFull or ErrNoQuorum. It must be as cheap as an atomic load.
	Err() error

	// Stats returns the store's statistics.
	Stats() StoreStats
	// Close commits the staged changes, records a graceful shutdown, and stops the background work.
	Close() error
}

// StoreClient is the engine as a [Store] sees it. The store calls it from its own goroutines.
type StoreClient interface {
	// Progress reports that Committed, Refused or Err has changed. It must not block.
	Progress()
	// Rewrite restages all live records that were staged at or before the given position, so that the store can discard
	// the old ones. It returns true when they are all staged, and false if the engine was closed first. A delivery and
	// its message are separate records, and each is restaged according to its own position. Open publications need not
	// be restaged, because the store waits for them. Restaging more than necessary is harmless.
	Rewrite(before Position) bool
	// Live estimates the size of all live records in bytes.
	Live() int64
}

// Position is an offset in a store's journal. It grows with the number of bytes staged, and 0 precedes every change.
type Position = message.Position

// ErrStoreFull is wrapped by the error of Store.Err while the store is at its size limit or its disk is full.
var ErrStoreFull error = storeFull{}

// ErrDiskFull is wrapped in addition to ErrStoreFull if the store's own disk is the cause.
var ErrDiskFull = errors.New("the disk is full")

// ErrSuperseded is wrapped by the error of Store.Err once the journal belongs to another engine. That is no failure of the store.
var ErrSuperseded = errors.New("the journal has a new owner")

type storeFull struct{}

func (storeFull) Error() string { return "the store has reached its limit" }

// Stored is the content of a store.
type Stored struct {
	Sessions []*StoredSession
	Retained []*StoredMessage
	Cleared  []StoredClear // tombstones of retained messages
	Delayed  []StoredDelayed
	Pages    []StoredPage // only in a PageStore

	LastSession, LastMessage uint64 // the highest numbers in use
	Orderly                  bool   // the last shutdown was graceful, so Begun is exact
	Bytes                    int64  // bytes read while loading

	// These describe what damage has cost since an engine last ran.
	LostRecords bool     // any record may be missing
	LostPages   []uint64 // the numbers of the sessions that have lost pages
}

// StoredSession is the stored form of a persistent session. All its times are Unix times in nanoseconds. With an Expiry
// of 0 and no Departure, it records only a connection, so that a crash does not lose its will and disconnect event.
// Such a record has an Arrival if it comes from the journal of a lost node.
type StoredSession struct {
	Number      uint64 // set by Load
	ClientID    string
	Username    string
	HasUsername bool
	CleanStart  bool
	Zone        string // may end with a mark which says that Username was verified
	CreatedAt   int64
	Expiry      uint32 // session expiry interval in seconds
	ExpireAt    int64  // when the session expires; 0 if it is connected or never expires
	Connected   bool   // a client was connected
	Seq         uint64 // the highest sequence number assigned to a delivery
	Will        *StoredWill
	WillAt      int64 // when Will is due; 0 while a client is connected

	// BlockedAt is when denied messages began to block an allowed one, or 0. If a Store loses this field, that wait begins again.
	// Its digits below a millisecond say by how much new denials have postponed it.
	BlockedAt int64

	Fence Fence // fence of the last claim to the client ID; zero if there was none

	Arrival   *StoredArrival   // set while the session is moving here from another node
	Departure *StoredDeparture // set for the forwarding stub of a session that has moved away

	Begun         uint64 // deliveries up to this sequence number have been sent
	Subscriptions []StoredSubscription
	Deliveries    []StoredDelivery // in ascending Seq order
	Releases      []StoredRelease
}

// StoredSubscription is a subscription of a persistent session.
type StoredSubscription struct {
	Subscription
	Owed  bool   // retained messages remain to be delivered
	Given string // they have been delivered up to this topic, in name order; "" for none. A replay subscription has its position here.
	// Assigned means that it was made by Engine.Subscribe. If a Store loses this field, the client's next login checks the subscription.
	Assigned bool
	// Parts limit a wide filter. If a Store loses this field, the session queues all topics of the filter until the client's next
	// login, which withholds those that are not allowed.
	Parts Parts
	// GroupGrants are what access groups have allowed of the filter. If a Store loses this field, the offline session keeps queuing what
	// they stop allowing while the node is down.
	GroupGrants Parts
}

// StoredArrival is the state of a session's move to this node. design/MOVE.md describes the protocol. Marked, Done and Later
// are bit sets over Nodes.
type StoredArrival struct {
	From, Token  string   // the old home node, and the identifier of the move
	Fence        Fence    // fence of the claim
	Nodes        []string // the nodes whose cuts the move waits for, in order
	Self         int      // index of this node in Nodes
	Base         uint64   // upper bound on the sequence numbers of deliveries begun at the old home
	Sure         bool     // the old home has committed the move
	Marked, Done uint64   // nodes that now send directly; nodes with nothing left to forward by the old home
	Later        uint64   // nodes whose cut for the previous move must arrive first
	Open         uint64   // direct deliveries up to this sequence number are no longer held back
	Free         bool     // nothing is held back, because the old home is down or silent
}

// StoredDeparture is the state of a session's move to another node.
type StoredDeparture struct {
	To, Token string
	Nodes     []string
	Self      int
	Was       uint64 // the session's previous number; while that session is stored, the move is not committed
	Passed    uint64 // bit set over Nodes: those that no longer send through this node
}

// StoredWill is a will message with its delay in seconds. Author describes the client for the access rules, and is nil
// if there are no rules.
type StoredWill struct {
	Message Message
	Delay   uint32
	Author  *ClientInfo // without Counters and PeerCert
}

// StoredDelivery is an unfinished QoS 1 or 2 delivery. Its packet identifier is derived from Seq.
type StoredDelivery struct {
	Seq      uint64         // sequence number within the session, starting at 1
	Message  uint64         // message number; 0 after PUBREC
	QoS      packet.QoS     // QoS of the delivery
	Retain   bool           // sent with the RETAIN flag
	Recorded bool           // PUBREC has been received
	IDs      []uint32       // subscription identifiers to send
	Share    string         // name of the shared subscription, or ""
	At       int64          // when it was queued, as a Unix time in nanoseconds
	Body     *StoredMessage // set by Load; nil after PUBREC
}

// StoredRelease is a QoS 2 message from the client that awaits its PUBREL. At is the Unix time of its arrival in
// nanoseconds.
type StoredRelease struct {
	ID uint16
	At int64
}

// StoredMessage is a message with its number and the position of its newest record.
type StoredMessage struct {
	Number   uint64
	Position Position
	Message  Message
	Stamp    Stamp // set for a retained message
	// Split says that the store may discard the record of a retained message, but not the record that retains it. Unless it is set,
	// a retained message that is not rewritten disappears without a trace. Only a store that returns a SessionReader sets it.
	Split bool

	// Held lets the caller of LoadParts attach its own form of the message. The store returns the same Held each time
	// it yields the message, and leaves Message empty once Held is set.
	Held any
}

// StoredClear is the tombstone of a retained message, with the position of its newest record.
type StoredClear struct {
	Topic    string
	Stamp    Stamp
	Position Position
}

// StoredDelayed is a message that is published at Due, a Unix time in nanoseconds.
type StoredDelayed struct {
	*StoredMessage
	Due int64
}

// StoreStats is a snapshot of a store's statistics.
type StoreStats struct {
	Durability string // "fsync", "interval" or "off"; "memory" if nothing is persisted
	Bytes      int64  // size on disk, without Reserved
	PageBytes  int64  // the part of Bytes that is in page files
	Reserved   int64  // allocated on disk for future writes
	MaxBytes   int64  // 0 means no limit
	Live       int64  // estimated bytes of live records and pages
	Segments   int

	Staged, Committed Position
	Commits           int64 // number of group commits
	Records           int64 // number of changes committed
	CommittedBytes    int64
	Syncs             int64
	SyncTime          time.Duration // total time spent in syncs
	Rewrites          int64         // bytes restaged to free space
	Faults            int64         // failed writes and syncs
	GroupSizes        Histogram     // changes per group commit
	CommitTimes       Histogram     // microseconds from when a group is due to its commit
}

// Histogram counts values in buckets whose bounds are powers of two. Counts[i] counts the values up to 1<<i that fit no
// earlier bucket. The last bucket is unbounded.
type Histogram struct {
	Counts [24]int64
	Sum    int64
}

// Five kinds of state have no field in StoredSession or StoredSubscription. Each is a *mark*: a value of another field that cannot
// occur otherwise. The code below converts them to and from the stored form, and no other code knows their values.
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
