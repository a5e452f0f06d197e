package engine

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Hooks is a set of callbacks for [Engine.AddHooks]. Any of them may be nil.
//
// Hooks run in registration order, on the goroutine that caused the event, and must not block. Except for Lost and
// ConnectorLost, they are called with no lock held and may call the engine. A hook that returns a reason code can veto the operation: a
// code of 0x80 or higher rejects it with that code, and a lower code continues with the next hook.
type Hooks struct {
	// ClientConnected is called just before a successful CONNACK is sent.
	ClientConnected func(c ClientInfo)
	// ClientDisconnected is called once for each ClientConnected. reason is one of the Reason constants, or the reason
	// that a driver passed to Conn.End. For ReasonNodeDown it may be called twice, with the same c.Connection.
	//
	// A client ID has one connection at a time. In a takeover, the hook is called with ReasonTakenOver before the new connection
	// begins, so [Engine.Client] does not find that connection yet, and its ClientConnected follows. For the same reason, a hook
	// that reconnects the client must not wait for the CONNACK, which is sent only after the hook has returned.
	ClientDisconnected func(c ClientInfo, reason string)
	// ClientRefused is called when a CONNECT is rejected. Fields of c that are not known yet are zero.
	ClientRefused func(c ClientInfo, code packet.ReasonCode)

	// Subscribe is called for each filter of a SUBSCRIBE packet, and may veto it or change the fields of s. It is not
	// called for Engine.Subscribe.
	Subscribe func(c *ClientInfo, s *Subscription) packet.ReasonCode
	// AffectsSubscription reports whether Subscribe might veto or change a filter, which makes a prediction unknown. It must have no effect.
	// If it is nil, Subscribe is assumed only to observe.
	AffectsSubscription func(c *ClientInfo, filter string) bool
	// Unsubscribing is called for each filter of an UNSUBSCRIBE packet, whether or not the subscription exists. It may
	// veto the operation or change s.Filter and s.Share, which are the only fields set. After a veto the client keeps
	// the subscription; MQTT 3.x has no way to report that.
	Unsubscribing func(c *ClientInfo, s *Subscription) packet.ReasonCode

	// SessionCreated is called when a client gets a new session.
	SessionCreated func(s SessionInfo)
	// SessionResumed is called when a client resumes its session.
	SessionResumed func(s SessionInfo)
	// Subscribed is called after a subscription has been added. again is true if it replaced one with the same name.
	Subscribed func(c ClientName, s Subscription, again bool)
	// Unsubscribed is called after a subscription has been removed, but not when its session ends.
	Unsubscribed func(c ClientName, s Subscription)
	// Terminated is called when a session has ended.
	Terminated func(c ClientName, reason string)

	// Publish is called before each message is routed, whether it comes from a client or from Engine.Publish. It may
	// veto or change m, which is valid only during the call. If it returns handled, the hook has consumed the message:
	// no other hook or subscriber sees it, and the publisher receives code. ServerUnavailable rejects m as a full store does, so
	// that no publisher of QoS 1 or 2 takes it for delivered. A delayed message is then tried again, and later ones wait for it.
	Publish func(m *Message) (handled bool, code packet.ReasonCode)
	// DollarOnly declares that Publish ignores messages whose topic does not begin with "$", so the engine may skip those calls.
	DollarOnly bool
	// PublishTurn returns nil unless Publish needs much memory for m. Otherwise a client's message leaves the event loop and waits
	// for that turn before the Publish hooks. So does a message of [Engine.PublishStored].
	PublishTurn func(m *Message) Turn
	// Accepted is called for each message that has passed all Publish hooks, with their changes, and the [Validator]. The
	// message is routed afterwards. In a cluster it is called only on the publisher's node.
	Accepted func(m *Message)
	// Foresee is a dry run of Publish, used to explain why a message would not arrive. It may change m.Topic and must
	// have no other effect. why explains the result. The caller checks the access rules for a changed topic. If Foresee
	// is nil, the effect of Publish is reported as unknown.
	Foresee func(m *Message) (handled bool, code packet.ReasonCode, why string)
	// DeliveredTo is called when a message has been added to a client's output. m has the QoS and the Retain flag of
	// the delivery.
	DeliveredTo func(c ClientName, m *Message)
	// AckedBy is called when a client has acknowledged a QoS 1 or 2 message. m is the same as for DeliveredTo.
	AckedBy func(c ClientName, m *Message)
	// DroppedFor is called when a message is dropped for a client, with one of the Drop constants. c is zero if the
	// message had no subscribers. Only Lost learns of messages that are dropped from disk without being read.
	DroppedFor func(c ClientName, m *Message, reason string)

	// Happened is called for the events of a client log: connects, disconnects, rejections and ended sessions.
	Happened func(ev ClientEvent)
	// Slow is called for the measured deliveries that took at least Settings.SlowDelivery.
	Slow func(d SlowDelivery)
	// Lost is a cheaper form of DroppedFor for counting drops. Unlike the hooks above it is called with locks held, on
	// the delivery path, so it must be fast and must not call the engine.
	Lost func(clientID, topic, reason string)
	// ConnectorLost is Lost for n messages of the named outbox or stream. topic is empty if it is unknown, and reason may be a sentence.
	ConnectorLost func(name, topic, reason string, n int)
}

