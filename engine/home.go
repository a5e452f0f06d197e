package engine

import "context"

// Fence orders the claims to a client ID across the cluster: a later claim has a greater fence. A session that was
// never claimed has the zero Fence.
type Fence struct {
	Epoch, Count uint64
}

// Before reports whether f was issued before g.
func (f Fence) Before(g Fence) bool {
	return f.Epoch < g.Epoch || f.Epoch == g.Epoch && f.Count < g.Count
}

// IsPresumed reports whether f stands for a session that a node may have, but has not reported. Such a fence precedes all issued ones.
func (f Fence) IsPresumed() bool { return f.Epoch == 0 && f.Count != 0 }

// Claim is the registry's answer to a claim for a client ID.
type Claim struct {
	Fence Fence // the new fence; zero if the client is served without the registry (see Homes.Claim)
	// Holder is the ID of the node that has the session, or "" if there is no session or this node has it. Held is the
	// session's fence. It is zero if there is no session or it was never claimed. See also [Fence.IsPresumed].
	Holder string
	Held   Fence
	// Lost reports that Holder is down, so the session cannot be fetched. If Held is zero, it is unknown whether Holder
	// has a session for the client.
	Lost bool
}

// Presence is what other nodes need to know about a client in case its home node fails.
type Presence struct {
	Will   *StoredWill // nil if the client has no will
	WillAt int64       // when the will is due, in Unix nanoseconds; 0 while the client is connected
	// Transient says that the session ends with its connection, and that the journal has no will, so the client need not wait for
	// this node to return.
	Transient bool
}

// Homes is the cluster's client registry. It records the home node of each client, so that a client ID has at most one
// session and one connection in the cluster. Its methods are safe for concurrent use. See also [BatchHomes] and
// [ClaimChecker].
type Homes interface {
	// Self returns the ID of this node.
	Self() string
	// Claim starts to make this node the client's home. Other claims for the client ID wait until Settle is called.
	// durable is true if the client asks for a persistent session or wants to resume one. Claim blocks for a few
	// seconds at most. An error means that the client cannot be served now. A Claim with a zero Fence means that it is
	// to be served without the registry.
	Claim(ctx context.Context, clientID string, durable bool) (Claim, error)
	// Announce tells the node that takes over if this one fails about a client's will, or about a persistent session
	// that is new on this node (p.Will is nil then), before the client is accepted. It waits until that node knows or
	// ctx ends. Settle or Forget follows.
	Announce(ctx context.Context, clientID string, f Fence, p Presence)
	// Settle ends a claim. If taken is true, this node is now the client's home; otherwise the home is unchanged. It
	// does not block.
	Settle(clientID string, f Fence, taken bool, p Presence)
	// Renew reports that the client's Presence has changed. It does not block.
	Renew(clientID string, f Fence, p Presence)
	// Forget reports that the session with fence f has ended on this node. It does not block.
	Forget(clientID string, f Fence)

	// Moved reports that this node has handed the client's session over to another node under fence f. The old home
	// reports this because the new home may crash before it settles its claim. It does not block.
	Moved(clientID string, f Fence, to string)

	// BeginMove and CommitMove call the Engine methods of the same names on the node with the given ID.
	BeginMove(ctx context.Context, node string, r MoveRequest) (MoveState, error)
	CommitMove(ctx context.Context, node string, r MoveCommit) (MoveResult, error)
}

// ClaimChecker is a [Homes] that can lose a claim before it is settled, for example with the node that granted it.
type ClaimChecker interface {
	// IsClaimValid reports whether other claims for the client ID still wait for the one with fence f. If the claim is lost
	// later, the registry finds its outcome through [Engine.ClaimsFrom] and [Engine.MovedFrom]. It must not block or call the
	// engine, which may hold a lock.
	IsClaimValid(clientID string, f Fence) bool
}

func isClaimValid(h Homes, clientID string, f Fence) bool {
	checker, ok := h.(ClaimChecker)
	return !ok || checker.IsClaimValid(clientID, f)
}

// MoveRequest asks a client's home node for its session.
type MoveRequest struct {
	ClientID string
	Fence    Fence     // of the requesting node's claim
	To       string    // ID of the requesting node
	End      bool      // discard the session, because the client asked for a clean start
	Claimant *Claimant // the connecting client; nil for an import or an adoption
}

// MoveState describes a session that is about to move. Its deliveries follow over the link after the commit.
type MoveState struct {
	Found    bool   // the node has a persistent session for the client, and has disconnected it
	Moved    string // ID of the node that the session has already moved to, or ""
	Rejected bool   // the session belongs to another user and is unchanged; see Zone.RejectOtherUser
	Username string
	// HasUsername, CleanStart, CreatedAt, Expiry and Seq have the same meaning as in StoredSession.
	HasUsername, CleanStart bool
	CreatedAt               int64
	Expiry                  uint32
	Seq                     uint64
	Zone                    string
	ExpireIn                int64       // nanoseconds until the offline session expires; if 0, Expiry applies
	Will                    *StoredWill // a will whose delay has not elapsed, or nil
	WillIn                  int64       // nanoseconds until the will is due
	BlockedFor              int64       // nanoseconds since StoredSession.BlockedAt, or 0
	Subscriptions           []StoredSubscription
	Releases                []StoredRelease
	Size                    int64 // the bytes that the new home must have room for, unless the client is connecting; 0 if unknown
}

// MoveCommit asks a client's home node to hand the session over.
type MoveCommit struct {
	ClientID string
	Fence    Fence
	To       string
	Token    string   // identifies the move; random text without slashes or commas
	Nodes    []string // sorted IDs of To and of all nodes that it has links to
}

// MoveResult is the answer to CommitMove. If Done is false, the move was refused and has to start again with BeginMove.
type MoveResult struct {
	Done bool // the session now belongs to MoveCommit.To
	// Except lists the nodes that have not made their cut for the session's previous move. The new home requests their
	// next cut only after the old home has reported that they have.
	Except []string
}
