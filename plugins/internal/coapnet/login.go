package coapnet

import (
	"net"
	"slices"
	"time"

	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Admit calls then when the client is logged in from the host that r comes from, and answers r if it is refused. The
// strings of hello are valid in MQTT.
//
// Bans, authenticators and access rules know addresses. So a device that comes from another host logs in and subscribes
// anew, and stays where it was if that login is refused. Another port is only noted.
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
				c.dial(r.Peer, engine.ConnInfo{Peer: from, PeerCert: r.Peer.cert()}, hello)
			} else {
				c.finish(codes.Empty)
			}
			return true
		},
		then: func(code codes.Code) {
			if code != codes.Empty {
				if r.Answer(code); c.conn == nil {
					c.end(code)
				}
				return
			}
			if c.updatePeer(r.Peer, r.Message); newLogin {
				c.host = from.Addr()
				c.resubscribe()
			}
			then()
		},
	})
}

func (c *Client) dial(p *Peer, info engine.ConnInfo, hello packet.Connect) {
	if local, ok := p.socket().LocalAddr().(*net.UDPAddr); ok {
		info.Local = local.AddrPort()
	}
	conn, err := p.socket().Dial(info, c.wake)
	if err != nil { // the listener has counted it
		c.finish(codes.ServiceUnavailable)
		return
	}
	c.next, hello.CleanStart = conn, true
	_ = conn.Send(&hello) // awaitLogin sees its end
}

// awaitLogin ends the step of a login that is answered, and reports whether it is.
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
	case codes.Empty:
		for c.conn != nil && c.take(c.conn.Next()) { // what it got before it was taken over
		}
		c.conn, c.next, c.maxPacket = c.next, c.conn, ack.MaximumPacketSize
	}
	if c.next != nil {
		c.next.Close()
	}
	c.next = nil
	c.finish(code)
	return true
}

// resubscribe makes the subscriptions of the last login. A device that may not have one of them any more begins anew.
func (c *Client) resubscribe() {
	for _, p := range slices.Clone(c.subs) {
		c.send(func(code codes.Code) {
			if code != codes.Empty {
				c.end(code)
			}
		}, &p)
	}
}

// updatePeer notes that the device has sent m from p, unless m was overtaken by a later message from elsewhere.
func (c *Client) updatePeer(p *Peer, m *Message) {
	const maxLatency, near = 100 * time.Second, 16 // RFC 7252, 4.8.2
	id := uint16(m.MessageID)
	if behind := c.lastID - id; p == c.previousPeer && behind > 0 && behind <= near && time.Since(c.lastAt) < maxLatency {
		return
	}
	if c.lastID, c.lastAt = id, time.Now(); p == c.peer {
		return
	}
	c.leave()
	c.previousPeer, c.peer = c.peer, p.Hold()
	p.clients++
	c.e.post(func() { // behind the response to m
		for _, call := range c.calls {
			call.sending.Move(c.peer)
		}
	})
}

func (c *Client) leave() {
	if c.peer != nil {
		c.peer.clients--
		c.peer.Release()
	}
}
