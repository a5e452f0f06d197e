package engine

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/catchup"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retainsync"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// A link carries messages between two nodes. Each node treats the other like an MQTT client with a persistent session,
// called the link session, and the two connections are joined back to back. PUBLISH and its acknowledgments mean the
// same in both directions. The link session therefore holds both the messages queued for the peer and the QoS 2 packet
// identifiers received from it. cluster/DESIGN.md describes what is sent over a link.

// LinkPrefix is the prefix of the client IDs of link sessions. Clients may not use it.
const LinkPrefix = linkproto.Prefix

// The defaults of SetLinkQueue and SetSubackWait.
const (
	DefaultLinkQueue  = 256 << 20
	DefaultSubackWait = time.Second // less than moveWait, so that a frozen node does not fail the moves between others
)

// links holds the engine's state for all links.
//
// mu guards the list of connections, the copy of retained messages in progress, and what the peers have reported. The list is
// replaced and never changed, so a caller can use it without the lock. A caller may hold sessions.mu. sending keeps the requests on
// each link in order, and is taken before mu.
type links struct {
	e           *Engine
	zone        *zoneRef
	listener    *Listener
	on          atomic.Bool  // route changes are recorded; set once the first link session exists
	limit       atomic.Int64 // maximum bytes queued for one peer
	subackWait  atomic.Int64 // see SetSubackWait; in nanoseconds
	outageLimit atomic.Int64 // see Session.linkLimit; 0 means none
	congestedAt atomic.Int64 // bytes queued for a connected peer from which fast publishers are slowed down
	full        atomic.Int32 // number of link sessions that have reached limit
	// hasConns says that conns is not empty. It spares a publisher the lock.
	hasConns   atomic.Bool
	followedAt int64         // when tickSubacks last ran; used by Advance only
	pingedAt   int64         // when the peers were last pinged; used by Advance only
	probedAt   int64         // when the routes were last compared; used by Advance only
	epoch      atomic.Uint64 // the current backlog epoch; see link_backlog.go
	restoredAt int64         // when the restore ended
	restored   bool          // link sessions were restored, so any client may have messages in them
	hasQoS0    atomic.Bool   // a trail of the current epoch has QoS 0 messages
	takenIn    atomic.Int64  // bytes that backlogs have queued since they last waited for the pager; see link_intake.go
	closing    sync.Mutex    // see closeEpoch; taken without another lock

	source  atomic.Pointer[clusterSource] // nil unless FollowCluster has been called
	holdFor atomic.Int64                  // see ClusterView.HoldFor
	cutOff  atomic.Bool                   // see ClusterView.CutOff

	refusals refusals
	pace     peerPace
	usage    usageExchange
	someDown atomic.Bool // there are tenants, and a link session has no connection
	catchUp  catchUp
	routes   routesync.Table

	overtakingLog, lateLog, silentLog loglimit.Limiter

	sending sync.Mutex // serializes route requests; taken before router.mu and Conn.mu

	mu    sync.Mutex // only the lock of routes is taken while it is held
	conns []*Conn
	copy  runningCopy
}

// linkSession is the additional state of a link session.
type linkSession struct {
	routes   routeTable
	full     atomic.Bool // the session is counted in links.full
	guest    atomic.Bool // the peer is a guest, so it takes over no delayed messages or outboxes
	epoch    string      // see LinkOptions.Epoch; guarded by sessions.mu
	idle     atomic.Bool // see Streams.AnnounceIdle
	refusals peerRefusals
	backlog  backlog
	outage   linkOutage
	senders  senders

	queuedRetained queuedTopics
}

