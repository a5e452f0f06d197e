package engine

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Clients returns a page of the connected clients, sorted bytewise by client ID, and their total number.
func (e *Engine) Clients(offset, limit int) (rows []ClientInfo, total int) {
	some, total := e.sessions.page(dimConnected, offset, limit)
	rows = make([]ClientInfo, 0, len(some))
	for _, s := range some {
		if c := s.conn.Load(); c != nil { // the client may have disconnected since
			rows = append(rows, c.describe())
		}
	}
	return rows, total
}

// Client returns the connected client with the given ID, and whether there is one.
func (e *Engine) Client(id string) (ClientInfo, bool) {
	if c := e.connOf(id); c != nil {
		return c.describe(), true
	}
	return ClientInfo{}, false
}

// ClientsByUsername returns the connected clients with the given username, sorted by client ID.
func (e *Engine) ClientsByUsername(name string) (rows []ClientInfo) {
	for row := range e.LabelsOfUsers(name) {
		if c := e.connOf(row.ClientID); c != nil && c.hasUsername && c.username == name {
			rows = append(rows, c.describe())
		}
	}
	return rows
}

// A ClientSet selects sessions by whether their client is connected.
type ClientSet int

// The values of ClientSet.
const (
	AllClients       ClientSet = dimSession
	ConnectedClients ClientSet = dimConnected
	OfflineClients   ClientSet = dimOffline
)

// Sessions returns a page of the sessions, sorted by client ID, and their total number.
func (e *Engine) Sessions(offset, limit int) (rows []SessionInfo, total int) {
	return e.SessionsIn(AllClients, offset, limit)
}

// SessionsIn is like [Engine.Sessions] for the sessions in a set.
func (e *Engine) SessionsIn(set ClientSet, offset, limit int) (rows []SessionInfo, total int) {
	some, total := e.sessions.page(int(set), offset, limit)
	rows = make([]SessionInfo, 0, len(some))
	for _, s := range some {
		rows = append(rows, s.describe())
	}
	return rows, total
}

// Session returns the session with the given client ID, and whether there is one.
func (e *Engine) Session(id string) (SessionInfo, bool) {
	if s := e.sessionOf(id); s != nil {
		return s.describe(), true
	}
	return SessionInfo{}, false
}

// Subscriptions returns a page of all subscriptions, sorted by client ID and [Subscription.Name], and their total
// number.
func (e *Engine) Subscriptions(offset, limit int) (rows []SubscriptionInfo, total int) {
	some, skip, total := e.sessions.subscribersAt(offset, limit)
	for _, s := range some {
		rows = s.appendSubs(rows, skip, limit-len(rows))
		skip = 0
	}
	return rows, total
}

// subscribersAt returns the sessions that have a page of all subscriptions, the number of the first session's subscriptions that precede
// that page, and the number of all subscriptions.
func (r *sessionTable) subscribersAt(offset, limit int) (some []*Session, skip, total int) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	total = int(r.tree.Total(dimSubs))
	if offset < 0 || limit <= 0 {
		return nil, 0, total
	}
	from, remainder, ok := r.tree.Seek(dimSubs, int64(offset))
	if !ok {
		return nil, 0, total
	}
	n := -int(remainder)
	for _, s := range r.tree.Ascend(dimSubs, from) {
		some = append(some, s)
		if n += s.subCount(); n >= limit {
			break
		}
	}
	return some, int(remainder), total
}

// appendSubs appends a page of the subscriptions of s.
func (s *Session) appendSubs(rows []SubscriptionInfo, offset, limit int) []SubscriptionInfo {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	for _, u := range s.subs.page(offset, limit) {
		rows = append(rows, u.info())
	}
	return rows
}

// SubscriptionsOf returns the subscriptions of a session, sorted by name.
func (e *Engine) SubscriptionsOf(id string) []SubscriptionInfo {
	s := e.sessionOf(id)
	if s == nil {
		return nil
	}
	return s.appendSubs(nil, 0, s.subCount()+1)
}

