package simulation

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
)

const (
	keepAlive    = 10 * time.Second
	readTimeout  = 2 * keepAlive
	maxExchanges = 100 // the broker's Receive Maximum
	longExpiry   = 3600
	password     = "secret"
	contentType  = "\x03\x00\x04text" // an encoded property of each PUBLISH
)

// A device is an MQTT client that records all that it does and sees. Its methods need history.mu and do not block, unless they say so.
type device struct {
	w       *world
	random  *rand.Rand
	hello   packet.Connect // of the next connection; SessionExpiry is also set for MQTT 3
	will    *message       // the pattern of its wills, or nil
	noLocal bool
	forgets bool // it gives up its persistent session now and then
	actions []action
	orders  chan action   // what it is to do at once
	absence time.Duration // before the next connection

	mailbox   string        // in the crowd, the prefix that it always subscribes to
	pinnedTo  *machine      // of a witness
	nextNode  *machine      // if set, the next connection bypasses the load balancer
	wake      chan struct{} // ends an absence
	sanction  chan struct{} // wakes its administrator
	muteLinks int           // how many of the next connections lose all output after the CONNECT

	link       *link // the latest
	session    *session
	exchanges  []*exchange // unfinished, in the order of their start
	lastMail   *message    // see sendMail
	cancelable string      // see cancelReplies
}

// A link is the socket of a connection.
type link struct {
	*connection
	output    chan packet.Packet // nil closes the socket
	answered  chan struct{}      // closed when the connection is accepted
	over      chan struct{}      // closed when the device stops using the connection
	credit    int                // how many more packets reach the node
	dropAfter int                // if positive, the number of the incoming packet before which the connection breaks
}

// An exchange is a request with its packet identifier.
type exchange struct {
	*request
	id      uint16
	packet  packet.Packet
	message *message // of a PUBLISH
	succeed func()
}

func (d *device) isConnected() bool {
	return d.link != nil && d.link.session != nil && d.link.ending == ""
}

// connect makes one attempt to connect, and waits for its result. It locks the history.
func (d *device) connect(m *machine) {
	socket, err := d.w.dial(m.Address(mqttPort))
	if err != nil {
		return
	}
	var l *link
	d.w.history.update(func() { l = d.open(m) })
	conn := testclient.New(socket, l.Version)
	d.w.background.Go(func() { d.write(l, conn) })
	d.w.background.Go(func() { d.read(l, conn) })
	var timeout <-chan time.Time
	if m.frozen.Load() {
		timeout = time.After(connectTimeout)
	}
	select {
	case <-timeout:
		d.w.history.update(func() { l.end(dropped) })
	case <-l.answered:
	case <-l.over:
	}
}

// open records a connection, and queues its CONNECT.
func (d *device) open(m *machine) *link {
	h := d.w.history
	if d.session != nil && d.link.session == nil {
		// If the session had ended, the failed attempt may have begun another, and Session Present would not tell them apart.
		j := model{history: h, timeline: newTimeline(h)}
		d.hello.CleanStart = d.hello.CleanStart || j.mayHaveEnded(d.session.connections[len(d.session.connections)-1], now())
	}
	k := &connection{Connect: d.hello, index: len(h.connections[d.hello.ClientID]), node: m.String(), opened: begin(), left: never, closed: never}
	if k.CleanStart && k.Version != packet.V5 {
		k.SessionExpiry = 0
	}
	if d.will != nil {
		k.will = h.addMessage(k, *d.will)
		k.Will = &packet.Will{Topic: k.will.topic, Payload: k.will.payload(), QoS: k.will.qos, Retain: k.will.retain, Delay: k.will.delay}
		k.Will.Properties = packet.Properties(contentType)
	}
	h.connections[k.ClientID] = append(h.connections[k.ClientID], k)
	d.link = &link{connection: k, credit: math.MaxInt, output: make(chan packet.Packet, 10*maxExchanges), answered: make(chan struct{}), over: make(chan struct{})}
	d.send(&k.Connect)
	return d.link
}

func (d *device) send(p packet.Packet) {
	if l := d.link; l.credit > 0 {
		l.credit--
		l.output <- p
	}
}

// write sends the output and the pings of l until it is closed. It locks the history.
func (d *device) write(l *link, conn *testclient.Conn) {
	defer conn.Close()
	pings := time.NewTicker(keepAlive * 3 / 4)
	defer pings.Stop()
	for {
		select {
		case p := <-l.output:
			if p == nil {
				return
			}
			_ = conn.Send(p) // read notices a broken connection
		case <-pings.C:
			d.w.history.update(func() {
				if l.session != nil && l.ending != silenced {
					l.output <- &packet.Pingreq{}
				}
			})
		}
	}
}