// linkConn is the additional state of a link's connection.
type linkConn struct {
	peer     string
	name     string
	retained retainsync.Peer
	routes   *routesync.Peer
	catchUp  catchup.Link
	intake   intake
	load     peerLoad
	sharing  linkSharing
	feeding  atomic.Bool // input is being processed, so the absence of reads does not mean that the peer is silent

	retainedAlarm atomic.Bool // see logRepairs

	// Guarded by links.sending.
	told         announced
	toldCutsOwed bool                  // see announceOwedCuts
	toldUsage    map[string]quotaUsage // immutable

	// Guarded by peerPace.mu.
	audiences, toldAudiences audiences // of the peer, and what it knows of this node
	toldAudiencesAt          uint64    // see peerPace.version

	// Guarded by links.mu.
	created    bool                  // this connection has created the link session
	room       int64                 // what the peer has announced; see refusals.roomOfPeers
	usage      map[string]quotaUsage // what the peer has reported, by tenant
	confirmed  confirmed             // used by a guest only
	comparison heldComparison

	// Used by a guest only.
	offered         bool            // its retained changes have been sent; used by Advance only
	hasRefusedRoute bool            // see sendNotice; used by Feed only
	announcedGroups map[string]bool // see keepsRoute; used by Feed only

	// Used by Feed only.
	unconfirmed map[string]struct{} // during a transfer: the routes that end with it, unless the peer sends them again
}

// LinkOptions describe the link to open.
type LinkOptions struct {
	// Peer is the ID of the other node.
	Peer string
	// Name is the name of the other node, for the log.
	Name string
	// Epoch identifies the pair of link sessions. Both nodes must use the same value.
	Epoch string
	// Resume continues the link session of that epoch. Otherwise a new session replaces the old one, whose queued
	// messages are lost.
	Resume bool
	// SharesCommits lets ordinary messages wait for the [Settings.AckDelay] of their receiver. Both nodes must use the same value.
	SharesCommits bool
}

// LinkInfo describes the link to a node.
type LinkInfo struct {
	Peer       string
	Connected  bool
	Up         bool // the peer is connected and has this node's routes
	Late       bool // the peer is late in acknowledging routes, so moves do not wait for it
	Routes     int  // number of the peer's routes
	Queue      int  // QoS 1 and 2 messages that are queued for the peer or in flight
	QueueBytes int  // size of the queued messages
	Differ     int  // how many of the 256 buckets of retained messages last differed; only one of the two nodes compares them
	// MissingBytes is what the peer's store lacks for copying the queued messages that it has borrowed from other nodes.
	MissingBytes int64

	QueueAge       time.Duration // how long the oldest queued or unacknowledged message has waited
	Sent, Received int64         // bytes on the current connection
}

// init initializes the link state. It is called whether or not the node is in a cluster.
func (l *links) init() error {
	e := l.e
	l.limit.Store(DefaultLinkQueue)
	l.congestedAt.Store(maxLinkBacklog)
	l.epoch.Store(restoredEpoch)
	l.subackWait.Store(int64(DefaultSubackWait))
	l.routes.Init()
	l.catchUp.e = e
	l.catchUp.Init()
	l.refusals.announcing.init(e, l.announceRefusals)
	l.pace.confirming.init(e, l.confirmOwed)
	l.usage.running.init(e, l.exchangeUsage)
	z := Zone{
		IdleTimeout: 5 * time.Second, KeepAliveBackoff: 0.75, WildcardSubscription: true, SharedSubscription: true,
		RetainAvailable: true, MaxQoS: 2,
	}
	if err := z.Validate(); err != nil {
		return err
	}
	l.zone = &zoneRef{name: LinkPrefix}
	l.zone.value.Store(&z)
	l.listener = &Listener{e: e, shutdown: map[string]int64{}}
	l.listener.opts.Store(&listenerState{ListenerOptions{Name: "link", Protocol: "mqtt:link"}, l.zone})
	e.router.links = l
	return nil
}

// activate begins to track what other nodes need to know: the routes, and the checksums of the retained messages.
func (l *links) activate() {
	l.e.router.recordChanges(l)
	l.e.retainer.table.KeepTree()
}

