package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/catchup"
	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// This file connects package catchup to the engine. Publishers, subscribers and wills wait while that package says that the node
// lacks routes or retained messages.

// ErrCatchingUp is wrapped by the error of [Engine.CheckCaughtUp], and ErrCatchUpStalled too if the engine makes no progress.
var (
	ErrCatchingUp     = errors.New("the node is catching up with its cluster")
	ErrCatchUpStalled = fmt.Errorf("%w, but makes no progress", ErrCatchingUp)
)

// catchUp is the engine's catch-up, and those who wait for it. mu is a leaf lock that guards the waiters and the wills. Both check
// their condition again when they are released.
type catchUp struct {
	catchup.Tracker
	e      *Engine
	wokeAt int64          // used by Advance only
	peers  []catchup.Peer // scratch space of tick

	mu     sync.Mutex
	ticked chan struct{} // closed by the next tick; nil if nobody waits for that
	wills  []*will       // wills that are due and wait for the routes
}

// SetCatchUpWait sets how long QoS 1 and 2 messages wait for the routes of the other nodes after this node was stalled or has heard
// from none of them, if it has not been marked down meanwhile. With 0, which is the default, they do not wait. Otherwise the engine
// must be advanced every 100 ms, as [Engine.Run] does.
func (e *Engine) SetCatchUpWait(d time.Duration) { e.links.catchUp.SetWait(d) }

// CheckCaughtUp returns nil if the engine has the subscriptions and the retained messages of its cluster; see
// [Engine.FollowCluster]. Otherwise the error wraps [ErrCatchingUp], and says what the engine waits for and how far it is.
func (e *Engine) CheckCaughtUp() error {
	r := &e.links.catchUp
	if source := e.links.source.Load(); source != nil {
		v := source.view()
		if v.Incarnation != r.Incarnation() {
			return ErrCatchingUp // the next tick will notice
		}
		if !v.Confirmed && !r.hasRoutes() && r.WasPaused(e.time()) {
			return fmt.Errorf("%w: it was paused, and does not know yet whether it was marked down", ErrCatchingUp)
		}
	}
	status := r.Status()
	if status == nil {
		return nil
	}
	cause := ErrCatchingUp
	if status.Stalled {
		cause = ErrCatchUpStalled
	}
	return fmt.Errorf("%w: it waits for %s", cause, status)
}

// hasRoutes reports whether the messages that have been received so far may be published. It reads the clock, because a stall may
// have begun during the current round.
func (r *catchUp) hasRoutes() bool { return r.isBefore(r.RoutesUntil()) }

// hasLeasedRoutes is hasRoutes for messages that must not be lost, which need the leader's lease too.
func (r *catchUp) hasLeasedRoutes() bool { return r.isBefore(r.LeasedUntil()) }

func (r *catchUp) isBefore(until int64) bool { return until == catchup.Forever || r.e.time() <= until }

// isComplete reports whether the engine may accept clients and subscriptions.
func (r *catchUp) isComplete() bool { return r.Status() == nil }

// mayAcknowledge is hasLeasedRoutes for a publisher that can be refused. Other nodes stop waiting for an engine that closes its links.
func (r *catchUp) mayAcknowledge() bool {
	return r.hasLeasedRoutes() && !(r.e.closing.Load() && r.e.links.on.Load())
}

// refusesRequests reports whether requests are refused instead of waiting.
func (r *catchUp) refusesRequests() bool { return r.IsStalled() || r.IsLeaderOverdue() }

