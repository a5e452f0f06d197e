package engine

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hashtree"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A guest is a second engine on a node, which runs on the journal of a lost node in order to empty it. It has that
// node's ID and resumes its links and moves, exactly as a restart would. It has no listeners, hooks or access rules, so
// it publishes nothing itself, and asks its host who may own a session.
//
// Sessions leave by ordinary moves and take their wills along. Everything else goes to the host, which is the node's own
// engine. guest_handover.go hands over the retained messages and the wills of clean sessions. This file has the guest itself, and
// decides when the other nodes no longer need it.

// guest is the additional state of a guest engine.
type guest struct {
	e        *Engine // the guest itself
	host     *Engine
	started  time.Time               // when its journal was loaded
	retainer *RetainerOptions        // the host's options that were last copied; used by Advance only
	askedAt  int64                   // when the peers were last asked to confirm; used by Advance only
	reported [len(guestLosses)]int64 // how much of each the host has counted; used by Advance only

	// The host's settings and limitsVersion that were last copied; used by Advance only.
	settings      *Settings
	limitsVersion uint32

	unmerged []string     // the topics of retained changes that the host may lack; used by the restore, and then by Advance only
	offerAt  int64        // when to send them again; used by Advance only
	omitted  atomic.Int64 // bytes of the retained messages that are in the journal, but have not been loaded

	passedToHost atomic.Bool   // messages for a bridge have gone to the host's outbox
	hostEpoch    atomic.Uint64 // the host's backlog epoch that includes all those messages; 0 until they have arrived
}

// guestLosses are the counters that a guest adds to its host's counters, because nobody reads its own.
var guestLosses = [...]Metric{MessagesDropped, MessagesExpired, MessagesLost}

// GuestOptions configure [Engine.NewGuest].
type GuestOptions struct {
	ID     string       // the ID under which the other nodes know the journal
	Store  Store        // the adopted journal, not yet loaded
	Logger *slog.Logger // nil means the host's

	LoadWatcher LoadWatcher // may be nil
}

// NewGuest creates an engine that empties the journal of a lost node, with e as its host. The guest takes its settings
// and zones from e.
//
// The caller sets the guest's registry, runs it, and opens its links to all other engines, including e. It has other
// nodes adopt the sessions from [Engine.GuestSessions] until [Engine.GuestStatus] reports Done. It then halts the guest
// and calls DropLink on the other engines.
func (e *Engine) NewGuest(o GuestOptions) (*Engine, error) {
	if o.ID == "" || o.Store == nil || e.guest != nil || e.durable.store == nil {
		return nil, fmt.Errorf("%w: a guest needs an ID, a store, and a host that has a store and is not a guest", ErrBadSetting)
	}
	if o.Logger == nil {
		o.Logger = e.log
	}
	settings, zones := e.guestSettings(), e.zones.all()
	options := Options{
		ID: o.ID, Node: e.node, Logger: o.Logger, Settings: &settings, Zones: zones, Store: o.Store, HoldWills: true, Replicated: true,
		QueueMemory: e.pager.budget.Load(), LoadWatcher: o.LoadWatcher, ClockCorrection: e.clockCorrection,
		ClockInDoubt: e.clockInDoubt, ClockIsSet: true, // the journal was on the same clock, so a step says nothing about its age
		TombstoneMemory: e.retainer.table.TombstoneMemory,
	}
	if e.customNow {
		options.Now = e.now
	}
	e.retainer.table.KeepTree()
	g, err := newEngine(options, &guest{host: e})
	if err != nil {
		return nil, err
	}
	g.guest.started = time.Now()
	g.draining.Store(true)
	e.cluster.addGuest(g)
	g.guest.followHost()
	g.revocation.omitsGroupGrants.Store(e.revocation.omitsGroupGrants.Load())
	if e.revocation.followsGroups.Load() { // the other nodes are about to send what they have queued for the lost one
		g.FollowGroups()
	}
	return g, nil
}

// guestSettings returns the settings of a guest of e, which publishes no $SYS messages.
func (e *Engine) guestSettings() Settings {
	settings := e.Settings()
	settings.SysInterval, settings.SysHeartbeat = 0, 0
	return settings
}

// all returns copies of the configured zones.
func (t *zoneTable) all() map[string]Zone {
	zones := map[string]Zone{}
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, z := range t.m {
		if name != importedZone {
			zones[name] = *z.load()
		}
	}
	return zones
}

// hostEngine returns the engine that has the node's logins, listeners and hooks: the host of a guest, or else e.
func (e *Engine) hostEngine() *Engine {
	if e.guest != nil {
		return e.guest.host
	}
	return e
}

