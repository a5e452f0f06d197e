package sn

import (
	"net/netip"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

const courierID = "NegQoS-Client"

// courierAddr is the address of the courier. That of one sender would lend its rights to all.
var courierAddr = netip.AddrPortFrom(netip.IPv4Unspecified(), 0)

// courier is the one client that publishes for all who send QoS -1 without a connection [7.1].
type courier struct {
	device    *device // nil while it is not connected
	clientID  string
	notBefore time.Time // of the next login
}

// publishUnconnected publishes a message of QoS -1 from an unknown address [6.8].
func (g *gateway) publishUnconnected(from netip.AddrPort, m message) {
	c := &g.courier
	if g.env.Engine.Banned(courierID, g.username, from.Addr()) || time.Now().Before(c.notBefore) {
		g.sock.Drop(dropRefused)
		return
	}
	if c.device == nil {
		if c.device = g.dial(courierAddr, message{clean: true, data: c.clientID}); c.device == nil {
			return
		}
		c.device.login()
	}
	c.device.receive(m)
}

// ended notes that the courier has lost its connection, or got none.
func (c *courier) ended(node string, reason packet.ReasonCode) {
	if reason == packet.SessionTakenOver { // by that of another node: they would take turns for ever
		c.clientID = courierID + "-" + node
	}
	if c.device.state == connecting {
		c.notBefore = time.Now().Add(loginPause)
	}
	c.device = nil
}
