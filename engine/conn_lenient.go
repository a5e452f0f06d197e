package engine

import "github.com/lacewing-mqtt/lacewing/engine/packet"

// What Zone.Lenient lets devices of 3.x get away with; see packet.Connect.Lenient for what they may send in CONNECT.

// decodeLenient decodes a PUBLISH again that was refused, and takes the packet identifier 0.
func (c *Conn) decodeLenient(p *packet.Publish, flags byte, body []byte) bool {
	if c.version == packet.V5 || !c.zone.load().Lenient {
		return false
	}
	p.AnyID = true
	err := p.Decode(c.version, flags, body)
	p.AnyID = false
	return err == nil
}

// refusedLogin is the reason that a client is told whose login is refused.
func (c *Conn) refusedLogin(code packet.ReasonCode) packet.ReasonCode {
	if as := c.zone.load().RefusedLogin; as != packet.Success && (code == packet.BadUserNameOrPassword || code == packet.NotAuthorized) {
		return as
	}
	return code
}
