package engine

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// A SUBACK does not wait for a node that is marked down (see link_suback.go). Such a node must not accept messages until it has the
// routes that it has missed, and must not serve new subscriptions until it has the retained messages. It catches up when it starts,
// and whenever its incarnation changes. That takes as long as it takes, and clients are refused meanwhile.
//
// A node that was stalled or cut off learns only later that it was marked down. Each tick therefore renews a short lease, provided
// that some peer has been heard from. A single silent peer has probably failed, and must not stop the publishers of all other
// nodes. When the lease expires, the node catches up as a precaution.
//
// A peer's routes are current once they have all arrived and the peer has answered two pings. The first answer follows all routes that
// the peer has sent. The second proves that it has the acknowledgments of those routes, so that its SUBACKs wait for this node again.

const (
	minRouteLease = int64(500 * time.Millisecond) // several ticks
	catchUpPings  = 2
	noIncarnation = math.MaxUint64 // differs from all that a view can have
)

// ErrCatchingUp is wrapped by the error of [Engine.CheckCaughtUp], and ErrCatchUpStalled too if the engine makes no progress.
var (
	ErrCatchingUp     = errors.New("the node is catching up with its cluster")
	ErrCatchUpStalled = fmt.Errorf("%w, but makes no progress", ErrCatchingUp)
)

// catchUp decides whether the engine may rely on its copies of the other nodes' routes and retained messages.
type catchUp struct {
	e        *Engine
	limit    atomic.Int64          // see SetCatchUpWait
	until    atomic.Int64          // the instant at which the lease expires
	status   atomic.Pointer[error] // what the engine lacks after it may have been marked down, or nil
	stalled  atomic.Bool           // status has not changed for a long time, so nobody waits any more
	applied  atomic.Uint64         // the incarnation to which status applies
	thawed   atomic.Bool           // the routes have not been current since a long stall
	tickedAt atomic.Int64
	leader   leaderLease

	// Used by Advance only.
	seen      uint64 // the incarnation at the last tick
	wasCutOff bool
	skipped   bool             // a catch-up has left out the nodes that were unreachable without a quorum
	missed    bool             // the node may have been marked down, so it may lack routes and retained messages
	asked     map[string]*Conn // by peer: the link that has been pinged; the map is nil while the routes are current
	waited    int64            // since the lease expired, not counting stalls
	lacking   string           // the text of status
	unchanged int64            // for how long that text has been the same, not counting stalls
	pingedAt  int64

	mu     sync.Mutex    // a leaf lock
	ticked chan struct{} // closed by the next tick; nil if nobody waits for that
	wills  []*will       // wills that are due and wait for the routes
}

// linkCatchUp is what a link's connection knows about the age of the peer's routes.
type linkCatchUp struct {
	hasRoutes atomic.Bool  // all routes of the peer have arrived on this connection
	owesCuts  atomic.Bool  // see announceOwedCuts
	expected  atomic.Int64 // how many routes the peer has, according to its last checksum
	arrived   atomic.Int64 // how many of them the current transfer has found equal or has sent
	answers   atomic.Int64 // PINGRESP packets
	acks      atomic.Int64 // reads that have acknowledged messages
	burstAt   atomic.Int64 // when the peer last made progress that no status shows; see noteInput and noteProgress
	pingedAt  int64        // when the peer's last PINGREQ arrived; used by Feed only

	// Used by Advance only.
	pings  int64
	asked  int64 // the number of the ping whose answer is awaited
	rounds int   // pings that the current catch-up has sent
}

// noteInput records a read. A peer pings once per second, so input without a ping is a burst that a slow link is still working off.
// The answers that this node waits for are behind it, and are coming closer.
func (k *linkCatchUp) noteInput(now int64, ping, ack bool) {
	if ping || k.pingedAt == 0 {
		k.pingedAt = now
	} else if now-k.pingedAt > 2*linkPingInterval {
		k.burstAt.Store(now)
	}
	if ack {
		k.acks.Add(1)
	}
}

