package coapnet

import (
	"math"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// maxSteps bounds what a device may have waiting for the engine: during its login, or at a limit of its rate.
const maxSteps = 256

// Device is what a gateway keeps of one.
type Device interface {
	// Deliver gets a message of a subscription.
	Deliver(*packet.Publish)
	// Ended is called once: the first login has failed, the client was closed or kicked, or its time is over.
	Ended()
}

// Client is the client of the engine that stands for a device, wherever that is. What it is asked to do it does in order,
// and what a callback asks for comes next. A callback is called once, with codes.Empty or with what refuses a request; when
// the client ends, before Device.Ended.
type Client struct {
	e      *Endpoint
	device Device
	woken  atomic.Bool

	conn      *plugins.Client // nil before the first login
	next      *plugins.Client // a login in progress
	host      netip.Addr      // of conn
	maxPacket uint32          // 0: no limit
	subs      []packet.Subscribe

	peer         *Peer     // where the device was heard last; nil before the first login
	previousPeer *Peer     // where it was before; not held
	lastID       uint16    // of its latest message
	lastAt       time.Time // likewise
	calls        []*Call
	keepAlive    *Timer
	queued       int64 // bytes

	steps   []step
	nested  int  // while a callback runs: 1 + how many steps it has added
	begun   bool // the first step waits for its answer
	pumping bool
	ended   bool
}

// step is something to do with the engine.
type step struct {
	// begin reports false if the engine holds the client: it is called again. Else finish follows, within it or later.
	begin func() bool
	then  func(codes.Code)
}

// NewClient makes a client, which is to be admitted next.
func (e *Endpoint) NewClient(d Device) *Client {
	c := &Client{e: e, device: d}
	e.clients[c] = struct{}{}
	return c
}

// Peer is where the device was heard last.
func (c *Client) Peer() *Peer { return c.peer }

// Mountpoint is what the engine puts before the topics of the client.
func (c *Client) Mountpoint() string {
	info, _ := c.conn.Info()
	return info.Mountpoint
}

// Busy reports whether so much waits for the engine that the client is to be given no new work.
func (c *Client) Busy() bool { return len(c.steps) >= maxSteps }

// Then calls then when all that was asked for before is done, or given up.
func (c *Client) Then(then func(codes.Code)) {
	c.add(step{then: then, begin: func() bool {
		c.finish(codes.Empty)
		return true
	}})
}

// Publish publishes with QoS 0 on a valid topic. then is called when the engine has handled it, whatever the access rules
// say.
func (c *Client) Publish(topic string, payload []byte, then func(codes.Code)) {
	const framing = 8 // fixed header, lengths of topic and properties
	if c.maxPacket > 0 && framing+len(topic)+len(payload) > int(c.maxPacket) {
		c.peer.Drop("too_large")
		then(codes.RequestEntityTooLarge)
		return
	}
	c.send(then, &packet.Publish{Topic: []byte(topic), Payload: payload}, &packet.Pingreq{})
}

// Subscribe subscribes to a valid filter. id comes with its messages, if it is not 0.
func (c *Client) Subscribe(s packet.Subscription, id uint32, then func(codes.Code)) {
	p := packet.Subscribe{PacketID: 1, SubscriptionID: id, Filters: []packet.Subscription{s}}
	c.send(func(code codes.Code) {
		if code == codes.Empty {
			c.unsubscribed(s.Filter)
			p.Filters[0].RetainHandling = packet.RetainSendNever // when it is made again
			c.subs = append(c.subs, p)
		}
		then(code)
	}, &p)
}

// Unsubscribe ends a subscription.
func (c *Client) Unsubscribe(filter string) {
	c.send(func(codes.Code) { c.unsubscribed(filter) }, &packet.Unsubscribe{PacketID: 1, Filters: []string{filter}})
}

func (c *Client) unsubscribed(filter string) {
	c.subs = slices.DeleteFunc(c.subs, func(p packet.Subscribe) bool { return p.Filters[0].Filter == filter })
}

// May asks the access rules.
func (c *Client) May(action engine.Action, topic string, then func(codes.Code)) {
	c.add(step{then: then, begin: func() bool {
		info, _ := c.conn.Info()
		c.e.engine.CheckAccess(&info, action, info.Mountpoint+topic, func(code packet.ReasonCode) {
			c.e.post(func() { c.pump(func() { c.finish(responseCode(code)) }) })
		})
		return true
	}})
}

// Live has the client end when period and grace have passed from now on. Lists show the period as its keep alive.
func (c *Client) Live(period, grace time.Duration) {
	if c.ended {
		return
	}
	c.keepAlive.Stop()
	c.keepAlive = c.e.After(period+grace, func() {
		c.conn.End(engine.ReasonKeepAlive, "")
		c.end(codes.ServiceUnavailable)
	})
	seconds := (period + time.Second - 1) / time.Second
	if seconds > math.MaxUint16 {
		seconds = 0
	}
	c.add(step{then: func(codes.Code) {}, begin: func() bool {
		if c.conn.SetKeepAlive(uint16(seconds)) != nil {
			return false
		}
		c.finish(codes.Empty)
		return true
	}})
}

// Reserve reports whether something of that size may wait for the device, and counts it until Free or the end.
func (c *Client) Reserve(size int) bool {
	n := int64(size + entryCost)
	if c.ended || c.queued+n > c.e.maxQueued/16 || c.e.queued+n > c.e.maxQueued {
		c.peer.Drop("queue")
		return false
	}
	c.queued, c.e.queued = c.queued+n, c.e.queued+n
	return true
}

// Free undoes a Reserve.
func (c *Client) Free(size int) {
	if n := int64(size + entryCost); !c.ended {
		c.queued, c.e.queued = c.queued-n, c.e.queued-n
	}
}

// Close ends the client in good order, at once.
func (c *Client) Close() {
	if c.conn != nil {
		_ = c.conn.Send(&packet.Disconnect{}) // else it counts as broken
	}
	c.end(codes.ServiceUnavailable)
}

// send adds a step that ends with the answer to the last packet.
func (c *Client) send(then func(codes.Code), list ...packet.Packet) {
	c.add(step{then: then, begin: func() bool { return c.conn.Send(list...) == nil }})
}

func (c *Client) add(s step) {
	switch {
	case c.ended:
		s.then(codes.ServiceUnavailable)
	case c.nested > 0:
		c.steps = slices.Insert(c.steps, c.nested-1, s)
		c.nested++
	default:
		if c.steps = append(c.steps, s); !c.pumping { // not now: the client could end under the hands of the caller
			c.wake()
		}
	}
}

// finish ends the first step.
func (c *Client) finish(code codes.Code) {
	if c.ended || !c.begun {
		return
	}
	then := c.steps[0].then
	c.steps[0] = step{}
	if c.steps = c.steps[1:]; len(c.steps) == 0 {
		c.steps = nil
	}
	c.begun, c.nested = false, 1
	then(code)
	c.nested = 0
}

// wake is called by the engine.
func (c *Client) wake() {
	if !c.woken.Swap(true) {
		c.e.post(func() { c.pump(func() { c.woken.Store(false) }) })
	}
}

// pump calls first, and then does what can be done without waiting, up to a share: the rest comes after the others.
func (c *Client) pump(first func()) {
	c.pumping = true
	defer func() { c.pumping = false }()
	first()
	for range 1000 {
		if c.ended || !c.advance() {
			return
		}
	}
	c.wake()
}

// advance does one thing, and reports whether there was one.
func (c *Client) advance() bool {
	if c.conn != nil && c.take(c.conn.Next()) {
		return true
	}
	switch {
	case c.next != nil:
		return c.awaitLogin()
	case c.conn != nil && c.conn.Closed():
		c.end(codes.ServiceUnavailable)
	case len(c.steps) > 0 && !c.begun:
		if c.begun = true; c.steps[0].begin() {
			return true
		}
		c.begun = false
	}
	return false
}

// take handles a packet of the engine, and reports whether it is one.
func (c *Client) take(p packet.Packet) bool {
	switch p := p.(type) {
	case *packet.Publish:
		if p.QoS > 0 {
			c.acknowledge(p.QoS == 2, p.PacketID)
		}
		c.device.Deliver(p)
	case *packet.Ack:
		c.sendAck(&packet.Ack{Kind: packet.TypePubcomp, PacketID: p.PacketID})
	case *packet.Suback:
		c.finish(responseCode(p.Codes[0]))
	case *packet.Unsuback, *packet.Pingresp:
		c.finish(codes.Empty)
	case *packet.Disconnect:
		if c.next == nil { // else that may have taken it over
			c.end(max(responseCode(p.Code), codes.BadRequest))
		}
	}
	return p != nil
}

// acknowledge takes a delivery over from the engine. QoS 2 comes by subscriptions that others have made for the client.
func (c *Client) acknowledge(qos2 bool, id uint16) {
	kind := packet.TypePuback
	if qos2 {
		kind = packet.TypePubrec
	}
	c.sendAck(&packet.Ack{Kind: kind, PacketID: id})
}

// sendAck sends a packet that no step waits behind.
func (c *Client) sendAck(p packet.Packet) {
	conn := c.conn
	if conn.Send(p) == nil {
		return
	}
	c.add(step{then: func(codes.Code) {}, begin: func() bool {
		if conn == c.conn && conn.Send(p) != nil {
			return false
		}
		c.finish(codes.Empty)
		return true
	}})
}

// end gives up all that the client has. code is for what waits.
func (c *Client) end(code codes.Code) {
	if c.ended {
		return
	}
	c.ended = true
	delete(c.e.clients, c)
	c.e.queued -= c.queued
	c.keepAlive.Stop()
	for _, conn := range []*plugins.Client{c.conn, c.next} {
		if conn != nil {
			conn.Close()
		}
	}
	for len(c.calls) > 0 {
		c.calls[0].Cancel()
	}
	for _, s := range c.steps {
		s.then(code)
	}
	c.device.Ended()
	c.leave()
}

// responseCode gives the response code for a reason code; codes.Empty for a success.
func responseCode(code packet.ReasonCode) codes.Code {
	switch code {
	case packet.BadUserNameOrPassword, packet.NotAuthorized, packet.Banned:
		return codes.Forbidden
	case packet.PacketTooLarge:
		return codes.RequestEntityTooLarge
	case packet.ClientIdentifierNotValid, packet.TopicFilterInvalid, packet.TopicNameInvalid,
		packet.WildcardSubsNotSupported, packet.SharedSubsNotSupported:
		return codes.BadRequest
	}
	if code < packet.UnspecifiedError {
		return codes.Empty
	}
	return codes.ServiceUnavailable
}
