package coapnet

import (
	"container/list"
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

// maxSteps is the maximum number of queued operations per device. Operations queue up during a login and while the
// client is rate-limited.
const maxSteps = 256

// maxSessionExpiry limits how long the session of a device that never returns is kept.
const maxSessionExpiry = 90 * 24 * time.Hour

// Device is a gateway's state for one device.
type Device interface {
	// Deliver is called for each message that matches a subscription. The device must pass the Delivery to Client.Ack.
	Deliver(*packet.Publish, Delivery)
	// Ended is called once, when the first login fails or the client is closed, kicked or timed out.
	Ended()
}

// PersistentDevice is a Device whose session outlives its client, and so keeps the messages that the device has not
// passed to Client.Ack. The session of a device that DTLS has authenticated belongs to that identity.
type PersistentDevice interface {
	Device
	// MayTakeOver reports whether the device may take over a session that belongs to another user or identity.
	MayTakeOver() bool
	// Heard is called after a separate response or a notification has arrived from the device's current host.
	Heard()
	// TimedOut is called when the period of Client.Live has passed. The device must then call Client.Expire.
	TimedOut()
}

// Client is the engine client that represents a device, whatever the device's current address is.
//
// Its operations are asynchronous and run in order. An operation that a callback starts runs before those already
// queued. Each callback is called exactly once, with codes.Empty for success or with the response code of the failure.
// If the client ends, pending callbacks are called before Device.Ended.
type Client struct {
	e      *Endpoint
	device Device
	woken  atomic.Bool

	conn      *plugins.Client // nil before the first login
	next      *plugins.Client // the connection of a login in progress
	host      netip.Addr      // the host from which conn logged in
	maxPacket uint32          // 0 means no limit
	maxQoS    packet.QoS
	zone      string
	resumed   bool // the latest login has resumed a session
	subs      []packet.Subscribe
	session   uint32             // counts the sessions that the client has had
	unacked   []uint16           // the packet IDs of the deliveries that the engine has no acknowledgment for
	info      *engine.ClientInfo // for PublishAfterEnd; nil until a PersistentDevice gets a message

	peer         *Peer         // the device's latest address; nil before the first login
	place        *list.Element // its element in peer.clients
	previousPeer *Peer         // its address before that; not held
	lastID       uint16        // the ID of its latest message
	lastAt       time.Time     // the time of that message
	calls        []*Call
	keepAlive    *Timer
	queued       int64 // bytes reserved with Reserve

	steps   []step
	nested  int  // during a callback, 1 plus the number of steps it has added; otherwise 0
	begun   bool // the first step has started and is waiting for its result
	pumping bool
	ended   bool
}

// step is a queued operation on the engine.
type step struct {
	// begin starts the operation. It returns false if the engine has paused the client, and is then called again later.
	// Otherwise Client.finish is called, during begin or afterward.
	begin func() bool
	then  func(codes.Code)
}

// NewClient returns a client that is not logged in yet. Call Admit next.
func (e *Endpoint) NewClient(d Device) *Client {
	c := &Client{e: e, device: d}
	e.clients[c] = struct{}{}
	return c
}

// Peer returns the device's latest address.
func (c *Client) Peer() *Peer { return c.peer }

// Device returns the device that was passed to NewClient.
func (c *Client) Device() Device { return c.device }

// Resumed reports whether the latest login has resumed an existing session.
func (c *Client) Resumed() bool { return c.resumed }

// Mountpoint returns the prefix that the engine adds to the client's topics.
func (c *Client) Mountpoint() string {
	info, _ := c.conn.Info()
	return info.Mountpoint
}

// Busy reports whether the client's queue of operations is full.
func (c *Client) Busy() bool { return len(c.steps) >= maxSteps }

// Then calls then after all earlier operations have completed or failed.
func (c *Client) Then(then func(codes.Code)) {
	c.add(step{then: then, begin: func() bool {
		c.finish(codes.Empty)
		return true
	}})
}

// WhenIdle is like Then, but also waits for the operations that are added meanwhile. It waits only for a limited number
// of rounds, so a flood of messages cannot postpone it forever.
func (c *Client) WhenIdle(then func(codes.Code)) {
	rounds := 1000
	c.add(step{then: then, begin: func() bool {
		if rounds--; rounds > 0 && len(c.steps) > 1 {
			c.steps, c.begun = append(c.steps[1:], c.steps[0]), false
		} else {
			c.finish(codes.Empty)
		}
		return true
	}})
}

// Publish publishes with QoS 0 to a valid topic. then is called when the engine has handled the message, even if the
// access rules denied it. The code is BadRequest if the payload has failed a validation.
func (c *Client) Publish(topic string, payload []byte, then func(codes.Code)) {
	if code := c.checkPublish(topic, payload); code != codes.Empty {
		then(code)
		return
	}
	c.send(then, &packet.Publish{Topic: []byte(topic), Payload: payload}, &packet.Pingreq{})
}

// PublishConfirmed is like Publish, but succeeds only if the engine has accepted the message. It uses QoS 1 unless the
// zone forbids that.
func (c *Client) PublishConfirmed(topic string, payload []byte, then func(codes.Code)) {
	switch code := c.checkPublish(topic, payload); {
	case code != codes.Empty:
		then(code)
	case c.maxQoS > 0:
		c.send(then, &packet.Publish{Topic: []byte(topic), Payload: payload, QoS: 1, PacketID: 1})
	default:
		c.May(engine.ActionPublish, topic, func(denied codes.Code) {
			c.Publish(topic, payload, func(code codes.Code) { then(max(code, denied)) })
		})
	}
}

// checkPublish returns the error code for a message that exceeds the limits of the client's zone, or codes.Empty.
func (c *Client) checkPublish(topic string, payload []byte) codes.Code {
	const framing = 10 // the fixed header, the packet ID, and the lengths of the topic and the properties
	if c.maxPacket > 0 && framing+len(topic)+len(payload) > int(c.maxPacket) {
		c.peer.Drop("too_large")
		return codes.RequestEntityTooLarge
	}
	if !c.TopicFits(topic) {
		c.peer.Drop("bad_topic")
		return codes.BadRequest
	}
	return codes.Empty
}

// TopicFits reports whether a topic name is valid and within the zone's limits on length and levels.
func (c *Client) TopicFits(topic string) bool {
	z, _ := c.e.engine.Zone(c.zone)
	return z.ForeseePublish(topic, 0, false, 0) != packet.TopicNameInvalid
}

// PublishAfterEnd publishes a last message from Device.Ended, with QoS 0 and subject to the access rules. It is for
// reporting the loss of messages that a PersistentDevice has received and that its session does not keep.
func (c *Client) PublishAfterEnd(topic string, payload []byte) {
	info, e := c.info, c.e.engine
	if info == nil {
		return
	}
	m := &engine.Message{Topic: info.Mountpoint + topic, Payload: payload, From: info.ClientID, Username: info.Username, HasUsername: info.HasUsername}
	e.CheckAccess(info, engine.ActionPublish, m.Topic, func(code packet.ReasonCode) {
		if !code.Failed() {
			_, _ = e.Publish(m) // the caller has counted the loss that m reports
		}
	})
}

// Subscribe subscribes to a valid filter. A nonzero id is used as the subscription identifier.
func (c *Client) Subscribe(s packet.Subscription, id uint32, then func(codes.Code)) {
	p := packet.Subscribe{PacketID: 1, SubscriptionID: id, Filters: []packet.Subscription{s}}
	c.send(func(code codes.Code) {
		if code == codes.Empty {
			c.unsubscribed(s.Filter)
			p.Filters[0].RetainHandling = packet.RetainSendNever // for resubscribing after a new login
			c.subs = append(c.subs, p)
		}
		then(code)
	}, &p)
}

// RemoveStale removes the subscriptions that a resumed session has kept from earlier clients: those with a subscription
// identifier other than id.
func (c *Client) RemoveStale(id uint32) {
	info, ok := c.conn.Info()
	if !ok || !c.resumed {
		return
	}
	for _, s := range c.e.engine.SubscriptionsOf(info.ClientID) {
		if s.ID != 0 && s.ID != id {
			_ = c.e.engine.Unsubscribe(info.ClientID, s.Name()) // it fails only if the session has ended
		}
	}
}

// Unsubscribe ends a subscription.
func (c *Client) Unsubscribe(filter string) {
	c.send(func(codes.Code) { c.unsubscribed(filter) }, &packet.Unsubscribe{PacketID: 1, Filters: []string{filter}})
}

func (c *Client) unsubscribed(filter string) {
	c.subs = slices.DeleteFunc(c.subs, func(p packet.Subscribe) bool { return p.Filters[0].Filter == filter })
}

// May checks the access rules for a topic.
func (c *Client) May(action engine.Action, topic string, then func(codes.Code)) {
	c.add(step{then: then, begin: func() bool {
		info, _ := c.conn.Info()
		c.e.engine.CheckAccess(&info, action, c.e.engine.MountTopic(info.Mountpoint, topic), func(code packet.ReasonCode) {
			c.e.post(func() { c.pump(func() { c.finish(responseCode(code)) }) })
		})
		return true
	}})
}

// Live restarts the keep-alive timer, so that the client ends after period plus grace. Client lists show period as the
// keep-alive. A persistent session lasts at least as long, up to maxSessionExpiry.
func (c *Client) Live(period, grace time.Duration) {
	if c.ended {
		return
	}
	c.keepAlive.Stop()
	c.keepAlive = c.e.After(period+grace, func() {
		if d, ok := c.device.(PersistentDevice); ok {
			d.TimedOut()
		} else {
			c.Expire()
		}
	})
	seconds := (period + time.Second - 1) / time.Second
	if seconds > math.MaxUint16 {
		seconds = 0
	}
	c.add(step{then: func(codes.Code) {}, begin: func() bool {
		if c.conn.SetKeepAlive(uint16(seconds)) != nil || c.conn.ExtendSession(uint32(min(period+grace, maxSessionExpiry)/time.Second)) != nil {
			return false
		}
		c.finish(codes.Empty)
		return true
	}})
}

// Reserve reserves queue space for a message to the device, and reports whether there was room. The space is held until
// Free is called or the client ends.
func (c *Client) Reserve(size int) bool {
	n := int64(size + entryCost)
	if c.ended || c.queued+n > c.e.maxQueued/16 || c.e.queued+n > c.e.maxQueued {
		c.peer.Drop("queue")
		return false
	}
	c.queued, c.e.queued = c.queued+n, c.e.queued+n
	return true
}

// Free releases the space reserved by Reserve.
func (c *Client) Free(size int) {
	if n := int64(size + entryCost); !c.ended {
		c.queued, c.e.queued = c.queued-n, c.e.queued-n
	}
}

// Expire disconnects a client that has timed out, and ends its session.
func (c *Client) Expire() {
	c.endSession(func() {
		c.conn.End(engine.ReasonKeepAlive, "")
		c.end(codes.ServiceUnavailable)
	})
}

// Discard is like Close, and also ends a persistent session.
func (c *Client) Discard() { c.endSession(c.Close) }

// endSession calls disconnect, and then ends the session unless another client has taken it over.
func (c *Client) endSession(disconnect func()) {
	info, connected := c.conn.Info()
	disconnect()
	if _, persistent := c.device.(PersistentDevice); persistent && connected {
		_ = c.e.engine.DropSession(info.ClientID) // it fails only if the session has ended
	}
}

// Close disconnects the client gracefully and immediately.
func (c *Client) Close() {
	if c.conn != nil {
		_ = c.conn.Send(&packet.Disconnect{}) // without a DISCONNECT, the engine would treat the connection as lost
	}
	c.end(codes.ServiceUnavailable)
}

// send queues a step that sends packets and completes with the response to the last one.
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
		c.steps = append(c.steps, s)
		if !c.pumping { // run it later, because the step could end the client while the caller is using it
			c.wake()
		}
	}
}