// read handles the input of l until it is closed. It locks the history.
func (d *device) read(l *link, conn *testclient.Conn) {
	defer conn.Close()
	for {
		p, err := conn.Next(readTimeout)
		if err != nil {
			d.w.history.update(func() { l.end(lost) })
			return
		}
		d.w.history.update(func() {
			l.dropAfter--
			if l.dropAfter == 0 {
				l.end(dropped)
			}
			if l.ending == "" {
				d.handle(p)
			}
		})
	}
}

// end stops the use of a connection. It also closes one that was left open.
func (l *link) end(how ending) {
	if l.credit == 0 && how != lost {
		how = dropped
	}
	if l.ending == "" {
		l.ending, l.left = how, now()
		close(l.over)
	}
	if how == disconnected {
		l.output <- &packet.Disconnect{}
	}
	if how != abandoned && how != silenced && l.closed == never {
		l.closed = now()
		l.output <- nil
	}
}

func (d *device) handle(p packet.Packet) {
	switch p := p.(type) {
	case *packet.Connack:
		d.handleConnack(p)
	case *packet.Disconnect:
		d.link.code = p.Code
		d.link.end(lost)
	case *packet.Publish:
		d.handlePublish(p)
	case *packet.Suback:
		d.finish(p.PacketID, p.Codes[0])
	case *packet.Unsuback:
		d.finish(p.PacketID, append(p.Codes, packet.Success)[0]) // MQTT 3 has no code
	case *packet.Ack:
		d.handleAck(p)
	}
}

func (d *device) handleConnack(p *packet.Connack) {
	l := d.link
	if p.Code != packet.Success {
		l.code = p.Code
		l.end(lost)
		return
	}
	unfinished := d.exchanges
	isUnexpected := p.SessionPresent && d.session != nil && d.session.connections[0].isClean()
	if !p.SessionPresent || d.session == nil {
		d.session, unfinished = &session{client: l.ClientID, unreleased: map[uint16]*delivery{}}, nil
		d.w.history.sessions = append(d.w.history.sessions, d.session)
	}
	l.opened.to, l.present, l.session = now(), p.SessionPresent, d.session
	d.session.connections = append(d.session.connections, l.connection)
	d.hello.CleanStart, d.exchanges = d.hello.SessionExpiry == 0, nil
	if isUnexpected { // [MQTT-3.2.2-4]
		d.hello.CleanStart = true
		l.end(dropped)
		return
	}
	if d.muteLinks > 0 && d.w.devices.active.Err() == nil {
		d.muteLinks--
		d.muteAfter(0)
	}
	for _, x := range unfinished {
		switch p := x.packet.(type) {
		case *packet.Publish:
			again := *p
			again.Dup, x.message.resent, x.packet = true, true, &again
			d.start(x.topic, x)
		case *packet.Ack:
			d.start(x.topic, x)
		}
	}
	close(l.answered)
}

func (d *device) handlePublish(p *packet.Publish) {
	switch p.QoS {
	case 1:
		d.send(&packet.Ack{Kind: packet.TypePuback, PacketID: p.PacketID})
	case 2:
		d.send(&packet.Ack{Kind: packet.TypePubrec, PacketID: p.PacketID})
	}
	if len(p.Payload) == 0 {
		return
	}
	m := d.w.history.findMessage(string(p.Topic), p.Payload)
	hasProperties := m != nil && m.conn.Version == packet.V5 && d.hello.Version == packet.V5
	if m == nil || (hasProperties && !bytes.Contains(p.Properties, []byte(contentType))) {
		d.w.t.Errorf("%s got %.40q with the properties %q on %s, which nobody has published", d.hello.ClientID, p.Payload, p.Properties, p.Topic)
		return
	}
	if known := d.session.unreleased[p.PacketID]; known != nil && p.QoS == 2 {
		if known.message == m {
			return
		}
		d.session.displaced = append(d.session.displaced, known)
	}
	p.Topic, p.Payload = nil, nil
	got := &delivery{*p, m, d.link.connection, now()}
	d.session.deliveries = append(d.session.deliveries, got)
	if p.QoS == 2 {
		d.session.unreleased[p.PacketID] = got
	}
}

func (d *device) handleAck(p *packet.Ack) {
	switch p.Kind {
	case packet.TypePubrel:
		delete(d.session.unreleased, p.PacketID)
		d.send(&packet.Ack{Kind: packet.TypePubcomp, PacketID: p.PacketID})
	case packet.TypePubcomp: // a repeated PUBREL finds no identifier
		d.finish(p.PacketID, packet.Success)
	default:
		d.finish(p.PacketID, p.Code)
		if p.Kind == packet.TypePubrec && p.Code < packet.UnspecifiedError {
			d.start("", &exchange{id: p.PacketID, packet: &packet.Ack{Kind: packet.TypePubrel, PacketID: p.PacketID}, succeed: func() {}})
		}
	}
}