// OpenLink creates the connection for a link to another node. The engine must have a store. Access rules and hooks do
// not apply, so the caller must have authenticated the peer. The caller feeds o.Hello to the connection before any
// input from the peer.
func (e *Engine) OpenLink(o LinkOptions, info ConnInfo, t Transport) (*Conn, error) {
	if e.durable.store == nil {
		return nil, fmt.Errorf("link: %w", ErrStore)
	}
	e.links.activate()
	c, err := e.links.listener.Accept(info, t)
	if err != nil {
		return nil, err
	}
	e.streams.noteLinkOpened(o)
	c.link = &linkConn{
		peer: o.Peer, name: o.Name, sharing: linkSharing{isOn: o.SharesCommits},
		routes:  e.links.routes.NewPeer(o.Peer, peerConn{c}),
		catchUp: catchup.Link{Conn: peerConn{c}, Peer: o.Peer},
	}
	if o.Resume {
		c.link.intake.begin(e)
	}
	c.link.retained.Open(e.id < o.Peer)
	return c, nil
}

// Hello returns the CONNECT packet that opens the link session.
func (o LinkOptions) Hello() []byte {
	p := packet.Connect{
		Version: packet.V5, ClientID: LinkPrefix + o.Peer, HasUsername: true, Username: o.Epoch, CleanStart: !o.Resume,
		KeepAlive: linkKeepAlive, SessionExpiry: packet.SessionNeverExpires, ReceiveMaximum: packet.DefaultReceiveMaximum,
	}
	return p.Append(nil, packet.V5)
}

const (
	linkKeepAlive     = 2                      // in seconds; a peer that is silent for 3 s is disconnected
	linkPingInterval  = catchup.PingInterval   // how often each peer is pinged
	linkProbeInterval = int64(5 * time.Second) // how often the routes are compared
)

// sessionOf returns the link session of peer, or nil.
func (l *links) sessionOf(peer string) *Session { return l.e.sessions.get(LinkPrefix + peer) }

// LinkEpoch returns the epoch of the link session of peer, or "" if there is none.
func (e *Engine) LinkEpoch(peer string) string {
	s := e.links.sessionOf(peer)
	if s == nil {
		return ""
	}
	return e.sessions.epochOf(s)
}

// DropLink ends the link session of a node that has left the cluster, and discards its routes and queued messages.
// Messages for share groups go to other members instead.
func (e *Engine) DropLink(peer string) {
	s := e.links.sessionOf(peer)
	if s == nil || e.halted.Load() {
		return
	}
	e.streams.noteLinkLoss(s, anyQoS)
	b := e.borrowBatch()
	defer b.release()
	if c := s.conn.Load(); c != nil {
		c.end(b, ending{reason: ReasonSessionEnded, code: packet.AdministrativeAction, endSession: true})
	}
	e.drop(b, s, ReasonSessionEnded)
	s.link.refusals.forget(&s.e.links.refusals.peers)
	e.moves.nodeGone(b, peer)
	e.lostConns.dropOrphanedOffers()
}

// SetLinkQueue sets how many bytes may be queued for one peer; 0 means no limit. At the limit, QoS 1 and 2 messages for
// that peer are rejected.
func (e *Engine) SetLinkQueue(bytes int64) {
	if bytes <= 0 {
		bytes = math.MaxInt64
	}
	e.links.limit.Store(bytes)
}

// SetSubackWait sets after how long a node that has not acknowledged a route is late, with a resolution of 100 ms. Session moves do
// not wait for a late node. SUBACKs wait for it only while it is marked up; see [Engine.FollowCluster].
func (e *Engine) SetSubackWait(d time.Duration) { e.links.subackWait.Store(int64(d)) }

