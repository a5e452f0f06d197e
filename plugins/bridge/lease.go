package bridge

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	// claimDelay is how long a lease must be free before a node claims it. A single node that has become a cluster needs that time to
	// record the bridges that it already runs.
	claimDelay = 500 * time.Millisecond
	// abandonedAfter is how long nodes keep queuing for a bridge that is no longer in any node's configuration.
	abandonedAfter = 10 * time.Second
	writeTimeout   = 2 * time.Second // for writing a record; the next reconciliation retries
)

// lease is the replicated record of which node runs a bridge. It is valid while the cluster considers that node up.
type lease struct {
	queueSettings
	Node string `json:"node,omitempty"` // node ID; empty if the lease was released
	// Home is the journal whose outbox has the bridge's open QoS 2 handshakes. If that journal is replicated, the lease stays
	// with it when the node is lost. It is empty in a lease that an earlier release has stored.
	Home    string    `json:"home,omitempty"`
	Since   time.Time `json:"since,omitzero"`
	Leaving bool      `json:"leaving,omitempty"` // the node is draining, and runs the bridge only if no other takes over
	// Flush, unless it is 0, identifies an attempt of a draining node to send all messages that have been passed to it. The other
	// nodes hold theirs meanwhile. Together with Leaving, it means that the attempt has succeeded.
	Flush   int64 `json:"flush,omitempty"`
	InOrder bool  `json:"in_order,omitempty"` // the lease was taken after a successful flush
	// Inherited means that the session at the remote broker may still have open QoS 2 handshakes from the previous
	// node.
	Inherited bool `json:"inherited,omitempty"`
	history
}

// updateLease acquires, updates or releases the lease as this node's plan requires, and returns the resulting lease. A
// single node writes no lease, because existing records would prevent it from joining a cluster.
func (b *bridge) updateLease(ctx context.Context, records outbox.Records, p plan) (l lease) {
	store, self := b.env.Store, b.env.Store.NodeID()
	members := store.Members()
	exists := records.Get(leasePrefix+b.name, &l)
	if !exists && len(members) == 1 {
		return lease{Node: self}
	}
	up, draining, running := upNodes(store, members), b.env.Engine.Draining(), b.client.Load() != nil
	view, home := store.View(), b.queue.Home()
	source := b.outboxFor(l)
	mine, adopted := l.Node == self && source != nil, source != nil && source != b.queue.Outbox
	served := slices.Contains(up, l.Node) && (l.Home == "" || view.HomeOf(l.Node) == l.Home)
	isHeld := mine || served && !l.Leaving
	isReserved := !served && awaitsAdoption(view, l.Home) // for the node that adopts the bridge's queue
	isUnneeded := !exists && !p.started
	if isHeld || isReserved || isUnneeded || len(up) == 0 {
		b.vacantSince = time.Time{}
	} else if b.vacantSince.IsZero() {
		b.vacantSince = time.Now()
	}
	free := func(d time.Duration) bool { return !b.vacantSince.IsZero() && time.Since(b.vacantSince) >= d }
	next := l
	switch {
	case mine && !p.started:
		next.Node, next.Home, next.Flush = "", "", 0
	case adopted && !mine && p.started:
		next.Node, next.Leaving, next.Flush = self, false, 0
	case adopted:
		if !mine || !b.finishAdopted(ctx, source) {
			return l
		}
		next.Home, next.Since = home, b.env.Engine.ClusterTime(time.Now())
	case mine:
		next.queueSettings, next.Home = p.queueSettings, home
		next.Leaving, next.Flush = b.planDeparture(l, records)
		if next.queueSettings.equal(l.queueSettings) && next.Leaving == l.Leaving && next.Flush == l.Flush && next.Home == l.Home {
			return l
		}
	case p.started && running && !exists: // a single node has become a cluster
		next = lease{queueSettings: p.queueSettings, Node: self, Home: home, Since: b.env.Engine.ClusterTime(time.Now()), history: b.historyFor(l)}
	case p.started && !draining && slices.Contains(up, self) && free(claimDelay):
		next = lease{queueSettings: p.queueSettings, Node: self, Home: home, Since: b.env.Engine.ClusterTime(time.Now()), Inherited: true}
		next.InOrder, next.history = l.isFlushed(), b.historyFor(l)
	case exists && !p.started && free(abandonedAfter) &&
		!slices.ContainsFunc(members, func(m raftstore.Member) bool { return m.ID == l.Node }):
		next = lease{}
	default:
		return l
	}
	if err := b.writeLease(ctx, records, next); err != nil {
		b.log.Debug("bridge lease write failed", "err", err)
		return l
	}
	if next.Node == self && l.Node != self {
		b.log.Info("this node now runs the bridge")
	}
	return next
}

// HoldsLease reports whether the metadata names this node as the one that runs any bridge.
func HoldsLease(store *raftstore.Store) bool {
	records := outbox.Read(store)
	for key := range records {
		var l lease
		if strings.HasPrefix(key, leasePrefix) && records.Get(key, &l) && l.Node == store.NodeID() {
			return true
		}
	}
	return false
}

// upNodes returns the IDs of the members that are up.
func upNodes(store *raftstore.Store, members []raftstore.Member) (ids []string) {
	marks := store.View().Liveness()
	for _, m := range members {
		if _, up := marks.Up[m.ID]; up || len(members) == 1 {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

var (
	errNoQuorum = errors.New("the cluster has no quorum, so it cannot confirm which node runs the bridge")
	errMoved    = errors.New("another node runs the bridge")
)

// writeLease writes the lease, unless it has changed since the records in seen were read.
func (b *bridge) writeLease(ctx context.Context, seen outbox.Records, next lease) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	key := leasePrefix + b.name
	if !b.env.Store.Sync(ctx) {
		return errNoQuorum
	}
	ctx = raftstore.WithCondition(ctx, func(v raftstore.View) error {
		if outbox.ReadView(v)[key] != seen[key] {
			return errMoved
		}
		return nil
	})
	return outbox.Write(ctx, b.env.Store, key, next)
}

// confirmLease checks with the leader that this node still holds the lease. A partitioned node must not take the
// connection away from its successor.
func (b *bridge) confirmLease(ctx context.Context) (l lease, seen outbox.Records, err error) {
	if b.unleased {
		return l, nil, nil
	}
	if !b.env.Store.Sync(ctx) {
		return l, nil, errNoQuorum
	}
	seen = outbox.Read(b.env.Store)
	if seen.Get(leasePrefix+b.name, &l) && l.Node != b.env.Store.NodeID() {
		return l, nil, errMoved
	}
	return l, seen, nil
}
