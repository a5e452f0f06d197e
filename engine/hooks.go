package engine

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Hooks are functions that the engine calls when something happens; nil ones are absent. All are called in the order of
// registration, on the goroutine where it happens, and never with a lock held. They must not block. Gates return a
// reason code: below 0x80 the next one is asked, from 0x80 up the engine refuses with it. Observers return nothing.
type Hooks struct {
	// ClientConnected is called when CONNACK 0x00 is about to go out.
	ClientConnected func(c ClientInfo)
	// ClientDisconnected is called once for each ClientConnected. reason is one of the Reason constants or a reason of
	// Refuse.
	ClientDisconnected func(c ClientInfo, reason string)
	// ClientRefused is called when a CONNECT is refused. What is unknown of the client is zero.
	ClientRefused func(c ClientInfo, code packet.ReasonCode)

	// Subscribe is a gate before each subscription of a client. It may rewrite the fields of s. It is not called for
	// Engine.Subscribe.
	Subscribe func(c *ClientInfo, s *Subscription) packet.ReasonCode
	// Unsubscribe may rewrite the filter that a client takes back.
	Unsubscribe func(c *ClientInfo, filter *string)
	// Unsubscribing is a gate before each subscription that a client takes back, be it there or not. s has Filter and
	// Share, which it may rewrite. A client that is refused keeps the subscription; one of 3.x cannot be told.
	Unsubscribing func(c *ClientInfo, s *Subscription) packet.ReasonCode

	SessionCreated func(s SessionInfo)
	SessionResumed func(s SessionInfo)
	// Subscribed is called for each subscription that a session gets. again says that it had one of that name.
	Subscribed func(c ClientName, s Subscription, again bool)
	// Unsubscribed is called for each subscription that is taken back, and not when a session ends.
	Unsubscribed func(c ClientName, s Subscription)
	// Terminated is called when a session has ended.
	Terminated func(c ClientName, reason string)

	// The same three, with less.
	SessionSubscribed   func(clientID string, s Subscription)
	SessionUnsubscribed func(clientID, filter string)
	SessionTerminated   func(clientID, reason string)

	// Publish is a gate before each message, from clients and from inside. It may change m, which is valid during the
	// call only. handled says that the hook has taken the message over: nobody else sees it, and the publisher gets
	// code.
	Publish func(m *Message) (handled bool, code packet.ReasonCode)
	// Accepted is called for each message that all Publish hooks have let pass, as they have left it, before anybody
	// gets it; in a cluster on the node of its publisher.
	Accepted func(m *Message)
	// Foresee says what Publish would do with m, for people who ask why a message did not arrive: it may change m.Topic
	// and says why, and does nothing else. Whoever calls it asks the access rules for a new topic. nil: nobody can say.
	Foresee func(m *Message) (handled bool, code packet.ReasonCode, why string)
	// DeliveredTo is called when a message was written to the output of a client. m has QoS and Retain as that client
	// gets them.
	DeliveredTo func(c ClientName, m *Message)
	// AckedBy is called when a client has acknowledged a QoS>0 message, with m as for DeliveredTo.
	AckedBy func(c ClientName, m *Message)
	// DroppedFor is called when a message will not reach a client, or no client at all; c is zero then.
	DroppedFor func(c ClientName, m *Message, reason string)

	// The same three, with the client id alone and m as it was published.
	Delivered func(clientID string, m *Message)
	Acked     func(clientID string, m *Message)
	Dropped   func(clientID string, m *Message, reason string)

	// Happened is called for what a log of clients has: that they come, leave and are refused.
	Happened func(ev ClientEvent)
	// Lost is called when a message will not reach a client, with its topic and one of the Drop reasons: Dropped for
	// those who count. Unlike all others it is called with locks held: it must not call the engine, and what it takes
	// is added to the way of a message.
	Lost func(clientID, topic, reason string)
}

// ClientName is what a client calls itself, connected or not.
type ClientName struct {
	ClientID    string
	Username    string
	HasUsername bool
}

