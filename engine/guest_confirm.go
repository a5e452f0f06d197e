package engine

import (
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hashtree"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A guest may end only when every peer has confirmed two things: that it has committed the guest's retained messages,
// and that it has nothing more to send. The guest asks with a route request, whose answer waits for the peer's store.
//
// Retained messages are confirmed bucket by bucket, by comparing them with those of the host, once that has all the guest's. A
// guest makes no changes of its own, so a bucket that was equal once needs no further comparison, even if clients keep changing it.

// confirmInterval is how often a guest asks the peers that have not confirmed everything.
const confirmInterval = int64(200 * time.Millisecond)

// confirmed is what a peer has confirmed on one connection. It is guarded by links.mu.
type confirmed struct {
	asked    bool // a request is unanswered
	idle     bool // the peer had no routes and no messages for the guest, after the guest's last session had left
	outboxes bool // the peer has sent its last message for the guest's outboxes
	buckets  [hashtree.Buckets]bool
}

func (k *confirmed) complete() bool {
	return k.idle && k.outboxes && !slices.Contains(k.buckets[:], false)
}

// confirmation is a request for confirmation. Its filters are linkproto.GuestIdle, linkproto.GuestOutboxes, and one for
// each of the buckets.
type confirmation struct {
	empty   bool // the guest had no sessions and no moves
	buckets []int
}

// requestConfirmations asks the peers of a guest for what they have not yet confirmed. e.stepping is held.
func (g *guest) requestConfirmations(now int64) {
	e := g.e
	l := &e.links
	if !l.on.Load() || now-g.askedAt < confirmInterval {
		return
	}
	g.askedAt = now
	_, sessions := e.Sessions(0, 0)
	arrivals, stubs := e.Moves()
	merged := g.offerRetained(now)
	sums, retains := g.host.retainer.table.Tree().BucketSums(), e.retainer.options.Load() != nil
	b := e.borrowBatch()
	defer b.release()
	l.askConfirmations(b, sums, sessions+arrivals+stubs == 0, merged, retains)
}

// askConfirmations sends the requests of requestConfirmations. sums has the checksums of the host's retained messages, merged says that those
// include the guest's, and retains that the guest has a retainer.
func (l *links) askConfirmations(b *Batch, sums [hashtree.Buckets]uint64, isEmpty, merged, retains bool) {
	l.sending.Lock()
	defer l.sending.Unlock()
	for _, c := range l.connected() {
		k := &c.link.confirmed
		q, names := &confirmation{empty: isEmpty}, []string{linkproto.GuestIdle, linkproto.GuestOutboxes}
		l.mu.Lock()
		ask := c.link.isUp() && !k.asked && !k.complete()
		for i := 0; ask && i < len(sums); i++ {
			if k.buckets[i] = k.buckets[i] || merged && sums[i] == 0 || !retains; !k.buckets[i] && merged {
				q.buckets, names = append(q.buckets, i), append(names, linkproto.BucketEqual(i, sums[i]))
			}
		}
		k.asked = k.asked || ask
		l.mu.Unlock()
		if ask {
			c.sendRequest(b, names, routesync.Request{Tag: q})
		}
	}
}

// note records the answer to q. links.mu is held.
func (k *confirmed) note(q *confirmation, codes []packet.ReasonCode) {
	k.asked = false
	if len(codes) != 2+len(q.buckets) {
		return
	}
	k.idle, k.outboxes = q.empty && codes[0] == packet.Success, codes[1] == packet.Success
	for i, bucket := range q.buckets {
		k.buckets[bucket] = codes[2+i] == packet.Success
	}
}

// unconfirmed returns the peers whose confirmations do not satisfy ok, including those that are down.
func (l *links) unconfirmed(ok func(*confirmed) bool) (peers []string) {
	for _, link := range l.e.Links() {
		l.mu.Lock()
		if !slices.ContainsFunc(l.conns, func(c *Conn) bool { return c.link.peer == link.Peer && ok(&c.link.confirmed) }) {
			peers = append(peers, link.Peer)
		}
		l.mu.Unlock()
	}
	return peers
}

// handleConfirmation answers one filter of a guest's request. handled is false if name is not such a filter.
func (c *Conn) handleConfirmation(b *Batch, name string) (code packet.ReasonCode, handled bool) {
	e, s := b.e, c.session
	var yes bool
	if name == linkproto.GuestIdle {
		s.link.guest.Store(true)
		// A tiebreaker may lack routes that only the guest's node had acknowledged, and must relay them to that node's next home.
		canRelay := !e.isTiebreaker || e.CheckCaughtUp() == nil
		if yes = canRelay && s.routeCount() == 0; yes {
			e.moves.lockPublications() // a message that has matched the last route may not be queued yet
			st := s.status()
			yes = st.queued+st.inflight == 0
			e.moves.unlockPublications()
		}
	} else if name == linkproto.GuestOutboxes {
		s.link.guest.Store(true) // from now on, outboxes queue nothing on this link
		yes = !s.hasOutboxMessages()
	} else if bucket, sum, ok := linkproto.ParseBucketEqual(name); ok && bucket < hashtree.Buckets {
		yes = e.retainer.options.Load() == nil || e.guest != nil || e.retainer.table.Tree().BucketSums()[bucket] == sum
	} else {
		return 0, false
	}
	if store := e.durable.store; yes && store.Err() == nil {
		b.stage(store.Staged())
		return packet.Success, true
	}
	return packet.NoSubscriptionExisted, true
}