// Links describes all links, sorted by node ID.
func (e *Engine) Links() (all []LinkInfo) {
	for _, s := range e.links.sessions() {
		i := LinkInfo{Peer: strings.TrimPrefix(s.clientID, LinkPrefix), Routes: s.routeCount()}
		st := s.status()
		i.Queue, i.QueueBytes = st.queued+st.inflight, clampToInt(st.bytes)
		s.view(func(v sessionView) { i.QueueAge = time.Duration(e.queueAge(v)) })
		if c := st.conn; c != nil {
			i.Sent, i.Received = c.countBytes()
			routes := c.link.routes.Status()
			i.Connected, i.Up, i.Late = true, routes.Up, routes.Late
			i.MissingBytes = e.links.missingAt(c)
			i.Differ = c.link.retained.DifferingBuckets()
		}
		all = append(all, i)
	}
	return all
}

// missingAt returns how many bytes the peer of c has reported that its store lacks.
func (l *links) missingAt(c *Conn) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return c.link.usage[""][nodeMissing]
}

// add registers a link connection whose session is open. created says that the session is new. sessions.mu is held.
func (l *links) add(c *Conn, created bool) {
	c.session.link.refusals.forget(&c.session.e.links.refusals.peers)
	l.mu.Lock()
	c.link.created = created
	l.conns = append(slices.Clone(l.conns), c)
	l.hasConns.Store(true)
	c.link.routes.Open()
	l.mu.Unlock()
}

// isUp reports whether the peer has this node's routes.
func (k *linkConn) isUp() bool { return k.routes.Status().Up }

// isHalfOpen reports whether the link session is new, and the peer may not have its own yet. links.mu is held.
func (k *linkConn) isHalfOpen() bool { return k.created && k.routes.Status().Answered == 0 }

// isCongested reports whether so much is queued for a connected peer that fast publishers have to be slowed down.
func (l *links) isCongested() bool {
	return slices.ContainsFunc(l.connected(), func(c *Conn) bool { return int64(c.session.status().bytes) > l.congestedAt.Load() })
}

// hasHalfOpen reports whether a peer has not answered yet on a new link.
func (l *links) hasHalfOpen() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.conns, func(c *Conn) bool { return c.link.isHalfOpen() })
}

// remove unregisters a link connection that has closed for the given reason.
func (l *links) remove(c *Conn, reason string) {
	e := l.e
	defer l.pace.forgetPeer()
	if reason == ReasonKeepAlive {
		if suppressed, ok := l.silentLog.Allow(time.Minute); ok {
			e.log.Warn("link closed: the other node has sent nothing for 3 seconds", "peer_node", c.link.name, "id", c.link.peer, loglimit.Key, suppressed)
		}
	}
	l.mu.Lock()
	if l.copy.source == c { // the next tick resumes the comparisons
		l.copy.source = nil
	}
	carried := !c.link.isHalfOpen() && slices.Contains(l.conns, c)
	l.conns = slices.DeleteFunc(slices.Clone(l.conns), func(o *Conn) bool { return o == c })
	l.hasConns.Store(len(l.conns) > 0)
	c.link.routes.Close()
	l.usage.closed.Add(1)
	l.updateRoom()
	l.mu.Unlock()
	if carried {
		e.streams.noteLinkLoss(c.session, onlyQoS0)
	}
	c.dropRetained(e)
	e.Progress()
	e.moves.resetCutRequests(c.link.peer)
}

// tick does the periodic work of links: it marks late peers, advances moves, sends pings and compares routes.
// e.stepping is held.
func (l *links) tick(now int64) {
	e := l.e
	l.tickWaits(now)
	if !l.on.Load() {
		return
	}
	conns := l.connected()
	late := l.routes.MarkLate(now, l.subackWait.Load())
	for _, p := range late {
		if suppressed, ok := l.lateLog.Allow(time.Minute); ok {
			k := connOfRoutes(p).link
			e.log.Warn("node is slow to acknowledge subscriptions", "peer_node", k.name, "id", k.peer, loglimit.Key, suppressed)
		}
	}
	if late != nil {
		e.Progress()
	}
	l.resumeComparisons()
	l.tickAudiences(conns)
	for _, c := range conns {
		if c.link.retained.OwesSecondComparison() {
			c.Do(c.compareRetained)
		}
		if c.link.intake.isAwaited() {
			c.Do(func(b *Batch) { l.requestIntakeMarker(b, c) })
		}
	}
	e.moves.tick(now)
	if len(conns) == 0 || now-l.pingedAt < linkPingInterval {
		return
	}
	l.pingedAt = now
	for _, c := range conns {
		e.homes.noteReachable(c.link.peer)
	}
	probe := now-l.probedAt >= linkProbeInterval
	if probe {
		l.probedAt = now
	}
	for _, c := range conns {
		c.link.catchUp.Ping()
	}
	l.tickCopy(now)
	if probe {
		b := e.borrowBatch()
		defer b.release()
		l.probeRoutes(b)
		for _, c := range conns {
			c.compareRetained(b)
		}
	}
}

