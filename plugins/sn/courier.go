package sn

import (
	"net/netip"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

const courierID = "NegQoS-Client"

// courierAddr is the courier's address. Using a sender's address would give that sender's rights to all others.
var courierAddr = netip.AddrPortFrom(netip.IPv4Unspecified(), 0)

// courier is the shared client that publishes the QoS -1 messages of all unconnected devices [7.1].
type courier struct {
	device    *device // nil while it is not connected
	clientID  string
	notBefore time.Time // the earliest time for the next login
	hasWarned bool
}

// publishUnconnected publishes a QoS -1 message from an address that has no connection [6.8].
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

// ended is called when the courier's connection has ended or its login has failed.
func (c *courier) ended(env *plugins.Env, reason packet.ReasonCode) {
	if reason == packet.SessionTakenOver { // by another node's courier; change the ID, or the two would evict each other forever
		c.clientID = courierID + "-" + env.Node
	}
	if c.device.state == connecting {
		c.notBefore = time.Now().Add(loginPause)
		if !c.hasWarned {
			c.hasWarned = true
			env.Logger.Warn("messages with QoS -1 are dropped: their shared client was refused", "clientid", courierID, "err", reason,
				"advice", "give it a login with mqtt.sn.username and mqtt.sn.password, or allow anonymous clients in the gateway's zone")
		}
	}
	c.device = nil
}