// noteProgress records a step of the peer that changes none of the numbers in the status of a catch-up.
func (k *linkCatchUp) noteProgress(now int64) { k.burstAt.Store(now) }

// isInBurst reports whether a burst is arriving; see noteInput.
func (k *linkCatchUp) isInBurst(now int64) bool {
	at := k.burstAt.Load()
	return at != 0 && now-at <= linkPingInterval
}

// SetCatchUpWait sets how long QoS 1 and 2 messages wait for the routes of the other nodes after this node was stalled or has heard
// from none of them, if it has not been marked down meanwhile. With 0, which is the default, they do not wait. Otherwise the engine
// must be advanced every 100 ms, as [Engine.Run] does.
func (e *Engine) SetCatchUpWait(d time.Duration) { e.links.catchUp.limit.Store(int64(d)) }

// CheckCaughtUp returns nil if the engine has the subscriptions and the retained messages of its cluster; see
// [Engine.FollowCluster]. Otherwise the error wraps [ErrCatchingUp], and says what the engine waits for and how far it is.
func (e *Engine) CheckCaughtUp() error {
	r := &e.links.catchUp
	if source := e.links.source.Load(); source != nil {
		v := source.view()
		if v.Incarnation != r.applied.Load() {
			return ErrCatchingUp // the next tick will notice
		}
		if !v.Confirmed && !r.hasRoutes() && (r.thawed.Load() || r.isLongStall(e.time()-r.tickedAt.Load())) {
			return fmt.Errorf("%w: it was paused, and does not know yet whether it was marked down", ErrCatchingUp)
		}
	}
	if err := r.status.Load(); err != nil {
		return *err
	}
	return nil
}

// isLongStall reports whether the other nodes may have marked this one down while it did not run for the given time.
func (r *catchUp) isLongStall(d int64) bool { return d > r.limit.Load()/3*2 }

// hasRoutes reports whether the messages that have been received so far may be published. It reads the clock, because a stall may
// have begun during the current round.
func (r *catchUp) hasRoutes() bool { return r.isBefore(r.until.Load()) }

// hasLeasedRoutes is hasRoutes for messages that must not be lost, which need the leaderLease too.
func (r *catchUp) hasLeasedRoutes() bool {
	return r.isBefore(min(r.leader.until.Load(), r.until.Load()))
}

func (r *catchUp) isBefore(until int64) bool { return until == math.MaxInt64 || r.e.time() <= until }

// isComplete reports whether the engine may accept clients and subscriptions.
func (r *catchUp) isComplete() bool { return r.status.Load() == nil }

// mayAcknowledge is hasLeasedRoutes for a publisher that can be refused. Other nodes stop waiting for an engine that closes its links.
func (r *catchUp) mayAcknowledge() bool {
	return r.hasLeasedRoutes() && !(r.e.closing.Load() && r.e.links.on.Load())
}

// isStalled reports whether requests are refused instead of waiting.
func (r *catchUp) isStalled() bool { return r.stalled.Load() || r.leader.overdue.Load() }

// await waits until done returns true. It fails if the catch-up has stalled, or if the engine closes.
func (r *catchUp) await(ctx context.Context, done func() bool) error {
	for !done() {
		r.mu.Lock()
		if r.ticked == nil {
			r.ticked = make(chan struct{})
		}
		ticked := r.ticked
		r.mu.Unlock()
		if r.isStalled() {
			return packet.ServerUnavailable
		}
		select {
		case <-ticked:
		case <-ctx.Done():
			return ctx.Err()
		case <-r.e.ctx.Done():
			return packet.ServerUnavailable
		}
	}
	return nil
}

// awaitRoutes waits until hasRoutes is true. It fails like await.
func (r *catchUp) awaitRoutes(ctx context.Context) error { return r.await(ctx, r.hasRoutes) }

// awaitPublish waits until a message of the program may be published and acknowledged.
func (r *catchUp) awaitPublish(ctx context.Context, m *Message) error {
	if m.QoS == 0 {
		return r.awaitRoutes(ctx)
	}
	if r.e.closing.Load() && !r.mayAcknowledge() {
		return packet.ServerUnavailable
	}
	return r.await(ctx, r.hasLeasedRoutes)
}

