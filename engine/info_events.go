package engine

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// ClientEvent is an entry for a log of client activity; see Hooks.Happened. Its strings may be kept. Some of them come
// from unauthenticated clients and must not be trusted.
type ClientEvent struct {
	Kind   ClientEventKind
	Client ClientName
	Peer   netip.AddrPort    // zero if the client is offline
	Code   packet.ReasonCode // an MQTT 5.0 reason code, also for other versions; Success if there is none
	Reason string            // for ClientLeft and SessionOver: as in Hooks.ClientDisconnected
	Text   string            // optional detail from the client, the operating system or the rejecting plugin
	Topic  string            // the rejected topic or filter
	Login  LoginFacts        // for ClientCame
	// IsGranted says that the client has got a success for a denied filter; see Zone.ACLSuspendFilters.
	IsGranted bool
}

// LoginFacts is what predictions need to know about a login, besides the client's names and address.
type LoginFacts struct {
	Zone, Mountpoint           string
	Protocol, Listener         string // see ClientInfo
	Anonymous                  bool   // no authenticator has recognized the client
	HasAccount                 bool   // see Decision.Account
	Superuser                  bool
	UnverifiedUsername         bool // see ClientInfo
	FalseLoopback              bool // see ClientInfo
	FoldUsername, FoldClientID bool // see ClientInfo
	// IsPartial says that the login also had rules, attributes or a certificate.
	IsPartial bool
}

// loginFacts returns the facts of the present login of c.
func (c *Conn) loginFacts() LoginFacts {
	l := c.login()
	return LoginFacts{
		Zone: c.zone.Load().name, Mountpoint: c.mountpoint, Superuser: l.superuser, UnverifiedUsername: l.hasUnverifiedUsername(c.l.e),
		FalseLoopback: l.falseLoopback, FoldUsername: l.foldUsername, FoldClientID: l.foldClientID,
		Protocol: c.l.options().Protocol, Listener: c.l.name(), Anonymous: l.anonymous, HasAccount: l.account != NoAccount,
		IsPartial: l.rules != nil || l.attributes != nil || l.cert != nil,
	}
}

// ApplyTo adds the facts to the description of a client.
func (f LoginFacts) ApplyTo(c *ClientInfo) {
	c.Zone, c.Mountpoint, c.Superuser, c.UnverifiedUsername = f.Zone, f.Mountpoint, f.Superuser, f.UnverifiedUsername
	c.FalseLoopback, c.FoldUsername, c.FoldClientID = f.FalseLoopback, f.FoldUsername, f.FoldClientID
}

// ClientEventKind is the type of a [ClientEvent].
type ClientEventKind byte

// The kinds of events.
const (
	ClientCame          ClientEventKind = iota + 1 // the client connected
	ClientLeft                                     // the client disconnected; once for each ClientCame
	LoginRefused                                   // a CONNECT was rejected
	PublishRefused                                 // a PUBLISH was rejected
	SubscribeRefused                               // a filter of a SUBSCRIBE was rejected
	SessionOver                                    // a persistent session ended
	SubscriptionResumed                            // the access rules allow a suspended subscription again
)

// fireEvent calls the Happened hooks. No lock is held.
func (c *Conn) fireEvent(ev ClientEvent) {
	hooks := c.l.e.hooks.Load().happened
	if len(hooks) == 0 || !c.ofClient() {
		return
	}
	ev.Peer = c.info.Peer
	if ev.Client == (ClientName{}) && c.session != nil {
		ev.Client = ClientName{c.session.clientID, c.username, c.hasUsername}
	}
	for _, h := range hooks {
		h(ev)
	}
}

// describeLoss returns the innermost text of a connection error, which omits the addresses. It returns "" for nil.
func describeLoss(err error) string {
	if err == nil {
		return ""
	}
	for next := errors.Unwrap(err); next != nil; next = errors.Unwrap(err) {
		err = next
	}
	return err.Error()
}

// UsernameOf returns the username of a client's last connection. ok is false if the client has no session or sent no
// username.
func (e *Engine) UsernameOf(clientID string) (name string, ok bool) {
	s := e.sessionOf(clientID)
	if s == nil {
		return "", false
	}
	n := s.names()
	return n.Username, n.HasUsername
}

// TraceFilter selects the packets of a trace: those of one client, or the PUBLISH packets whose topic matches a filter.
// If both fields are set, both must match.
type TraceFilter struct {
	ClientID string
	Topic    string // a topic filter
}