// Routes returns a page of the subscribed topic filters in sorted order, and their total number.
func (e *Engine) Routes(offset, limit int) (rows []RouteInfo, total int) {
	return e.router.listRoutes(offset, limit)
}

func (r *router) listRoutes(offset, limit int) (rows []RouteInfo, total int) {
	r.rowsMu.RLock()
	defer r.rowsMu.RUnlock()
	total = r.rows.Len()
	if offset < 0 || limit <= 0 {
		return nil, total
	}
	from, _, ok := r.rows.Seek(0, int64(offset))
	if !ok {
		return nil, total
	}
	for filter := range r.rows.Ascend(anyWeight, from) {
		if len(rows) == limit {
			break
		}
		rows = append(rows, RouteInfo{filter})
	}
	return rows, total
}

// RoutesOf returns the route for exactly this filter, or nil.
func (e *Engine) RoutesOf(filter string) []RouteInfo {
	if (filterNames{&e.router}).has(filter) {
		return []RouteInfo{{filter}}
	}
	return nil
}

// ClientInfo describes a connected client. "go doc ./engine/internal/permission ClientInfo" lists its fields.
type ClientInfo = permission.ClientInfo

// ClientCounters counts the traffic of one connection.
type ClientCounters = permission.ClientCounters

// PeerCert holds the CommonName, the Subject and the DER form of a verified client certificate.
type PeerCert = permission.PeerCert

// SessionInfo describes a connected or offline session.
type SessionInfo struct {
	ClientID    string
	Username    string
	HasUsername bool
	CleanStart  bool
	Connected   bool
	Persistent  bool   // the session outlives its connection
	Expiry      uint32 // session expiry interval in seconds; 0xFFFFFFFF means never
	CreatedAt   time.Time
	Zone        string
	// AwaitsAccess says that the connected client gets no messages until a source of access rules has answered, or has confirmed a denial.
	AwaitsAccess bool

	Subscriptions    int
	MaxSubscriptions int // 0 means no limit
	Inflight         int
	MaxInflight      int
	QueueLen         int
	MaxQueue         int // 0 means no limit
	QueueDropped     int64
	AwaitingRel      int   // QoS 2 messages from the client that await PUBREL
	MaxAwaitingRel   int   // 0 means no limit
	AwaitingAck      int   // deliveries that await PUBACK or PUBREC
	AwaitingComp     int   // deliveries that await PUBCOMP
	Delivered        int64 // messages sent to the client
	Enqueued         int64 // messages that were queued
}

// Subscription is a topic filter with its options.
type Subscription struct {
	Filter            string // without a $share/group/ or $queue/ prefix, but with any $local/ prefix
	Share             string // the share group; "" if not shared, and "$queue/" for a $queue/ subscription
	QoS               packet.QoS
	NoLocal           bool
	RetainAsPublished bool
	RetainHandling    byte   // 0, 1 or 2
	ID                uint32 // subscription identifier, or 0
}

// Name returns the filter with its share prefix: $share/group/filter, $queue/filter, or just the filter.
func (s Subscription) Name() string {
	switch s.Share {
	case "":
		return s.Filter
	case queueGroup:
		return queueGroup + s.Filter
	}
	return "$share/" + s.Share + "/" + s.Filter
}

// queueGroup is the group of $queue/ subscriptions, and equals topic.QueueGroup. It cannot collide with a $share group,
// because group names contain no slash.
const queueGroup = "$queue/"

// SubscriptionInfo is a subscription and the client that has it.
type SubscriptionInfo struct {
	ClientID string
	Subscription
	Suspended bool  // the access rules deny it, so it delivers nothing
	Parts     Parts // of a wide filter
}

func (u *sub) info() SubscriptionInfo {
	return SubscriptionInfo{u.s.clientID, u.Subscription, u.isSuspended(), u.parts()}
}

// RouteInfo is a route: a topic filter to which a client of this node has subscribed.
type RouteInfo struct {
	Filter string
}

// describe returns the client's description for hooks and management.
func (c *Conn) describe() (info ClientInfo) {
	c.describeTo(&info)
	return info
}