func (d *device) findExchange(id uint16) int {
	return slices.IndexFunc(d.exchanges, func(x *exchange) bool { return x.id == id })
}

// freeID returns the lowest free packet identifier, so a broker that remembers one for too long loses a message.
func (d *device) freeID() uint16 {
	id := uint16(1)
	for d.findExchange(id) >= 0 {
		id++
	}
	return id
}

func (d *device) start(topic string, x *exchange) {
	x.request = &request{span: begin(), kind: x.packet.Type(), topic: topic, conn: d.link.connection}
	d.w.history.requests = append(d.w.history.requests, x.request)
	d.exchanges = append(d.exchanges, x)
	d.link.unanswered++
	d.send(x.packet)
}

func (d *device) finish(id uint16, code packet.ReasonCode) {
	i := d.findExchange(id)
	if i < 0 {
		d.w.t.Errorf("%s got an answer for the unused identifier %d at %s", d.hello.ClientID, id, formatMoment(now()))
		return
	}
	x := d.exchanges[i]
	d.exchanges = slices.Delete(d.exchanges, i, i+1)
	x.conn.unanswered--
	x.to, x.code = now(), code
	if code < packet.UnspecifiedError {
		x.succeed()
	}
}

// publish sends a message, unless too many are unacknowledged.
func (d *device) publish(pattern message) {
	if len(d.exchanges) >= maxExchanges || !d.isConnected() {
		return
	}
	if d.hello.Version != packet.V5 {
		pattern.expiry = 0
	}
	m := d.w.history.addMessage(d.link.connection, pattern)
	p := &packet.Publish{Topic: []byte(m.topic), Payload: m.payload(), QoS: m.qos, Retain: m.retain, HasExpiry: m.expiry > 0, Expiry: m.expiry}
	p.Properties = packet.Properties(contentType)
	if m.delay > 0 {
		p.Topic = fmt.Appendf(nil, "$delayed/%d/%s", m.delay, m.topic)
	}
	if m.qos == 0 {
		d.send(p)
		return
	}
	p.PacketID = d.freeID()
	d.start(m.topic, &exchange{id: p.PacketID, packet: p, message: m, succeed: func() { m.sent.to = now() }})
}

// subscribe subscribes to the topics that have a prefix. kind precedes the filter. then, if not nil, is called at the SUBACK.
func (d *device) subscribe(kind, prefix string, qos packet.QoS, then func(*subscription)) {
	x := &subscription{prefix: prefix, conn: d.link.connection, made: begin(), removed: notYet}
	x.Subscription = packet.Subscription{Filter: kind + below(prefix, "#"), QoS: qos, NoLocal: d.noLocal}
	if d.hello.Version == packet.V5 {
		x.id = uint32(len(prefix))
		x.RetainAsPublished = prefix == d.mailbox
		if strings.HasSuffix(prefix, liveOnly) {
			x.RetainHandling = 2
		}
	}
	confirmRemoval := d.beginRemoval(func(o *subscription) bool { return o.prefix == prefix && o.QoS != qos })
	d.session.subscriptions = append(d.session.subscriptions, x)
	p := &packet.Subscribe{PacketID: d.freeID(), SubscriptionID: x.id, Filters: []packet.Subscription{x.Subscription}}
	d.start(prefix, &exchange{id: p.PacketID, packet: p, succeed: func() {
		x.made.to = now()
		confirmRemoval()
		if then != nil {
			then(x)
		}
	}})
}

func (d *device) unsubscribe(prefix string, then func()) {
	p := &packet.Unsubscribe{PacketID: d.freeID(), Filters: []string{below(prefix, "#")}}
	confirm := d.beginRemoval(func(x *subscription) bool { return x.prefix == prefix })
	d.start(prefix, &exchange{id: p.PacketID, packet: p, succeed: func() {
		confirm()
		then()
	}})
}

// beginRemoval records that some of the subscriptions may end from now on.
func (d *device) beginRemoval(selects func(*subscription) bool) (confirm func()) {
	var selected []*subscription
	for _, x := range d.session.subscriptions {
		if selects(x) {
			x.removed.from = min(x.removed.from, now())
			selected = append(selected, x)
		}
	}
	return func() {
		for _, x := range selected {
			x.removed.to = min(x.removed.to, now())
		}
	}
}