// await waits until done returns true. It fails if the catch-up has stalled, or if the engine closes.
func (r *catchUp) await(ctx context.Context, done func() bool) error {
	for !done() {
		r.mu.Lock()
		if r.ticked == nil {
			r.ticked = make(chan struct{})
		}
		ticked := r.ticked
		r.mu.Unlock()
		if r.refusesRequests() {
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
	b.hasRoutes = !l.cutOff.Load()
	if !b.hasRoutes {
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
	if r.refusesRequests() {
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
	if b.e.links.catchUp.LacksLeader() {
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
	e, l := r.e, &r.e.links
	view := catchup.View{
		AsOf: asOf, Incarnation: v.Incarnation, Confirmed: v.Confirmed, ConfirmedFor: v.ConfirmedFor, CutOff: v.CutOff,
		SubackWait: l.subackWait.Load(), Stall: stall, Replicated: e.replicated.Load(), Retains: e.retainer.options.Load() != nil,
	}
	r.peers = r.peers[:0]
	for _, p := range v.Peers {
		if p.ID == v.Spare {
			continue
		}
		unknown := !p.Up && l.sessionOf(p.ID) == nil
		r.peers = append(r.peers, catchup.Peer{ID: p.ID, Name: p.Name, Up: p.Up, Guest: p.Guest, Starting: p.Starting, Unknown: unknown})
	}
	view.Peers = r.peers
	var open []*catchup.Link
	for _, c := range l.connected() {
		open = append(open, &c.link.catchUp)
	}
	wasStalled := r.IsStalled()
	r.Tick(e.time(), &view, open) // not asOf, because a stall may have interrupted this tick
	if stalled := r.IsStalled(); stalled && !wasStalled {
		e.alarms.Raise(alarm.CatchUpStalled.New("The node refuses clients while it waits for " + r.Status().String() + "."))
	} else if wasStalled && !stalled {
		e.alarms.Clear(alarm.CatchUpStalled.ID())
	}
	r.release()
}

// release wakes those who wait, and publishes the wills that have waited for the routes.
func (r *catchUp) release() {
	var wills []*will
	now := r.e.time()
	// A whole fleet may be waiting for the leader's lease, and waking it at each tick would use up the CPUs.
	resting := r.LacksLeader() && !r.refusesRequests() && now-r.wokeAt < int64(time.Second)
	r.mu.Lock()
	if r.ticked != nil && !resting {
		r.wokeAt = now
		close(r.ticked)
		r.ticked = nil
	}
	if !r.IsFetching() {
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

// peerConn implements [catchup.Conn] and [routesync.Conn].
type peerConn struct{ c *Conn }

func (k peerConn) IsGuest() bool { return k.c.session.link.guest.Load() }

func (k peerConn) HeardAt() int64 {
	if k.c.link.feeding.Load() {
		return k.c.l.e.time()
	}
	return k.c.lastSeen.Load()
}

func (k peerConn) SendPing() bool { return k.c.sendPing() }

// sendPing sends a PINGREQ on a link, and reports false if that has no CONNACK yet.
func (c *Conn) sendPing() bool {
	b := c.l.e.borrowBatch()
	defer b.release()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ready { // bypass output that waits for the store, which may take longer than the keep-alive
		c.queue(b, (*packet.Pingreq)(nil).Append(nil, packet.V5))
	}
	return c.ready
}

func (k peerConn) OwesRouteAck() bool {
	return k.c.hasDeferred(func(w wait) bool { return w.kind == packet.TypeSuback })
}

func (k peerConn) SentRoutes() (complete bool, sent int64) {
	s := k.c.link.routes.Status()
	return s.Up, s.Sent
}

func (k peerConn) Retained() (complete bool, leaf, arrived int) {
	leaf, arrived = k.c.link.retained.Progress()
	return k.c.hasRetained(), leaf, arrived
}

func (k peerConn) AskRoutes(id string) { k.c.Do(func(b *Batch) { k.c.askRoutes(b, id, "") }) }

func (k peerConn) Activity(now int64) (responses int64, inBurst bool) {
	return k.c.link.catchUp.Responses(), k.c.link.catchUp.IsInBurst(now)
}

// A node that catches up gets the routes of a node that is down from a third node, which relays them. Package catchup decides whom
// to ask.

// The kinds of sync packets that relay routes. Their fields are separated by NUL, which no topic filter contains.
const (
	syncAskRoutes = 'q' // the ID of the node that is down, the asking node's checksum of its routes, and the last route received
	syncRoutes    = 'p' // the ID of that node, and its next routes; none after the last page, or if the checksums are equal
)

const relayPageBytes = 16 << 10

// askRoutes asks the peer of c for those routes of the node with the given ID that follow the route after.
func (c *Conn) askRoutes(b *Batch, id, after string) {
	var sum digest.Set
	if s := b.e.links.sessionOf(id); s != nil {
		sum = s.routesSum()
	}
	c.sendSync(b, syncAskRoutes, []byte(id+"\x00"+linkproto.RoutesEqual(sum)+"\x00"+after))
}

// routesSum returns the checksum of the routes of the link session s.
func (s *Session) routesSum() digest.Set {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	return s.link.routes.sum
}

// handleAskRoutes answers askRoutes.
func (c *Conn) handleAskRoutes(b *Batch, body []byte) Next {
	fields := strings.Split(string(body), "\x00")
	if len(fields) != 3 {
		return c.fail(b, packet.ProtocolError)
	}
	page := []byte(fields[0])
	if s := b.e.links.sessionOf(fields[0]); s != nil {
		page = s.appendRoutePage(page, fields[1], fields[2])
	}
	c.sendSync(b, syncRoutes, page)
	return ReadOn
}

// appendRoutePage appends the routes of the link session s that follow the route after, unless all its routes have the given checksum.
func (s *Session) appendRoutePage(page []byte, checksum, after string) []byte {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	if linkproto.RoutesEqual(s.link.routes.sum) == checksum {
		return page
	}
	for _, name := range s.routesAfter(after, routesync.MaxRoutesPerRequest) {
		page = append(append(page, 0), name...)
		if len(page) >= relayPageBytes {
			break
		}
	}
	return page
}

// handleRelayedRoutes stores a page of routes, and asks for the next one.
func (c *Conn) handleRelayedRoutes(b *Batch, body []byte) Next {
	names := strings.Split(string(body), "\x00")
	id, names := names[0], names[1:]
	s := b.e.links.sessionOf(id)
	stored := s != nil
	returned := stored && s.conn.Load() != nil // it sends its routes itself
	for i := 0; stored && !returned && i < len(names); i++ {
		x, ok := routeSubscription(strings.Clone(names[i]))
		if !ok {
			return c.fail(b, packet.ProtocolError)
		}
		stored = !s.addRoute(b, x).Failed()
	}
	if c.link.catchUp.NoteRelayed(id, len(names), stored, returned) {
		c.askRoutes(b, id, names[len(names)-1])
	}
	return ReadOn
}

// ClusterView is what the engine needs to know about the other nodes in order to decide whom it waits for.
type ClusterView struct {
	// Incarnation is 0 while this node is not marked up. It changes whenever the other nodes may have stopped waiting for this one.
	Incarnation uint64
	// UpSince is the Fence.Epoch since which this node has been marked up, or 0.
	UpSince uint64
	// Confirmed says that the view is current: the node cannot have been marked down without knowing it.
	Confirmed bool
	// ConfirmedFor is how long that remains true.
	ConfirmedFor time.Duration
	// CutOff says that the node has no quorum, and serves its clients without the nodes that it cannot reach. A replicated engine
	// does so only at QoS 0.
	CutOff bool
	// HoldFor, unless it is 0, says that a disturbance explains why other nodes make no progress. Requests then wait that long
	// for them, and the engine keeps their clients alive.
	HoldFor time.Duration
	// Spare is the ID of a peer that has no clients, while the other peers that are up make a quorum with this node. Nothing waits for it.
	Spare string
	// Peers are all other nodes, whether they are up or down.
	Peers []ClusterPeer
}

// isLeased reports whether the node is marked up, and knows that.
func (v *ClusterView) isLeased() bool { return v.Confirmed && v.Incarnation != 0 }

// ClusterPeer is another node in a [ClusterView].
type ClusterPeer struct {
	ID   string // see LinkOptions.Peer
	Name string // for messages to the operator
	Up   bool   // it is marked up
	// Guest says that it runs on the journal of a lost node. It has subscribers, but no publishers.
	Guest bool
	// Starting says that it is not up yet, and that a node that catches up must wait for it nevertheless.
	Starting bool
}

// clusterSource holds the arguments of FollowCluster.
type clusterSource struct {
	view  func() ClusterView
	stall int64
}

// FollowCluster makes the engine wait for other nodes according to view, which it calls at each tick, and which must be safe for
// concurrent use. Call it once, before the engine gets links or clients.
//
// The engine then refuses clients until it has caught up with the nodes that are up; see [Engine.CheckCaughtUp]. A SUBACK waits
// until all of those nodes know the subscription. When one of them has made no progress for the time stall, the engine refuses the
// requests that wait for it, and raises an alarm.
func (e *Engine) FollowCluster(view func() ClusterView, stall time.Duration) {
	e.stepping.Lock()
	defer e.stepping.Unlock()
	l := &e.links
	l.source.Store(&clusterSource{view, int64(stall)})
	l.catchUp.Restart()
	l.tickWaits(e.time())
}

// view returns the current view. Without FollowCluster, all nodes that have a link session count as up.
func (l *links) view() ClusterView {
	if source := l.source.Load(); source != nil {
		return source.view()
	}
	v := ClusterView{Confirmed: true, Incarnation: 1}
	for _, s := range l.sessions() {
		id := strings.TrimPrefix(s.clientID, LinkPrefix)
		v.Peers = append(v.Peers, ClusterPeer{ID: id, Name: id, Up: true})
	}
	return v
}

// stallTimeout returns how long a request waits for other nodes that make no progress.
func (l *links) stallTimeout() int64 {
	if source := l.source.Load(); source != nil {
		return max(source.stall, l.holdFor.Load())
	}
	return int64(claimTimeout)
}

// tickWaits applies the current view to the publishers and the subscribers that wait for other nodes. e.stepping is held.
func (l *links) tickWaits(now int64) {
	source := l.source.Load()
	if source == nil && !l.on.Load() {
		return
	}
	v := l.view()
	if len(v.Peers) > 0 && !l.on.Load() {
		l.e.router.recordChanges(l)
	}
	l.cutOff.Store(v.CutOff)
	l.holdFor.Store(int64(v.HoldFor))
	stall := int64(0)
	if source != nil {
		stall = l.stallTimeout()
		l.e.homes.copies.follow(&v, now)
		l.e.cluster.unclaimed.follow(&v) // before the lease releases the messages of those connections
	}
	l.catchUp.tick(&v, now, stall)
	if source != nil {
		l.tickSubacks(&v, now, stall)
	}
}

// isSpareLink reports whether the link session s leads to the node in ClusterView.Spare.
func (s *Session) isSpareLink() bool {
	return s.e.links.routes.Spare() == strings.TrimPrefix(s.clientID, LinkPrefix)
}

// connOfPeer returns the newest of conns that leads to a peer, or nil. An older one is about to be closed.
func connOfPeer(conns []*Conn, peer string) *Conn {
	for _, c := range slices.Backward(conns) {
		if c.link.peer == peer {
			return c
		}
	}
	return nil
}

// connected returns the current link connections. The caller must not change the slice.
func (l *links) connected() []*Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.conns
}