// ClientName identifies a connected or offline client.
type ClientName struct {
	ClientID    string
	Username    string
	HasUsername bool
}

// The reasons that Hooks.ClientDisconnected and Hooks.Terminated report. They are also the keys of
// ListenerInfo.ShutdownCount.
const (
	ReasonNormal        = "normal"            // the client sent DISCONNECT
	ReasonClosed        = "closed"            // the network connection closed without a DISCONNECT
	ReasonKicked        = "kicked"            // Engine.Kick
	ReasonTakenOver     = "discard"           // another connection used the same client ID
	ReasonKeepAlive     = "keepalive_timeout" // no packet arrived within the keep-alive period
	ReasonIdle          = "idle_timeout"      // no CONNECT arrived within the idle timeout
	ReasonProtocol      = "protocol_error"    // the client violated the protocol
	ReasonTooLarge      = "packet_too_large"
	ReasonInvalid       = "invalid_payload" // see InvalidPayload.Disconnect
	ReasonNotAllowed    = "not_authorized"  // the login was rejected, or a PUBLISH was denied under DenyDisconnect
	ReasonBadUser       = "bad_username_or_password"
	ReasonRefusedBan    = "banned"
	ReasonBusy          = "server_busy"
	ReasonShutdown      = "shutdown"  // the broker is shutting down
	ReasonNodeDown      = "node_down" // the node that had the connection crashed or became unreachable
	ReasonAuth          = "auth_failure"
	ReasonLoginExpired  = "login_expired"   // Decision.Until has passed
	ReasonAccessUnknown = "access_unknown"  // the access rules for an MQTT 3.x packet could not be fetched
	ReasonDrained       = "drained"         // Engine.RedirectClients sent the client to another node
	ReasonSessionEnded  = "session_ended"   // Engine.DropSession
	ReasonListenerFull  = "max_connections" // only in ShutdownCount: the listener was at MaxConnections
	ReasonAcceptRate    = "max_conn_rate"   // only in ShutdownCount: the listener's connection rate was exceeded
	ReasonExpired       = "expired"         // only for Terminated: the session expiry interval has passed
)

// hookSet holds the registered hooks by event, so that an event without hooks costs only a length check.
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
	publishTurn        []func(*Message) Turn
	accepted           []func(*Message)
	delivered          []func(ClientName, *Message)
	acked              []func(ClientName, *Message)
	dropped            []func(ClientName, *Message, string)
	happened           []func(ClientEvent)
	slow               []func(SlowDelivery)
	lost               []func(clientID, topic, reason string)
	connectorLost      []func(name, topic, reason string, n int)
	dollarOnly         bool // all of publish are DollarOnly
	validates          bool // accepted or validator is set
	validator          Validator
	early              EarlyValidator
	deriver            Deriver
	derivers           uint32 // identifies deriver in the topic caches
}

// granted holds the QoS and the RETAIN flag of a delivery.
type granted struct {
	qos    packet.QoS
	retain bool
}