// mayPublish is mayAcknowledge for a message of a client. It asks only once for each read. Without replication, a node that is
// cut off publishes without knowing all routes, which is counted.
func (b *Batch) mayPublish() bool {
	l := &b.e.links
	if !l.catchUp.mayAcknowledge() {
		return false
	}
	if b.hasRoutes = !l.cutOff.Load(); !b.hasRoutes {
		b.counts[MessagesUnconfirmed]++
	}
	return true
}

// mustAwaitRoutes reports whether a QoS 0 message has to wait, because what is derived from it may have a higher QoS.
func (b *Batch) mustAwaitRoutes() bool {
	if b.hasRoutes || b.derivation.offloaded {
		return false
	}
	l := &b.e.links
	b.hasRoutes = l.catchUp.hasLeasedRoutes() && !l.cutOff.Load() && !b.e.closing.Load()
	return !b.hasRoutes && !l.catchUp.hasRoutes()
}

// publishAfterCatchUp suspends the current message, whose topic is name, until the routes are current.
func (c *Conn) publishAfterCatchUp(b *Batch, p *packet.Publish, name string) Next {
	r := &b.e.links.catchUp
	if r.isStalled() {
		return c.endBehind(b)
	}
	return c.publishAfter(b, p, name, func(ctx context.Context) { _ = r.await(ctx, r.hasLeasedRoutes) }) // the next attempt sees a failure
}

// subscribeAfterCatchUp suspends a SUBSCRIBE until the engine has the retained messages of its cluster.
func (c *Conn) subscribeAfterCatchUp(p *packet.Subscribe) Next {
	r := &c.l.e.links.catchUp
	var err error
	return c.offloadAfter(func(ctx context.Context) { err = r.await(ctx, r.isComplete) }, func(b *Batch) Next {
		if err != nil {
			return c.endBehind(b)
		}
		return c.subscribeAll(b, p)
	})
}

// endBehind disconnects a client whose packet cannot be served, so that it tries another node.
func (c *Conn) endBehind(b *Batch) Next {
	detail := ErrCatchUpStalled.Error()
	if b.e.links.catchUp.leader.isMissing() {
		detail = "the node has no contact with the cluster's leader, so it may lack subscriptions"
	}
	c.end(b, ending{reason: ReasonBusy, code: packet.UseAnotherServer, detail: detail})
	return Stop
}

// holdWill keeps a will while cluster.holdsWill is true. It returns false if that is already over.
func (r *catchUp) holdWill(w *will) bool {
	if !r.e.cluster.holdsWill(w) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wills = append(r.wills, w)
	return true
}

// tick renews the lease, or continues to catch up. v was read after the instant asOf. e.stepping is held.
func (r *catchUp) tick(v *ClusterView, asOf, stall int64) {
	l, now := &r.e.links, r.e.time() // a stall may have interrupted this tick
	length := max(l.subackWait.Load()/4*3, minRouteLease)
	gap := now - r.tickedAt.Load()
	paused := gap > length
	if r.isLongStall(gap) {
		r.thawed.Store(true)
	}
	if r.tickedAt.Store(now); paused {
		gap = 0
	}
	switch {
	case v.Incarnation != r.seen, r.skipped && v.isLeased():
		r.seen, r.missed, r.skipped = v.Incarnation, true, false
		r.expire()
		l.forgetRelays()
	case r.asked == nil && (now > r.until.Load() || r.wasCutOff && !v.CutOff):
		r.expire()
	case r.asked != nil && paused && !v.Confirmed: // answers from before another stall prove nothing
		r.expire()
	case r.asked != nil:
		r.waited += gap
		r.missed = r.missed || stall > 0 && r.waited > stall
	}
	r.wasCutOff = v.CutOff
	r.skipped = r.skipped || (r.missed && v.CutOff)
	if stall > 0 { // after expire, so that the lease of a new incarnation never applies to the routes of the old one
		r.leader.follow(v, r.e.replicated.Load(), asOf, gap, stall)
	}
	conns := l.connected()
	var lacks []string
	if r.asked != nil {
		if lacks = r.fetchRoutes(v, conns); lacks == nil {
			r.asked, r.waited = nil, 0
		}
	}
	if r.asked == nil {
		r.thawed.Store(false)
		r.renew(now, length, conns)
	}
	if r.missed {
		lacks = append(lacks, r.missingRetained(v, conns)...)
		r.missed = lacks != nil
		if slices.ContainsFunc(v.Peers, func(p ClusterPeer) bool { return p.Starting }) ||
			slices.ContainsFunc(conns, func(c *Conn) bool { return c.link.catchUp.isInBurst(now) }) {
			r.unchanged, gap = 0, 0 // that progress does not show in the text
		}
		r.report(strings.Join(lacks, "; "), gap, stall)
	}
	r.applied.Store(v.Incarnation)
	r.release()
}