// The reasons of ClientDisconnected, which are also the keys of ListenerInfo.ShutdownCount.
const (
	ReasonNormal        = "normal"            // the client said DISCONNECT
	ReasonClosed        = "closed"            // the carrier ended without one
	ReasonKicked        = "kicked"            // Engine.Kick
	ReasonTakenOver     = "discard"           // the client id connected again
	ReasonKeepAlive     = "keepalive_timeout" // no packet within the keep alive
	ReasonIdle          = "idle_timeout"      // no CONNECT within the idle timeout
	ReasonProtocol      = "protocol_error"    // a packet that the standards forbid
	ReasonTooLarge      = "packet_too_large"
	ReasonNotAllowed    = "not_authorized" // refused, or an ACL denial with deny action disconnect
	ReasonBadUser       = "bad_username_or_password"
	ReasonRefusedBan    = "banned"
	ReasonBusy          = "server_busy"
	ReasonShutdown      = "shutdown"  // the broker stops
	ReasonNodeDown      = "node_down" // the node that had the connection crashed or became unreachable
	ReasonAuth          = "auth_failure"
	ReasonLoginExpired  = "login_expired"   // Decision.Until is over
	ReasonAccessUnknown = "access_unknown"  // the access rules could not be fetched for a packet of MQTT 3.x
	ReasonDrained       = "drained"         // Engine.RedirectClients: the client is to connect to another node
	ReasonSessionEnded  = "session_ended"   // Engine.DropSession
	ReasonListenerFull  = "max_connections" // of ShutdownCount only, as the next: refused by MaxConnections
	ReasonAcceptRate    = "max_conn_rate"
	ReasonExpired       = "expired" // of SessionTerminated only: the session expiry interval is over
)

// The reasons of Dropped.
const (
	DropNoSubscribers = "no_subscribers"
	DropQueueFull     = "queue_full"
	DropOutputFull    = "output_full" // QoS 0 and MaxOutput reached
	DropExpired       = "expired"
	DropTooLarge      = "too_large" // above the client's maximum packet size
	DropSessionEnded  = "session_ended"
	DropOffline       = "offline" // QoS 0 for a session without connection that does not store it
	DropMemory        = "memory"  // QoS 0 under memory pressure
	DropDenied        = "denied"
	DropAccessUnknown = "access_unknown" // QoS 0 or a will whose access rules could not be fetched
)

// hookSet is all registered hooks by event, so that an event without hooks costs a look at a length.
type hookSet struct {
	clientConnected    []func(ClientInfo)
	clientDisconnected []func(ClientInfo, string)
	clientRefused      []func(ClientInfo, packet.ReasonCode)
	subscribe          []func(*ClientInfo, *Subscription) packet.ReasonCode
	unsubscribe        []func(*ClientInfo, *Subscription) packet.ReasonCode
	sessionCreated     []func(SessionInfo)
	sessionResumed     []func(SessionInfo)
	subscribed         []func(ClientName, Subscription, bool)
	unsubscribed       []func(ClientName, Subscription)
	terminated         []func(ClientName, string)
	publish            []func(*Message) (bool, packet.ReasonCode)
	delivered          []func(ClientName, *Message, granted)
	acked              []func(ClientName, *Message, granted)
	dropped            []func(ClientName, *Message, string)
	happened           []func(ClientEvent)
	lost               []func(clientID, topic, reason string)
}

// granted is how a client gets a message.
type granted struct {
	qos    packet.QoS
	retain bool
}

func (sl *slot) granted() granted { return granted{sl.qos, sl.flags&slotRetain != 0} }

// as gives f a copy of the message as its client gets it.
func (g granted) as(f func(ClientName, *Message), c ClientName, m *Message) {
	own := *m
	own.QoS, own.Retain = g.qos, g.retain
	f(c, &own)
}

// hookTable is the hookSet that holds, and what it was made of.
type hookTable struct {
	atomic.Pointer[hookSet]
	mu   sync.Mutex
	list []*Hooks
	name map[*Hooks]string
}

