package engine

import (
	"errors"
	"net/netip"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// ClientEvent is something that happened to a client, for those who keep a log of it. Its texts may be kept; strangers
// have written some of them.
type ClientEvent struct {
	Kind   ClientEventKind
	Client ClientName
	Peer   netip.AddrPort    // zero while it is away
	Code   packet.ReasonCode // of MQTT 5.0, whatever the client speaks; Success: none
	Reason string            // of ClientLeft and SessionOver: a Reason constant or a reason of Refuse
	Text   string            // further words: of the client, of the system, or of who has refused it; "" mostly
	Topic  string            // of what was refused
}

// ClientEventKind is what happened.
type ClientEventKind byte

// The kinds of events.
const (
	ClientCame       ClientEventKind = iota + 1 // it is connected
	ClientLeft                                  // once for each ClientCame
	LoginRefused                                // its CONNECT was refused
	PublishRefused                              // a message of it was not taken
	SubscribeRefused                            //
	SessionOver                                 // a session that outlives its connections has ended
)

// fireEvent tells the hooks. No lock is held.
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

// describeLoss says why a connection was lost: what the system says of it, without the addresses around. "" for nil.
func describeLoss(err error) string {
	if err == nil {
		return ""
	}
	for next := errors.Unwrap(err); next != nil; next = errors.Unwrap(err) {
		err = next
	}
	return err.Error()
}

// UsernameOf gives the user name that a client has connected with last; ok is false if there is no session of it, or it
// gave none.
func (e *Engine) UsernameOf(clientID string) (name string, ok bool) {
	s := e.sessionOf(clientID)
	if s == nil {
		return "", false
	}
	n := s.names()
	return n.Username, n.HasUsername
}