// areAllConnected reports whether every other node is connected.
func (l *links) areAllConnected() bool {
	return !slices.ContainsFunc(l.sessions(), func(s *Session) bool { return s.conn.Load() == nil })
}

// isPeerUp reports whether the link to peer is connected.
func (l *links) isPeerUp(peer string) bool {
	s := l.sessionOf(peer)
	return s != nil && s.conn.Load() != nil
}

// The code below sends and receives the control messages of a link, which carry session moves, delayed messages and wills.
// Package linkproto defines their format.

// transferOf returns the metadata with which the delivery p is forwarded to the new home.
func transferOf(p *slot, kind linkproto.TransferKind) linkproto.Transfer {
	d := linkproto.Transfer{Kind: kind, Seq: p.Seq, QoS: p.QoS, Retain: p.Flags&queue.Retain != 0}
	if p.IDs != nil {
		d.IDs = *p.IDs
	}
	if p.Group != nil {
		d.Name = groupOf(p).subscription()
	}
	return d
}

// handleControlMessage handles a PUBLISH from a peer that belongs to a session move or to a handover.
func (c *Conn) handleControlMessage(b *Batch, p *packet.Publish, m *Message) Next {
	e := b.e
	if p.QoS != 2 {
		return c.fail(b, packet.ProtocolError)
	}
	if !e.overdraw(int64(len(m.Payload))) { // the peer keeps the message and sends it again
		return c.rejectAtLimit(b, p, limitStore)
	}
	publisher := c.qos2Packet(p)
	switch kind, text := linkproto.ParseControl(b.share); kind {
	case linkproto.Delayed:
		return c.handleDelayed(b, p, m, publisher, text)
	case linkproto.Marker, linkproto.Ended, linkproto.TakeWill:
		switch kind { // each is idempotent, so it need not be staged in one step with the packet identifier
		case linkproto.Marker:
			e.moves.handleMarker(b, text, c.link.peer)
			e.retainer.late.handleMarker(b, text, c.link.peer)
			c.link.intake.handleMarker(text)
		case linkproto.Ended:
			e.moves.handleSessionEnded(b, text, c.link.peer)
		default:
			e.lostConns.takeWill(b, text)
		}
		k := b.beginControl()
		publisher.closePublication(b, k)
		k.end()
		c.acknowledge(b, p, packet.Success, nil)
		return ReadOn
	}
	d, ok := linkproto.ParseTransfer(b.share)
	if !ok {
		return c.fail(b, packet.ProtocolError)
	}
	e.space.noteAdopted(c.session, storedSize(m)+int64(len(p.Topic))+sizeDelivery)
	if d.Kind == linkproto.Pages {
		if !e.moves.handleLentPages(b, d.Token, m.Payload, publisher) {
			return c.fail(b, packet.ProtocolError)
		}
		c.acknowledge(b, p, packet.Success, nil)
		return ReadOn
	}
	m.Topic, m.QoS = string(p.Topic), d.QoS
	k := &b.fanout
	k.begin(b, m, false)
	k.open = true
	if d.Kind == linkproto.NodeDone || d.Kind == linkproto.NodeReady {
		e.moves.handleProgressReport(b, k, &d, publisher)
	} else {
		e.moves.handleForwardedDelivery(b, k, &d, publisher)
	}
	c.acknowledge(b, p, packet.Success, nil)
	return ReadOn
}