// followHost copies the host's settings and limits that can change at run time. The host has validated them.
func (g *guest) followHost() {
	e := g.e
	if settings := g.host.settings.Load(); settings != g.settings {
		g.settings = settings
		_ = e.Configure(g.host.guestSettings())
	}
	if version := g.host.limitsVersion.Load(); version != g.limitsVersion {
		g.limitsVersion = version
		for name, z := range g.host.zones.all() {
			_ = e.SetZone(name, z)
		}
	}
	e.Backlog().SetMemory(g.host.pager.budget.Load())
	e.tenants.follow(&g.host.tenants)
	e.links.limit.Store(g.host.links.limit.Load())
	e.links.subackWait.Store(g.host.links.subackWait.Load())
	if o := g.host.retainer.options.Load(); o != g.retainer {
		g.retainer = o
		if o == nil {
			e.DisableRetainer()
		} else {
			_ = e.EnableRetainer(*o)
		}
	}
}

// tick hands delayed messages and outboxes to the host, and asks the peers for confirmations. e.stepping is held.
func (g *guest) tick(now int64) {
	g.followHost()
	if h := g.host.homes.registry(); h != nil && !g.host.refusesClients() {
		g.e.GiveDelayed(h.Self())
		for _, o := range g.e.Outboxes() {
			o.passToHost(h.Self())
		}
	}
	g.reportLosses()
	g.requestConfirmations(now)
}

// reportLosses makes the messages that a guest has dropped visible on its host. e.stepping is held.
func (g *guest) reportLosses() {
	counts := g.e.Metrics()
	for i, m := range guestLosses {
		n := counts[m] - g.reported[i]
		g.reported[i] = counts[m]
		g.host.counters[0].counts[m].Add(n)
		if m == MessagesLost {
			g.host.losses.messages.Add(n)
		}
	}
}

// The first byte of a page cursor of GuestSessions names the pass.
const (
	passWills  = "w"
	passOthers = "s"
)

// GuestSessions returns one page of a guest's sessions, for other nodes to adopt. from is "" or the next of the previous
// page, and next is "" at the end. Streams and sessions with a will come first, because their new home publishes it. The call waits
// until the lost connections have been reported, since a move would look like a reconnect.
func (e *Engine) GuestSessions(ctx context.Context, from string) (clientIDs []string, next string, err error) {
	for e.lostConns.pending.Load() > 0 {
		if e.halted.Load() {
			return nil, "", errHalted
		}
		if err := pause(ctx); err != nil {
			return nil, "", err
		}
	}
	pass := passWills
	if strings.HasPrefix(from, passOthers) {
		pass = passOthers
	}
	some := e.sessions.chunkFrom(strings.TrimPrefix(from, pass))
	switch {
	case len(some) == 0 && pass == passWills:
		return nil, passOthers, nil
	case len(some) == 0:
		return nil, "", nil
	}
	for _, s := range some {
		if _, hasWill := e.held.of(s); s.kind.has(hasHome) && (hasWill || s.stream != nil) == (pass == passWills) {
			clientIDs = append(clientIDs, s.clientID)
		}
	}
	return clientIDs, pass + some[len(some)-1].clientID + "\x00", nil
}

// GuestStatus describes what a guest has not yet handed over.
type GuestStatus struct {
	Sessions    int // including streams
	Moves       int // unfinished arrivals, forwarding stubs and loans
	Messages    int // queued for other nodes, or in pages that they have not got yet
	Delayed     int
	Outbound    int // queued in outboxes
	Connections int // lost connections that have not been reported or handed to the host
	Backups     int // running backups that read its pages
	// Waiting lists the nodes that have not confirmed that they have the guest's retained messages and will send it
	// nothing more.
	Waiting []string
	Done    bool // the journal can be deleted
}

// GuestStatus returns the progress of a guest. Done is false for an engine that is not a guest.
func (e *Engine) GuestStatus() (s GuestStatus) {
	// The counts are read in the direction in which messages travel, so that none is missed on its way.
	s.Waiting = e.links.unconfirmed((*confirmed).complete)
	s.Connections = e.lostConns.offerCount() + int(e.lostConns.pending.Load())
	if e.guest != nil { // the registry has to lead their clients here
		s.Connections = max(s.Connections, int(e.homes.trails.n.Load()))
	}
	_, s.Sessions = e.Sessions(0, 0)
	s.Sessions += len(e.streams.sessions())
	arrivals, stubs := e.Moves()
	s.Moves = arrivals + stubs
	delayed := e.delayed.status()
	s.Delayed = delayed.waiting + delayed.publishing
	for _, o := range e.Outboxes() {
		s.Outbound += o.unfinished()
	}
	s.Messages = e.Backlog().Stats().LentMessages + e.pager.countOrphaned()
	links := e.Links()
	for _, l := range links {
		s.Messages += l.Queue
	}
	s.Backups = e.pager.countBackups()
	s.Done = e.guest != nil && len(links) > 0 && !e.halted.Load() && e.durable.store.Err() == nil &&
		len(s.Waiting)+s.Connections+s.Sessions+s.Moves+s.Delayed+s.Outbound+s.Messages+s.Backups == 0
	return s
}

