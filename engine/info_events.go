package engine

import (
	"errors"
	"net/netip"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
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
}

// LoginFacts is what access decisions need to know about a login, besides the client's names and address.
type LoginFacts struct {
	Zone, Mountpoint           string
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
	ClientCame       ClientEventKind = iota + 1 // the client connected
	ClientLeft                                  // the client disconnected; once for each ClientCame
	LoginRefused                                // a CONNECT was rejected
	PublishRefused                              // a PUBLISH was rejected
	SubscribeRefused                            // a filter of a SUBSCRIBE was rejected
	SessionOver                                 // a persistent session ended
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