// expire stops the publishers, and begins to ask the peers for their routes.
func (r *catchUp) expire() {
	r.until.Store(math.MinInt64)
	r.asked = map[string]*Conn{}
}

// report sets the status, and maintains the alarm about a catch-up that has stalled.
func (r *catchUp) report(lacking string, gap, stall int64) {
	if r.unchanged += gap; lacking != r.lacking {
		r.lacking, r.unchanged = lacking, 0
	}
	stalled, cause := lacking != "" && r.unchanged >= stall, ErrCatchingUp
	if stalled {
		cause = ErrCatchUpStalled
	}
	if lacking == "" {
		r.status.Store(nil)
	} else {
		r.status.Store(new(fmt.Errorf("%w: it waits for %s", cause, lacking)))
	}
	if was := r.stalled.Swap(stalled); stalled && !was {
		r.e.alarms.Raise(alarm.CatchUpStalled.New("The node refuses clients while it waits for " + lacking + "."))
	} else if was && !stalled {
		r.e.alarms.Clear(alarm.CatchUpStalled.ID())
	}
}

// release wakes those who wait, and publishes the wills that have waited for the routes.
func (r *catchUp) release() {
	var wills []*will
	r.mu.Lock()
	if r.ticked != nil {
		close(r.ticked)
		r.ticked = nil
	}
	if r.asked == nil {
		wills, r.wills = r.wills, nil
	}
	r.mu.Unlock()
	wills = slices.DeleteFunc(wills, r.holdWill)
	for some := range slices.Chunk(wills, 1000) {
		b := r.e.borrowBatch()
		for _, w := range some {
			b.resumeWill(w)
		}
		b.release()
	}
}

// renew extends the lease from the last sign of life of any peer, and pings the peers if they have all been quiet for a while.
// Without a peer, the lease does not expire.
func (r *catchUp) renew(now, length int64, conns []*Conn) {
	heard := int64(math.MinInt64)
	for _, c := range conns {
		switch {
		case c.session.link.guest.Load(): // it may run on this node
		case c.link.feeding.Load():
			heard = now
		default:
			heard = max(heard, min(c.lastSeen.Load(), now))
		}
	}
	until := r.until.Load()
	wasSilent := until == math.MaxInt64 || until == math.MinInt64 // links that are still silent must not expire the lease again
	if r.limit.Load() == 0 || heard == math.MinInt64 || wasSilent && heard+length < now {
		r.until.Store(math.MaxInt64)
		return
	}
	r.until.Store(heard + length)
	if now-max(heard, r.pingedAt) >= length/2 {
		r.pingedAt = now
		r.e.links.ping(conns...)
	}
}