// TraceEvent is one packet of a trace.
type TraceEvent struct {
	At       time.Time
	ClientID string
	Peer     string
	Sent     bool // the broker sent the packet
	Type     packet.Type
	PacketID uint16
	QoS      packet.QoS
	Retain   bool
	Dup      bool
	Topic    string            // the topic of a PUBLISH, or the space-separated filters of a SUBSCRIBE or UNSUBSCRIBE
	Size     int               // payload size of a PUBLISH in bytes
	Code     packet.ReasonCode // the packet's first reason code, if it has any
}

type trace struct {
	filter TraceFilter
	w      func(TraceEvent)
}

// Trace calls w for each packet that matches filter, until stop is called. w is called with no lock held and must not
// block.
func (e *Engine) Trace(filter TraceFilter, w func(TraceEvent)) (stop func()) {
	t := &trace{filter, w}
	e.traceMu.Lock()
	defer e.traceMu.Unlock()
	list := append(slices.Clone(e.traceList()), t)
	e.traces.Store(&list)
	return func() {
		e.traceMu.Lock()
		defer e.traceMu.Unlock()
		list := slices.DeleteFunc(slices.Clone(e.traceList()), func(o *trace) bool { return o == t })
		if len(list) == 0 {
			e.traces.Store(nil) // the message path then only checks for nil
			return
		}
		e.traces.Store(&list)
	}
}

func (e *Engine) traceList() []*trace {
	if p := e.traces.Load(); p != nil {
		return *p
	}
	return nil
}

// note buffers an event for each matching trace. writeTraces delivers the events later.
func (c *Conn) note(b *Batch, ev TraceEvent) {
	if c.link != nil {
		return
	}
	for _, t := range b.e.traceList() {
		f := &t.filter
		if f.ClientID != "" && f.ClientID != ev.ClientID || f.Topic != "" && (ev.Type != packet.TypePublish || !topic.Match(f.Topic, ev.Topic)) {
			continue
		}
		ev.At = b.e.timeline.Time(b.now)
		ev.Peer = c.info.Peer.String()
		b.lines = append(b.lines, traceLine{t.w, ev})
	}
}

type traceLine struct {
	w  func(TraceEvent)
	ev TraceEvent
}

// writeTraces delivers the buffered trace events. No lock is held.
func (b *Batch) writeTraces() {
	for i := 0; i < len(b.lines); i++ {
		l := b.lines[i]
		b.lines[i] = traceLine{}
		l.w(l.ev)
	}
	b.lines = b.lines[:0]
}

func (c *Conn) traceIn(b *Batch, t packet.Type, id uint16, code packet.ReasonCode) {
	if b.e.traces.Load() != nil {
		c.note(b, TraceEvent{ClientID: c.clientID(), Type: t, PacketID: id, Code: code})
	}
}

func (c *Conn) traceOut(b *Batch, t packet.Type, id uint16, code packet.ReasonCode) {
	if b.e.traces.Load() != nil {
		c.note(b, TraceEvent{ClientID: c.clientID(), Sent: true, Type: t, PacketID: id, Code: code})
	}
}

func (c *Conn) tracePublish(b *Batch, m *Message, sent bool, qos packet.QoS, retain, dup bool, id uint16) {
	c.note(b, TraceEvent{ClientID: c.clientID(), Sent: sent, Type: packet.TypePublish, PacketID: id, QoS: qos, Retain: retain,
		Dup: dup, Topic: m.Topic, Size: len(m.Payload)})
}

func (c *Conn) traceFilters(b *Batch, p *packet.Subscribe) {
	if b.e.traces.Load() == nil {
		return
	}
	var filters []string
	for _, f := range p.Filters {
		filters = append(filters, f.Filter)
	}
	c.note(b, TraceEvent{ClientID: c.clientID(), Type: packet.TypeSubscribe, PacketID: p.PacketID, Topic: strings.Join(filters, " ")})
}

func (c *Conn) traceUnsubscribe(b *Batch, p *packet.Unsubscribe) {
	if b.e.traces.Load() != nil {
		c.note(b, TraceEvent{ClientID: c.clientID(), Type: packet.TypeUnsubscribe, PacketID: p.PacketID, Topic: strings.Join(p.Filters, " ")})
	}
}
