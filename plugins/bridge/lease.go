package bridge

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	// stagger is the time between the claims of two nodes to a free lease: the store lets the last writer win.
	stagger = 500 * time.Millisecond
	// abandoned is how long nodes collect for a bridge that none of them has in its configuration any more.
	abandoned = 10 * time.Second
	writeTime = 2 * time.Second // for a record; the next step tries again
)

// lease is the record that says which node runs a bridge. It holds while the cluster has that node marked up.
type lease struct {
	intake
	Node    string    `json:"node,omitempty"` // its identity; "": it has given the bridge up
	Since   time.Time `json:"since,omitzero"`
	Leaving bool      `json:"leaving,omitempty"` // it is being drained, and goes on until another one takes over
	// Inherited says that the session at the far end may still have open handshakes of the node before.
	Inherited bool `json:"inherited,omitempty"`
}

// elect takes, renews or gives up the lease as the plan of this node demands, and returns it as it is then. A node that
// is alone writes none: records would keep it from joining a cluster.
func (b *bridge) elect(ctx context.Context, records outbox.Records, p plan) (l lease) {
	store, self := b.env.Store, b.env.Store.NodeID()
	members := store.Members()
	exists := records.Get(leasePrefix+b.name, &l)
	if !exists && len(members) == 1 {
		return lease{Node: self}
	}
	up, draining, running := upNodes(store, members), b.env.Engine.Draining(), b.client.Load() != nil
	if l.Node == self || slices.Contains(up, l.Node) && !l.Leaving || !exists && !p.started || len(up) == 0 {
		b.vacant = time.Time{}
	} else if b.vacant.IsZero() {
		b.vacant = time.Now()
	}
	free := func(d time.Duration) bool { return !b.vacant.IsZero() && time.Since(b.vacant) >= d }
	rank, next := slices.Index(up, self), l
	switch {
	case l.Node == self && !p.started:
		next.Node = ""
	case l.Node == self:
		if slices.Equal(l.Forwards, p.Forwards) && l.MaxLen == p.MaxLen && l.MaxBytes == p.MaxBytes && l.Leaving == draining {
			return l
		}
		next.intake, next.Leaving = p.intake, draining
	case p.started && running && !exists: // others have joined it
		next = lease{intake: p.intake, Node: self, Since: time.Now()}
	case p.started && !draining && rank >= 0 && free(time.Duration(rank+1)*stagger):
		next = lease{intake: p.intake, Node: self, Since: time.Now(), Inherited: true}
	case exists && !p.started && free(abandoned) &&
		!slices.ContainsFunc(members, func(m raftstore.Member) bool { return m.ID == l.Node }):
		next = lease{}
	default:
		return l
	}
	if err := b.replace(ctx, records, next); err != nil {
		b.log.Debug("the lease is not written", "err", err)
		return l
	}
	if next.Node == self && l.Node != self {
		b.log.Info("the bridge runs on this node from now on")
	}
	return next
}

// upNodes are the members that are marked up, in the same order on all of them.
func upNodes(store *raftstore.Store, members []raftstore.Member) (ids []string) {
	marks := store.View().Marks()
	for _, m := range members {
		if _, up := marks.Up[m.ID]; up || len(members) == 1 {
			ids = append(ids, m.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

var (
	errNoLeader = errors.New("the cluster has no majority that could say which node runs the bridge")
	errMoved    = errors.New("another node runs the bridge")
)

// replace writes the lease, unless it has changed since it was seen.
func (b *bridge) replace(ctx context.Context, seen outbox.Records, next lease) error {
	ctx, cancel := context.WithTimeout(ctx, writeTime)
	defer cancel()
	key := leasePrefix + b.name
	if !b.env.Store.Sync(ctx) {
		return errNoLeader
	}
	if outbox.Read(b.env.Store)[key] != seen[key] {
		return errMoved
	}
	return outbox.Write(ctx, b.env.Store, key, next)
}

// confirm asks the cluster whether this node still has the lease. One that is cut off must not take the connection away
// from its successor.
func (b *bridge) confirm(ctx context.Context) (l lease, seen outbox.Records, err error) {
	if !b.env.Store.Sync(ctx) {
		return l, nil, errNoLeader
	}
	seen = outbox.Read(b.env.Store)
	if seen.Get(leasePrefix+b.name, &l) && l.Node != b.env.Store.NodeID() {
		return l, nil, errMoved
	}
	return l, seen, nil
}