// describeTo is like describe, but fills in info.
func (c *Conn) describeTo(info *ClientInfo) {
	o := c.l.options()
	*info = ClientInfo{
		ClientID: c.session.clientID, Username: c.username, HasUsername: c.hasUsername,
		Peer: c.info.Peer, Local: c.info.Local, CleanStart: c.cleanStart, ProtoName: o.protoName(c.version), ProtoVer: c.version,
		Zone: c.zone.Load().name, Listener: o.Name, Protocol: o.Protocol,
		Mountpoint: c.mountpoint, Tenant: c.tenant.nameOrEmpty(), Bridge: c.bridge, PeerCert: c.info.PeerCert, Connection: c.number,
	}
	c.login().describeTo(c.l.e, info)
	info.Counters.BytesReceived = c.received.bytes.Load()
	info.Counters.PacketsReceived = c.received.packets.Load()
	info.Counters.MessagesReceived = c.received.messages.Load()
	c.mu.Lock()
	info.ConnectedAt, info.KeepAlive = c.l.e.timeline.Time(c.connectedAt), c.keepAlive
	if c.will != nil {
		info.WillTopic = c.will.m.Topic
	}
	info.Counters.BytesSent, info.Counters.PacketsSent, info.Counters.MessagesSent = c.sent.bytes, c.sent.packets, c.sent.messages
	if c.out != nil {
		info.Counters.BytesWaiting = int64(c.out.Size())
	}
	c.mu.Unlock()
}

// describeRefused returns what is known about a client whose login was rejected.
func (c *Conn) describeRefused(hs *handshake) ClientInfo {
	o := c.l.options()
	r := &hs.req
	return ClientInfo{
		ClientID: r.ClientID, Username: r.Username, HasUsername: r.HasUsername, Peer: r.Peer, Local: c.info.Local,
		CleanStart: r.CleanStart, ProtoName: r.ProtoName, ProtoVer: r.ProtoVer, KeepAlive: r.KeepAlive,
		Zone: r.Zone, Listener: o.Name, Protocol: o.Protocol, PeerCert: r.PeerCert,
	}
}

// describeAdmitted describes a client that has logged in but has no session yet.
func (c *Conn) describeAdmitted(hs *handshake) ClientInfo {
	info := c.describeRefused(hs)
	info.Mountpoint, info.Bridge, info.Tenant = c.mountpoint, c.bridge, c.tenant.nameOrEmpty()
	c.login().describeTo(c.l.e, &info)
	return info
}

// describe returns the session's description for hooks and management.
func (s *Session) describe() SessionInfo {
	info, z := s.e.sessions.describe(s)
	info.Subscriptions = s.subCount()
	var st sessionStatus
	s.view(func(v sessionView) {
		st, info.MaxQueue, info.MaxInflight = v.status(), v.reportedQueueLen(z), v.maxInflight(z)
	})
	c := st.conn
	info.Delivered = st.deliveredEarlier
	info.Connected = c != nil
	info.AwaitsAccess = c != nil && (s.permissions.Load().IsWaiting() || s.stall() != notStalled)
	if c != nil {
		info.Delivered += c.countDelivered()
	}
	info.Expiry, info.Persistent = reportedExpiry(st.expiry), st.expiry > 0
	if st.hasOnlyDeadline() { // when its client left is unknown, so the interval counts from the import
		lifetime := s.e.timeline.Time(st.expireAt).Sub(info.CreatedAt).Round(time.Second)
		info.Expiry = uint32(min(max(lifetime/time.Second, 1), packet.SessionNeverExpires-1))
	}
	info.Inflight, info.QueueLen, info.QueueDropped, info.Enqueued = st.inflight, st.queued, st.dropped, st.enqueued
	if access := s.access.Load(); access != nil {
		info.QueueDropped += access.denied.Load()
	}
	info.AwaitingRel, info.AwaitingComp, info.AwaitingAck = st.releases, st.awaitingComp, st.inflight-st.awaitingComp
	if z.HideFigures {
		info.Subscriptions, info.Inflight, info.QueueLen, info.AwaitingRel, info.AwaitingComp, info.AwaitingAck = 0, 0, 0, 0, 0, 0
		info.QueueDropped, info.Delivered, info.Enqueued = 0, 0, 0
	}
	return info
}

