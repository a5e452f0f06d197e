// Package retainsync keeps the retained messages of two nodes equal. It queues the changes that a link has no room for, and finds
// lost changes by anti-entropy. One node sends the checksums of its hash tree's buckets. The other replies with the leaf checksums of
// the buckets that differ. The first then lists the entries of the leaves that differ, and each node sends what the other lacks.
//
// Invariant: once [Peer.CheckComplete] is true, this node has every change that the other node had when their link opened, or a newer
// one, unless either node is at a limit or has a [Lasting] failure.
// When changes stop, further comparisons make the two tables equal.
package retainsync

import (
	"errors"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/hashtree"
	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
)

// ErrProtocol says that the other node has sent an invalid packet. The link must be closed.
var ErrProtocol = errors.New("invalid packet in a comparison of retained messages")

// Node is this node's table and its end of the link. A Peer holds no lock while it calls a Node.
type Node interface {
	State() State
	// Count returns the number of retained messages.
	Count() int
	// StoreFailure says whether the store accepts changes now.
	StoreFailure() Failure
	// NeedsTombstones reports whether some node may still need the tombstones that have expired.
	NeedsTombstones() bool
	// Remove applies a deletion of the other node, and reports whether it was newer than the local message.
	Remove(topic string, at hlc.Timestamp) bool
	// SendSync sends a packet to the other node's [Peer.Handle]. It does not keep body.
	SendSync(kind byte, body []byte)
	// SendTopic sends the message or tombstone of a topic. If asked is set, the other node calls [Peer.NoteArrival] for it.
	SendTopic(topic string, asked bool)
	// HasRoom reports whether the link takes bulk data. If not, the node calls [Peer.Feed] once it does.
	HasRoom() bool
	// Wake schedules a call of [Peer.Feed].
	Wake()
	// Pace schedules a call of [Peer.SendLeafSums] for when the other node has read all that has been sent.
	Pace()
	// Hold reports whether a comparison has to wait. The node later passes sums to [Peer.HandleSums], or calls [Peer.Compare] if
	// sums is nil.
	Hold(sums []byte) bool
}

// Tree is the part of a [hashtree.Tree] that a comparison reads.
type Tree interface {
	BucketSums() [hashtree.Buckets]uint64
	LeafSums(bucket int) [hashtree.BucketLeaves]uint64
	Entries(leaf int, now int64) []hashtree.Entry
	Forgets(s hlc.Timestamp, now int64) (over, full bool)
}

// State is a node's clock, table and settings.
type State struct {
	Now, Wall               int64 // monotonic and Unix time, in nanoseconds
	Tree                    Tree  // nil if the node keeps no checksums
	Enabled                 bool  // the node retains messages
	Guest                   bool  // the node has no table of its own, and compares only because its peer waits for that
	MaxPayload, MaxMessages int   // 0 means no limit
}

// Failure is the reason why a store rejects changes.
type Failure byte

// The failures.
const (
	NoFailure Failure = iota
	Temporary         // it will end by itself, so a catch-up must not give up
	Lasting
)

// Merged is the result of applying a change from another node.
type Merged byte

// The results.
const (
	Known   Merged = iota // the change is not newer than the local state
	Taken                 // the change was applied
	Refused               // the message exceeds a limit of this node
	Later                 // the change cannot be applied now
)

const (
	// MaxPendingTopics limits the changes that wait for room. Further changes are left to anti-entropy.
	MaxPendingTopics = 64 << 10
	// Sync packets are handled only up to this many pending topics.
	fewPendingTopics = 1000
)

// Peer is the replication state of one link. Its methods are safe for concurrent use.
type Peer struct {
	initiates bool

	mu       sync.Mutex      // a leaf lock; guards the fields below
	pending  map[string]bool // topics whose state must be sent; true if the peer requested it
	order    []string        // the same topics in sending order
	inbox    []syncPacket    // sync packets that wait until few topics are pending
	leafSums [][]byte        // see SendLeafSums

	// Only the node that initiates comparisons uses these fields.
	leaves  []uint16 // leaves that remain to be listed
	listed  int      // unanswered lists
	waiting bool     // waiting for leaf checksums
	parts   [][]byte // unsent list packets of a large leaf
	differ  int      // buckets that differed in the last comparison
	seen    [hashtree.Buckets]bool

	working int // tasks that nextTask has returned and that are not finished
	catchUp catchUp

	refused  map[uint16]leafBackoff // leaves that cannot converge because of this node's limits
	repaired int                    // repairs since the last TakeReport
}