func grantedBy(sl *slot) granted { return granted{sl.QoS, sl.Flags&queue.Retain != 0} }

// as calls f with a copy of m that has the QoS and the RETAIN flag of the delivery.
func (g granted) as(f func(ClientName, *Message), c ClientName, m *Message) {
	own := *m
	own.QoS, own.Retain = g.qos, g.retain
	f(c, &own)
}

// hookTable holds the current hookSet and the registrations from which it is built. mu is a leaf lock that guards the registrations
// and the deriver. Each change publishes a new, immutable set, so calling a hook takes no lock.
type hookTable struct {
	atomic.Pointer[hookSet]
	mu   sync.Mutex
	list []*Hooks
	name map[*Hooks]string

	implied   callback[func(filter string) []string] // see Engine.SetImpliedFilters
	onImplied callback[func()]                       // see Engine.OnImpliedFilters

	deriver  Deriver
	derivers uint32 // the number of calls to SetDeriver
}

// AddHooks registers h until remove is called. name identifies the hooks in [Engine.ForeseeHooks]. remove does not wait
// for hooks that are running.
func (e *Engine) AddHooks(name string, h Hooks) (remove func()) {
	return e.hooks.add(name, &h)
}

func (t *hookTable) add(name string, p *Hooks) (remove func()) {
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

// rebuild replaces the hookSet. t.mu is held.
func (t *hookTable) rebuild() {
	s := &hookSet{deriver: t.deriver, derivers: t.derivers, dollarOnly: true}
	for _, h := range t.list {
		s.dollarOnly = s.dollarOnly && (h.Publish == nil || h.DollarOnly)
		collect(&s.clientConnected, h.ClientConnected, h.ClientConnected != nil)
		collect(&s.clientDisconnected, h.ClientDisconnected, h.ClientDisconnected != nil)
		collect(&s.clientRefused, h.ClientRefused, h.ClientRefused != nil)
		collect(&s.subscribe, h.Subscribe, h.Subscribe != nil)
		collect(&s.unsubscribe, h.Unsubscribing, h.Unsubscribing != nil)
		collect(&s.sessionCreated, h.SessionCreated, h.SessionCreated != nil)
		collect(&s.sessionResumed, h.SessionResumed, h.SessionResumed != nil)
		collect(&s.subscribed, h.Subscribed, h.Subscribed != nil)
		collect(&s.unsubscribed, h.Unsubscribed, h.Unsubscribed != nil)
		collect(&s.terminated, h.Terminated, h.Terminated != nil)
		collect(&s.publish, h.Publish, h.Publish != nil)
		collect(&s.publishTurn, h.PublishTurn, h.PublishTurn != nil)
		collect(&s.accepted, h.Accepted, h.Accepted != nil)
		collect(&s.delivered, h.DeliveredTo, h.DeliveredTo != nil)
		collect(&s.acked, h.AckedBy, h.AckedBy != nil)
		collect(&s.dropped, h.DroppedFor, h.DroppedFor != nil)
		collect(&s.happened, h.Happened, h.Happened != nil)
		collect(&s.slow, h.Slow, h.Slow != nil)
		collect(&s.lost, h.Lost, h.Lost != nil)
		collect(&s.connectorLost, h.ConnectorLost, h.ConnectorLost != nil)
	}
	s.validator, _ = t.deriver.(Validator)
	s.early, _ = t.deriver.(EarlyValidator)
	s.validates = s.validator != nil || len(s.accepted) > 0
	t.Store(s)
}

func collect[F any](list *[]F, f F, exists bool) {
	if exists {
		*list = append(*list, f)
	}
}

// names returns the client ID and the username of the session's last connection. No lock is held.
func (s *Session) names() ClientName {
	if s == nil { // see Session.asRecipient
		return ClientName{}
	}
	if c := s.conn.Load(); c != nil {
		return ClientName{s.clientID, c.username, c.hasUsername}
	}
	return s.e.sessions.nameOf(s)
}

// A Turn waits until the node has the resources for slow work, and returns the function that releases them.
type Turn func() (release func())