// fetchRoutes sends the next requests of a catch-up, and describes the routes that are still missing.
func (r *catchUp) fetchRoutes(v *ClusterView, conns []*Conn) (lacks []string) {
	if !r.missed && v.Confirmed && r.waited >= r.limit.Load() { // the peers have never stopped waiting for this node
		return nil
	}
	if v.Incarnation == 0 && !v.CutOff {
		lacks = append(lacks, "the leader to mark it up")
	}
	for _, p := range v.Peers {
		c := connOfPeer(conns, p.ID)
		switch {
		case v.CutOff && (c == nil || r.waited >= r.limit.Load() && c.link.catchUp.hasRoutes.Load()):
		case p.Starting:
			lacks = append(lacks, "node "+p.Name+" to start")
		case !p.Up && !v.CutOff:
			if r.missed {
				lacks = append(lacks, r.e.links.relayRoutes(v, p, conns)...)
			}
		case c == nil:
			lacks = append(lacks, "a link to node "+p.Name)
		case !r.isCurrent(c):
			lacks = append(lacks, c.describeRoutes(p.Name))
		}
	}
	return lacks
}

// isCurrent reports whether this node has the current routes of the peer of c, and sends the next ping if not.
func (r *catchUp) isCurrent(c *Conn) bool {
	k := &c.link.catchUp
	if !k.hasRoutes.Load() {
		return false
	}
	if r.asked[c.link.peer] != c {
		r.asked[c.link.peer], k.rounds, k.asked = c, 0, 0
	}
	switch {
	case k.answers.Load() < k.asked:
	case k.rounds == catchUpPings && k.owesCuts.Load():
		r.e.links.ping(c)
		k.asked = k.pings
	case k.rounds == catchUpPings:
		return !r.missed || r.e.links.isUp(c) // the sessions that this node has restored need their routes on the peer too
	case !c.owesRouteAck(): // a ping would overtake it
		before := k.pings
		r.e.links.ping(c)
		if k.pings > before { // a link sends nothing until its greeting is committed
			k.rounds, k.asked = k.rounds+1, k.pings
		}
	}
	return false
}

// describeRoutes says how far the exchange of routes with the peer of c is.
func (c *Conn) describeRoutes(name string) string {
	k, name := &c.link.catchUp, c.qualifyPeer(name)
	if expected := k.expected.Load(); !k.hasRoutes.Load() {
		if expected == 0 {
			return "the subscriptions of node " + name
		}
		return fmt.Sprintf("the subscriptions of node %s (%d of %d have arrived)", name, min(k.arrived.Load(), expected), expected)
	}
	if l := &c.l.e.links; !l.isUp(c) {
		return fmt.Sprintf("node %s to store this node's subscriptions (%d have been sent)", name, c.link.transfer.sent.Load())
	}
	if k.owesCuts.Load() {
		return "the session moves of node " + name
	}
	return "an answer from node " + name
}

// qualifyPeer marks the name of the peer of c if that is a guest. The node that has replaced a lost one often has the same name.
func (c *Conn) qualifyPeer(name string) string {
	if c.session.link.guest.Load() {
		return name + "'s adopted home"
	}
	return name
}

// missingRetained describes the retained messages that this node has yet to get from the nodes that are up.
func (r *catchUp) missingRetained(v *ClusterView, conns []*Conn) (lacks []string) {
	if r.e.retainer.options.Load() == nil {
		return nil
	}
	for _, p := range v.Peers {
		switch c := connOfPeer(conns, p.ID); {
		case c == nil && p.Up && !v.CutOff && r.asked == nil:
			lacks = append(lacks, "a link to node "+p.Name)
		case c != nil && (p.Up || v.CutOff) && !c.hasRetained():
			lacks = append(lacks, c.describeRetained(p.Name))
		}
	}
	return lacks
}

// owesRouteAck reports whether the answer to a SUBSCRIBE of the peer waits for the store.
func (c *Conn) owesRouteAck() bool {
	return c.hasDeferred(func(w wait) bool { return w.kind == packet.TypeSuback })
}

// ping sends a PINGREQ on each link. e.stepping is held.
func (l *links) ping(conns ...*Conn) {
	b := l.e.borrowBatch()
	defer b.release()
	for _, c := range conns {
		c.mu.Lock()
		if c.ready { // bypass output that waits for the store, which may take longer than the keep-alive
			c.queue(b, (*packet.Pingreq)(nil).Append(nil, packet.V5))
			c.link.catchUp.pings++
		}
		c.mu.Unlock()
	}
}
