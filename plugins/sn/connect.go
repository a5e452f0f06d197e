package sn

import (
	"cmp"
	"net/netip"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// willExchange is a CONNECT for which the gateway is still requesting the will [6.2]. The engine has not seen it yet.
type willExchange struct {
	hello message
	will  will
	until time.Time
}

func (d willExchange) expired() bool { return !time.Now().Before(d.until) }

// connect handles CONNECT.
func (g *gateway) connect(from netip.AddrPort, m message) {
	m.dup = false
	switch d := g.devices[from]; {
	case m.protocol != v12.protocol || !packet.ValidText(m.data):
		g.refuse(from, notSupported)
	case d != nil && d.state == connecting && d.hello == m:
		g.sock.Drop(dropDuplicate)
	case d != nil && (d.continuesWith(m) && !m.will || d.state == active && d.lastSetup == m):
		d.local = g.arrivedAt
		d.receive(m)
	case m.will:
		next := willExchange{hello: m}
		if open, ok := g.willExchanges.get(from); ok && open.hello == m { // a duplicate CONNECT must not restart the exchange
			next = open
		}
		g.prompt(from, next, willTopicReq)
	default:
		g.open(from, willExchange{hello: m}, m)
	}
}

// prompt requests the will topic or the will message.
func (g *gateway) prompt(to netip.AddrPort, d willExchange, question kind) {
	d.until = time.Now().Add(willStepTimeout)
	g.willExchanges.expire(willExchange.expired)
	g.willExchanges.put(to, d, d.hello.size()+d.will.size())
	g.send(to, message{kind: question})
}

// continueWillExchange handles WILLTOPIC and WILLMSG.
func (g *gateway) continueWillExchange(from netip.AddrPort, m message) {
	g.willExchanges.expire(willExchange.expired)
	open, ok := g.willExchanges.get(from)
	switch d := g.devices[from]; {
	case !ok && d != nil && d.state == active && d.lastSetup == m: // the CONNACK was lost
		d.send(message{kind: connack})
	case !ok || m.kind == willMsg && open.will.topic == "":
		g.sock.Drop(dropUnexpected)
	case m.kind == willMsg:
		open.will.payload = m.data
		g.open(from, open, m)
	case !open.will.setTopic(m):
		g.willExchanges.remove(from)
		g.refuse(from, notSupported)
	case open.will.topic == "":
		g.open(from, open, m)
	default:
		g.prompt(from, open, willMsgReq)
	}
}

func (g *gateway) refuse(to netip.AddrPort, code returnCode) {
	g.sock.Drop(dropRefused)
	g.send(to, message{kind: connack, code: code})
}

// open starts a connection and replaces any existing one from that address. last is the message that the CONNACK will
// answer.
func (g *gateway) open(from netip.AddrPort, pending willExchange, last message) {
	g.willExchanges.remove(from)
	former, here := g.byID[pending.hello.data], g.devices[from]
	switch {
	case here == nil:
	case here.continuesWith(pending.hello):
		here.resumeWithWill(pending, last)
		return
	case here.hello.data == pending.hello.data: // the same device is reconnecting, so its will must not be published
		here.disconnectAfterInbox()
	case here.sleeps():
		here.yieldAddress()
	default:
		here.end()
	}
	d := g.dial(from, pending.hello)
	if d == nil {
		g.send(from, message{kind: connack, code: congestion})
		return
	}
	g.devices[from] = d
	d.will, d.lastSetup, d.previous = pending.will, last, former
	if here != nil { // this CONNECT may be a delayed duplicate, so do not reassign topic IDs that the device still uses
		d.topics.last = here.topics.last
	}
	if former != nil {
		former.suspendWill(+1)
	}
	d.login()
	d.serve()
}

// disconnectAfterInbox frees the address of d, and ends its connection normally once the engine has got its messages.
func (d *device) disconnectAfterInbox() {
	if (d.inbox.empty() && d.sendToEngine(&packet.Disconnect{})) || d.state == connecting {
		d.end()
		return
	}
	delete(d.g.devices, d.addr)
	d.addr = netip.AddrPort{}
	d.inbox.push(message{kind: disconnect})
	d.serve()
}

// dial creates a device and its engine client. It returns nil if the listener rejects the connection.
func (g *gateway) dial(from netip.AddrPort, hello message) *device {
	d := &device{g: g, addr: from, local: g.arrivedAt, hello: hello, clientID: hello.data, topics: topics{settings: g.settings}}
	var err error
	info := engine.ConnInfo{Peer: from, Local: plugins.LocalAddrPort(g.sock, d.local), Sleeps: true}
	if d.client, err = g.sock.Dial(info, d.wake); err != nil {
		g.sock.Drop(dropRefused) // the socket logs the reason
		return nil
	}
	return d
}

func (d *device) login() {
	g := d.g
	d.persistent = !d.hello.clean && d.clientID != "" // a session without a client ID could never be resumed
	p := &packet.Connect{
		ClientID: d.clientID, CleanStart: !d.persistent, KeepAlive: d.keepAlive(), Will: d.will.packet(0),
		Username: g.username, HasUsername: g.username != "", Password: []byte(g.password), HasPassword: g.password != "",
		ReceiveMaximum: 1, MaximumPacketSize: 2 * maxDatagram, // the topic and the payload each travel in their own datagram
	}
	if d.persistent {
		p.SessionExpiry = packet.SessionNeverExpires // the zone's limit applies
	}
	d.sendToEngine(p)
}

// handleConnack handles the engine's CONNACK.
func (d *device) handleConnack(p *packet.Connack) {
	if p.Code.Failed() {
		d.disconnectDevice()
		return
	}
	d.state, d.clientID = active, cmp.Or(p.AssignedClientID, d.clientID)
	d.g.byID[d.clientID] = d
	if p.SessionPresent && !d.hello.will { // [6.3]
		d.will, d.willStale = d.g.wills.get(d.clientID)
	}
	d.saveWill()
	if p.SessionPresent && d.previous != nil {
		d.inherit(d.previous)
	}
	d.releasePrevious()
	d.renewKeepAlive() // overrides the zone's server_keepalive, which MQTT-SN cannot pass to the device
	d.send(message{kind: connack})
}

// releasePrevious restores the will of the previous connection, which continues if this login has failed.
func (d *device) releasePrevious() {
	if d.previous != nil {
		d.previous.suspendWill(-1)
		d.previous = nil
	}
}