// reportLostAtHost has the host report a lost connection of a guest, unless the client has connected again. A connection
// with a will of its own is handed over instead.
func (g *guest) reportLostAtHost(lost *lostConnection) (done bool) {
	e := g.e
	host, id, x := g.host, lost.client.ClientID, lost.record
	if x != nil && x.Will != nil {
		return g.handOverWill(lost)
	}
	if hooks := host.hooks.Load(); len(hooks.happened)+len(hooks.clientDisconnected) == 0 || x == nil && e.sessionOf(id) == nil ||
		x != nil && !x.Connected {
		e.lostConns.finish(lost, false)
		return true
	}
	h := host.homes.registry()
	if h == nil || host.closing.Load() || host.durable.store.Err() != nil {
		return false
	}
	claim, ok := e.lostConns.claim(h, id)
	if !ok {
		return false
	}
	e.lostConns.finish(lost, lost.isLatest(claim, e.id) && host.connOf(id) == nil)
	h.Settle(id, claim.Fence, false, Presence{})
	return true
}

// postponesExpiry reports whether the expired session s has to wait for another node, which knows whether its will is
// still to be published. s.mu is held.
func (s *Session) postponesExpiry() bool {
	if !s.e.replicated.Load() {
		return false
	}
	_, held := s.e.held.of(s)
	return held || s.e.guest != nil || s.isUncommitted() || s.e.durable.lacksQuorum()
}

// adoptionWait is how long a CONNECT waits for a guest to serve its session before the client is asked to retry.
const adoptionWait = 5 * time.Second

// claimAwaitingAdoption is claim for a connecting client. In a replicated cluster, a home node that is down will be adopted
// within seconds, so the claim is repeated for a while. So is that of a clean start, which only needs the node to be marked down.
func (hm *homes) claimAwaitingAdoption(ctx context.Context, c *Conn, a *claimRequest) (Fence, packet.ReasonCode) {
	f, code := hm.claim(ctx, a)
	if code != packet.ServerUnavailable || !hm.e.replicated.Load() && !a.clean {
		return f, code
	}
	hm.e.admission.claims.release(a.slot) // the clients of healthy nodes must not wait for the adoption
	deadline := time.Now().Add(adoptionWait)
	for delay := 50 * time.Millisecond; code == packet.ServerUnavailable && a.mayRetry && !c.ended.Load(); delay = min(2*delay, time.Second/2) {
		if time.Until(deadline) < delay {
			break
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return f, code
		}
		f, code = hm.claim(ctx, a)
	}
	if code == packet.ServerUnavailable && a.mayRetry {
		hm.e.count(HomeWaits)
	}
	return f, code
}

// A guest publishes nothing, so it needs no routes of its peers other than their share groups, to which it passes the backlog of its own
// members. It accepts all other routes without keeping them, and agrees with every checksum. A peer announces all its groups on each new
// link, before its first checksum, and every change afterward.

// keepsRoute reports whether the engine needs the named route that the peer of c has just sent.
func (c *Conn) keepsRoute(name string, x Subscription) bool {
	if c.l.e.guest == nil {
		return true
	}
	if k := c.link; x.Share != "" && !k.catchUp.HasRoutes.Load() {
		if k.announcedGroups == nil {
			k.announcedGroups = map[string]bool{}
		}
		k.announcedGroups[name] = true
	}
	return x.Share != ""
}

// handleChecksumAtGuest removes the groups that the peer no longer has, if name is its first checksum.
func (c *Conn) handleChecksumAtGuest(b *Batch, name string) {
	s, k := c.session, c.link
	if _, ok := linkproto.ParseRoutesEqual(name); !ok || k.catchUp.HasRoutes.Load() {
		return
	}
	for _, u := range s.listSubs() {
		if !k.announcedGroups[u.name] {
			s.cutSub(b, u.name)
		}
	}
	k.announcedGroups = nil
	k.catchUp.HasRoutes.Store(true)
}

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