// arrivingSession returns the session that arrives with the given move token, or nil.
func (m *moves) arrivingSession(token string) *Session {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.arriving[token]
}

// forward queues the message of k, which the stub s has received, with the metadata d on the link to the new home. The stub is
// locked.
func (out *departure) forward(b *Batch, s *Session, k *fanout, d linkproto.Transfer) (taken bool) {
	out.link.edit(b, func(link sessionEdit) { taken = out.forwardOn(link, s, k, d) })
	return taken
}

// forwardOn is forward for a caller that has the link already.
func (out *departure) forwardOn(link sessionEdit, s *Session, k *fanout, d linkproto.Transfer) bool {
	if !packet.ValidString([]byte(k.m.Topic)) {
		link.b.dropped(s, k.refMessage(), DropSessionEnded)
		return true
	}
	d.Token = out.token
	if !link.appendInternal(k, controlGroup(d.String()), 2, d.Retain || k.m.Retain) { // the new home needs to know a retained publication
		return false
	}
	s.e.moves.budget().charge(out.link, link.newest(), costOfTransfer(k.refMessage()))
	return true
}

// beginControl starts the publication of a control message that carries no application message.
func (b *Batch) beginControl() *fanout {
	k := &b.fanout
	m := &Message{Topic: linkproto.NoTopic, QoS: 2, Inside: true}
	b.setReceived(m)
	k.begin(b, m, false)
	k.open = true
	return k
}

// sendControl publishes such a control message atomically. The function to adds it to the link sessions.
func (b *Batch) sendControl(to func(k *fanout)) {
	k := b.beginControl()
	to(k)
	qos2Packet{}.closePublication(b, k)
	k.end()
}

// sendMarker queues the marker of a move on each of the link sessions that is not nil. All publish locks are held.
func (b *Batch) sendMarker(token string, links ...*Session) {
	b.sendControl(func(k *fanout) {
		for _, l := range links {
			if l != nil {
				l.edit(b, func(link sessionEdit) { appendControl(link, k, linkproto.Marker.Name(token)) })
			}
		}
	})
}

// appendControl queues the control message of k, with the given name, on a link. It reports false if that session has ended.
func appendControl(link sessionEdit, k *fanout, name string) bool {
	return link.appendInternal(k, controlGroup(name), 2, k.m.Retain)
}

// sendControlTo sends one control message on the link session l.
func (b *Batch) sendControlTo(l *Session, name string) {
	b.sendControl(func(k *fanout) {
		l.edit(b, func(link sessionEdit) { appendControl(link, k, name) })
	})
}

// sendEnded tells the peer of the link session l to end its stub with that token.
func (b *Batch) sendEnded(l *Session, token string) {
	b.sendControlTo(l, linkproto.Ended.Name(token))
}

// probeNode is the node name of a NodeDone that only asks whether the arrival still exists. No node has that name.
const probeNode = "?"

// probeStubs asks the peer of the link session l whether it still has the sessions that this node's stubs forward to. A
// crash of the peer may have preserved the end of such a session, but not its report to the stub.
func (b *Batch) probeStubs(l *Session) {
	var tokens []string
	for _, s := range b.e.moves.allStubs() {
		if out := s.moving.Load().out; out.link == l {
			tokens = append(tokens, out.token)
		}
	}
	for _, list := range linkproto.JoinTokens(tokens) {
		b.sendNodeDone(l, list, probeNode)
	}
}

// sendNodeDone reports on the link session l that the stubs with the listed tokens have forwarded everything from node.
func (b *Batch) sendNodeDone(l *Session, tokens, node string) {
	d := linkproto.Transfer{Token: tokens, Kind: linkproto.NodeDone, Name: node}
	b.sendControlTo(l, d.String())
}