// AddHooks registers hooks until remove is called. A hook that is running then may still be when remove returns.
func (e *Engine) AddHooks(name string, h Hooks) (remove func()) {
	t := &e.hooks
	p := &h
	t.mu.Lock()
	defer t.mu.Unlock()
	t.list = append(t.list, p)
	if t.name == nil {
		t.name = map[*Hooks]string{}
	}
	t.name[p] = name
	t.rebuild()
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.list = slices.DeleteFunc(t.list, func(o *Hooks) bool { return o == p })
		delete(t.name, p)
		t.rebuild()
	}
}

// rebuild makes the set anew. t.mu is held.
func (t *hookTable) rebuild() {
	s := &hookSet{}
	for _, h := range t.list {
		collect(&s.clientConnected, h.ClientConnected, h.ClientConnected != nil)
		collect(&s.clientDisconnected, h.ClientDisconnected, h.ClientDisconnected != nil)
		collect(&s.clientRefused, h.ClientRefused, h.ClientRefused != nil)
		collect(&s.subscribe, h.Subscribe, h.Subscribe != nil)
		collect(&s.unsubscribe, func(c *ClientInfo, s *Subscription) packet.ReasonCode {
			h.Unsubscribe(c, &s.Filter)
			return packet.Success
		}, h.Unsubscribe != nil)
		collect(&s.unsubscribe, h.Unsubscribing, h.Unsubscribing != nil)
		collect(&s.sessionCreated, h.SessionCreated, h.SessionCreated != nil)
		collect(&s.sessionResumed, h.SessionResumed, h.SessionResumed != nil)
		collect(&s.subscribed, func(c ClientName, s Subscription, _ bool) { h.SessionSubscribed(c.ClientID, s) },
			h.SessionSubscribed != nil)
		collect(&s.subscribed, h.Subscribed, h.Subscribed != nil)
		collect(&s.unsubscribed, func(c ClientName, s Subscription) { h.SessionUnsubscribed(c.ClientID, s.Name()) },
			h.SessionUnsubscribed != nil)
		collect(&s.unsubscribed, h.Unsubscribed, h.Unsubscribed != nil)
		collect(&s.terminated, func(c ClientName, reason string) { h.SessionTerminated(c.ClientID, reason) },
			h.SessionTerminated != nil)
		collect(&s.terminated, h.Terminated, h.Terminated != nil)
		collect(&s.publish, h.Publish, h.Publish != nil)
		collect(&s.delivered, func(c ClientName, m *Message, _ granted) { h.Delivered(c.ClientID, m) },
			h.Delivered != nil)
		collect(&s.delivered, func(c ClientName, m *Message, g granted) { g.as(h.DeliveredTo, c, m) },
			h.DeliveredTo != nil)
		collect(&s.acked, func(c ClientName, m *Message, _ granted) { h.Acked(c.ClientID, m) }, h.Acked != nil)
		collect(&s.acked, func(c ClientName, m *Message, g granted) { g.as(h.AckedBy, c, m) }, h.AckedBy != nil)
		collect(&s.dropped, func(c ClientName, m *Message, reason string) { h.Dropped(c.ClientID, m, reason) },
			h.Dropped != nil)
		collect(&s.dropped, h.DroppedFor, h.DroppedFor != nil)
		collect(&s.happened, h.Happened, h.Happened != nil)
		collect(&s.lost, h.Lost, h.Lost != nil)
	}
	for _, h := range t.list { // as the last gates: without them a message costs nothing more
		collect(&s.publish, func(m *Message) (bool, packet.ReasonCode) {
			h.Accepted(m)
			return false, packet.Success
		}, h.Accepted != nil)
	}
	t.Store(s)
}

func collect[F any](list *[]F, f F, there bool) {
	if there {
		*list = append(*list, f)
	}
}

// names are those of the client of s, as of its last connection. No lock is held.
func (s *Session) names() ClientName {
	if c := s.conn.Load(); c != nil {
		return ClientName{s.clientID, c.username, c.hasUsername}
	}
	s.e.sessions.mu.RLock()
	defer s.e.sessions.mu.RUnlock()
	return ClientName{s.clientID, s.username, s.hasUsername}
}