// finish completes the first step and calls its callback.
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

// wake schedules a call of pump. The engine calls it from any goroutine.
func (c *Client) wake() {
	if !c.woken.Swap(true) {
		c.e.post(func() { c.pump(func() { c.woken.Store(false) }) })
	}
}

// pump calls first, and then processes packets and steps until it would have to wait. After a fixed number it
// reschedules itself, so that other clients are served too.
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

// advance processes one packet or step, and reports whether there was one.
func (c *Client) advance() bool {
	if c.conn != nil && c.handlePacket(c.conn.Next()) {
		return true
	}
	switch {
	case c.next != nil:
		return c.awaitLogin()
	case c.conn != nil && c.conn.Closed():
		c.end(codes.ServiceUnavailable)
	case len(c.steps) > 0 && !c.begun:
		c.begun = true
		if c.steps[0].begin() {
			return true
		}
		c.begun = false
	}
	return false
}

// handlePacket handles a packet from the engine, and reports whether p was not nil.
func (c *Client) handlePacket(p packet.Packet) bool {
	switch p := p.(type) {
	case *packet.Publish:
		c.deliver(p)
	case *packet.Ack:
		if p.Kind == packet.TypePubrel {
			c.sendAck(&packet.Ack{Kind: packet.TypePubcomp, PacketID: p.PacketID})
		} else {
			c.conn.TakeInvalid() // the code has the same information
			c.finish(responseCode(p.Code))
		}
	case *packet.Suback:
		c.finish(responseCode(p.Codes[0]))
	case *packet.Pingresp: // it follows a message with QoS 0
		if c.conn.TakeInvalid() {
			c.finish(codes.BadRequest)
		} else {
			c.finish(codes.Empty)
		}
	case *packet.Unsuback:
		c.finish(codes.Empty)
	case *packet.Disconnect:
		if c.next == nil { // otherwise the new login may have taken the session over
			c.end(max(responseCode(p.Code), codes.BadRequest))
		}
	}
	return p != nil
}

// end releases all of the client's resources. Pending steps fail with code.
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

// responseCode maps an MQTT reason code to a CoAP response code, or to codes.Empty for a success.
func responseCode(code packet.ReasonCode) codes.Code {
	switch code {
	case packet.BadUserNameOrPassword, packet.NotAuthorized, packet.Banned:
		return codes.Forbidden
	case packet.PacketTooLarge:
		return codes.RequestEntityTooLarge
	case packet.ClientIdentifierNotValid, packet.TopicFilterInvalid, packet.TopicNameInvalid,
		packet.WildcardSubsNotSupported, packet.SharedSubsNotSupported, packet.PayloadFormatInvalid:
		return codes.BadRequest
	}
	if code < packet.UnspecifiedError {
		return codes.Empty
	}
	return codes.ServiceUnavailable
}
