package coapnet

import (
	"net/netip"
	"slices"
	"time"

	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// Admit ensures that the client is logged in from the host that sent r, and then calls then. If the login is rejected,
// it answers r instead. The strings in hello must be valid MQTT strings.
//
// Bans, authenticators and access rules can depend on the IP address. A device that moves to another host therefore
// logs in and subscribes again, and keeps its old connection if that login is rejected. The session continues, so no
// message is lost. Nothing is sent to the new host until the subscriptions have been checked. A change of port needs no
// login.
func (c *Client) Admit(r *Request, hello packet.Connect, then func()) {
	if c.Busy() {
		r.Peer.Drop("busy")
		r.Answer(codes.ServiceUnavailable)
		return
	}
	var newLogin bool
	from := r.Peer.addr
	c.add(step{
		begin: func() bool {
			if newLogin = c.conn == nil || c.host != from.Addr(); newLogin {
				c.dial(r.Peer, from, hello)
			} else {
				c.finish(codes.Empty)
			}
			return true
		},
		then: func(code codes.Code) {
			if code != codes.Empty {
				r.Answer(code)
				if c.conn == nil {
					c.end(code)
				}
				return
			}
			accept := func(code codes.Code) {
				if code != codes.Empty {
					r.Answer(code)
					return
				}
				c.host = from.Addr()
				c.updatePeer(r.Peer, r.Message)
				then()
			}
			if newLogin && len(c.subs) > 0 {
				c.resubscribe()
				c.Then(accept)
			} else {
				accept(codes.Empty)
			}
		},
	})
}

func (c *Client) dial(p *Peer, from netip.AddrPort, hello packet.Connect) {
	info := engine.ConnInfo{Peer: from, Local: plugins.LocalAddrPort(p.socket(), p.local), PeerCert: p.cert(), Replaces: c.conn != nil}
	hello.CleanStart, hello.ReceiveMaximum = true, maxUnacked
	if d, ok := c.device.(PersistentDevice); ok {
		info.SameUserOnly, info.CertOwnsSession = !d.MayTakeOver(), p.Identity().Name != ""
		hello.CleanStart, hello.SessionExpiry = false, packet.SessionNeverExpires // the zone's limit applies; see Live
	}
	conn, err := p.socket().Dial(info, c.wake)
	if err != nil { // the listener has counted the rejection
		c.finish(codes.ServiceUnavailable)
		return
	}
	c.next = conn
	_ = conn.Send(&hello) // awaitLogin detects a failure
}

// awaitLogin completes the login step if the engine has answered it, and reports whether it has.
func (c *Client) awaitLogin() bool {
	ack, answered := c.next.Next().(*packet.Connack)
	code := codes.ServiceUnavailable
	if answered {
		code = responseCode(ack.Code)
	} else if !c.next.Closed() {
		return false
	}
	switch code {
	case codes.Forbidden:
		code = codes.Unauthorized
	case codes.BadRequest:
		if _, persistent := c.device.(PersistentDevice); persistent && ack.Code == packet.ClientIdentifierNotValid {
			code = codes.Forbidden // see engine.ConnInfo.SameUserOnly
		}
	case codes.Empty:
		for c.conn != nil && c.handlePacket(c.conn.Next()) { // deliver what the old connection received before the takeover
		}
		c.conn, c.next = c.next, c.conn
		c.loggedIn(ack)
	}
	if c.next != nil {
		c.next.Close()
	}
	c.next = nil
	c.finish(code)
	return true
}

// loggedIn records the result of a successful login.
func (c *Client) loggedIn(ack *packet.Connack) {
	info, _ := c.conn.Info()
	c.zone, c.resumed, c.maxPacket, c.maxQoS = info.Zone, ack.SessionPresent, ack.MaximumPacketSize, 2
	if ack.MaximumQoS.Set {
		c.maxQoS = ack.MaximumQoS.Value
	}
	if !c.resumed {
		c.session, c.unacked = c.session+1, nil
	}
	if c.info != nil {
		c.saveInfo()
	}
}

// resubscribe repeats the subscriptions of the previous login, so that the access rules see them with the new address.
// If one of them is now denied, the client ends, so that the device starts over.
func (c *Client) resubscribe() {
	for _, p := range slices.Clone(c.subs) {
		c.send(func(code codes.Code) {
			if code != codes.Empty {
				c.end(code)
			}
		}, &p)
	}
}

// updatePeer records p as the device's address. It ignores a delayed message from the previous address.
func (c *Client) updatePeer(p *Peer, m *Message) {
	const maxLatency, near = 100 * time.Second, 16 // RFC 7252, 4.8.2
	id := uint16(m.MessageID)
	if behind := c.lastID - id; p == c.previousPeer && behind > 0 && behind <= near && time.Since(c.lastAt) < maxLatency {
		return
	}
	c.lastID, c.lastAt = id, time.Now()
	if p == c.peer {
		return
	}
	c.leave()
	c.previousPeer, c.peer = c.peer, p.Hold()
	c.place = p.clients.PushBack(c)
	c.e.post(func() { // after the response to m has been sent
		for _, call := range c.calls {
			call.sending.Move(c.peer)
		}
	})
}

func (c *Client) leave() {
	if c.peer != nil {
		c.peer.clients.Remove(c.place)
		c.peer.Release()
	}
}