// Open prepares k for a new link. Exactly one end of a link initiates the comparisons.
func (k *Peer) Open(initiates bool) { k.initiates = initiates }

// TakeReport returns the number of repairs since the last call, and whether the other node has messages beyond this node's limits.
func (k *Peer) TakeReport() (repaired int, refuses bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	repaired = k.repaired
	k.repaired = 0
	return repaired, len(k.refused) > 0
}

// IsIdle reports whether no topics are pending.
func (k *Peer) IsIdle() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.order) == 0
}

// Owe schedules the state of a topic for sending, and reports whether it is the only pending topic.
func (k *Peer) Owe(name string, asked bool) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if was, exists := k.pending[name]; exists {
		k.pending[name] = was || asked
		return false
	}
	if len(k.order) >= MaxPendingTopics && !asked {
		return false
	}
	if k.pending == nil {
		k.pending = map[string]bool{}
	}
	k.pending[name] = asked
	k.order = append(k.order, name)
	return len(k.order) == 1
}

// next removes and returns the first pending topic.
func (k *Peer) next() (name string, asked, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.order) == 0 {
		return "", false, false
	}
	name = k.order[0]
	asked = k.pending[name]
	delete(k.pending, name)
	k.order[0] = ""
	k.order = k.order[1:]
	if len(k.order) == 0 {
		k.order, k.pending = nil, nil
	}
	return name, asked, true
}

// A task is one step of a comparison: a packet to handle, a further part of a list to send, or else a leaf to list.
type task struct {
	received syncPacket
	part     []byte
	leaf     int
}

// nextTask removes and returns the next task. The caller must pass it to runTask.
func (k *Peer) nextTask() (t task, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case len(k.order) > fewPendingTopics:
		return t, false
	case len(k.inbox) > 0:
		t.received = popFirst(&k.inbox)
	case !k.canList():
		return t, false
	case len(k.parts) > 0:
		t.part = popFirst(&k.parts)
		k.listed++
	default:
		t.leaf = int(popFirst(&k.leaves))
	}
	k.working++
	return t, true
}

// popFirst removes the first element, and frees the array with the last one.
func popFirst[T any](list *[]T) T {
	first := (*list)[0]
	*list = (*list)[1:]
	if len(*list) == 0 {
		*list = nil
	}
	return first
}

// canList reports whether a list is due. k.mu is held.
func (k *Peer) canList() bool { return k.listed < maxOpenLists && len(k.leaves)+len(k.parts) > 0 }

func (k *Peer) runTask(node Node, t task) error {
	switch {
	case t.part != nil:
		node.SendSync(syncList, t.part)
	case t.received.kind != 0:
		if err := k.handleListed(node, t.received); err != nil {
			return err // the task stays unfinished, so its comparison never counts as complete
		}
	default:
		k.list(node, t.leaf)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.working--
	return nil
}

// HasWork reports whether Feed has something to do.
func (k *Peer) HasWork() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.order)+len(k.inbox) > 0 || k.canList()
}

// Feed sends pending topics and continues the comparison, for at most the given number of steps and as far as the link has room.
func (k *Peer) Feed(node Node, steps int) error {
	for range steps {
		if !node.HasRoom() {
			return nil
		}
		if name, asked, ok := k.next(); ok {
			node.SendTopic(name, asked)
			continue
		}
		t, ok := k.nextTask()
		if !ok {
			return nil
		}
		if err := k.runTask(node, t); err != nil {
			return err
		}
	}
	if k.HasWork() {
		node.Wake()
	}
	return nil
}

// NoteArrival records the result of applying a change that this node has requested. failure explains the result Later.
func (k *Peer) NoteArrival(now int64, topic string, result Merged, failure Failure) {
	hash := digest.Text(topic)
	if result == Refused {
		k.refuseLeaf(now, uint16(hashtree.LeafOf(hash)))
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	switch result {
	case Taken:
		k.repaired++
	case Later:
		k.catchUp.noteUnstored(failure == Temporary)
	}
	k.catchUp.receive(hash)
}