// describe returns what the last login has determined about s, and its zone.
func (r *sessionTable) describe(s *Session) (SessionInfo, *Zone) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	z := s.policy()
	return SessionInfo{
		ClientID: s.clientID, Username: s.username, HasUsername: s.hasUsername, CleanStart: s.cleanStart,
		CreatedAt: time.Unix(0, s.createdAt), Zone: s.zone.Load().name, MaxSubscriptions: z.MaxSubscriptions,
		MaxAwaitingRel: z.MaxAwaitingRel,
	}, z
}

// GroupInfo describes a shared subscription and its members on this node.
type GroupInfo struct {
	Share, Filter   string
	Members, Online int
	Queue           int       // messages queued for the members, from any subscription
	Oldest          time.Time // when the oldest of those was queued; zero if there are none
	Sent            int64     // messages sent to the members on their current connections
}

// Groups returns the shared subscriptions of this node's clients, in no particular order. Its cost is proportional to
// the number of members.
func (e *Engine) Groups() []GroupInfo {
	groups := e.router.listGroups()
	var some []*Session
	out := make([]GroupInfo, 0, len(groups))
	for _, g := range groups {
		some = g.appendLocalSessions(some[:0])
		if len(some) == 0 {
			continue
		}
		x := GroupInfo{Share: g.name, Filter: g.node.filter, Members: len(some)}
		for _, s := range some {
			var v Vitals
			s.vitals(&v, false)
			if v.Connected {
				x.Online++
			}
			x.Queue += v.Queue
			x.Sent += v.Sent
			if v.Queue > 0 && (x.Oldest.IsZero() || v.Oldest.Before(x.Oldest)) {
				x.Oldest = v.Oldest
			}
		}
		out = append(out, x)
	}
	return out
}

func (r *router) listGroups() []*shareGroup {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.groups))
}

// appendLocalSessions appends the sessions of the members that are clients of this node.
func (g *shareGroup) appendLocalSessions(some []*Session) []*Session {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	for i := range g.members {
		if m := &g.members[i]; !m.far && !m.u.moved {
			some = append(some, m.s)
		}
	}
	return some
}

// Waiting is a queued message with a truncated payload.
type Waiting struct {
	Message     // with the QoS and the Retain flag of the delivery
	Size    int // size of the whole payload in bytes
}

// Waiting returns up to limit messages from the front of a client's queue without removing them, and the length of the
// queue. Each payload is truncated to the given number of bytes. The error wraps [ErrNotFound], or [ErrStore]
// if messages on disk cannot be read.
func (e *Engine) Waiting(id string, limit, payload int) (first []Waiting, total int, err error) {
	s := e.sessionOf(id)
	if s == nil {
		return nil, 0, fmt.Errorf("queue of %q: %w", id, ErrNotFound)
	}
	defer e.pager.pin()()
	q, total := s.copyFront(limit)
	defer unrefAll(q.slots)
	err = q.each(e.ctx, e, func(sl *slot, _ bool) bool {
		m := sl.Msg.Message
		m.QoS, m.Retain = sl.QoS, sl.Flags&queue.Retain != 0
		size := len(m.Payload)
		m.Payload = bytes.Clone(m.Payload[:min(size, payload)])
		m.Properties = nil
		first = append(first, Waiting{m, size})
		return len(first) < limit
	})
	if err != nil {
		return nil, 0, fmt.Errorf("queue of %q: %w: %w", id, ErrStore, err)
	}
	return first, total, nil
}

// copyFront returns a copy of up to limit queued deliveries, and the length of the queue.
func (s *Session) copyFront(limit int) (q queueCopy, total int) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	s.view(func(v sessionView) {
		total, _ = v.queueSize()
		q = v.copyQueued(0, limit)
	})
	q.allowed = s.pageScreen()
	return q, total
}
