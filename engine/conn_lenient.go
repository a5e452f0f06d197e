package engine

import "github.com/lacewing-mqtt/lacewing/engine/packet"

// This file has the workarounds for nonconforming devices. See packet.Connect.Lenient for those that apply to CONNECT.

// decodeLenient retries a PUBLISH that failed to decode, this time allowing packet ID 0. It applies only to MQTT 3.x
// clients in a zone with Zone.Lenient set, and reports whether the packet is now valid.
func (c *Conn) decodeLenient(p *packet.Publish, flags byte, body []byte) bool {
	if c.version == packet.V5 || !c.zone.load().Lenient {
		return false
	}
	p.AnyID = true
	err := p.Decode(c.version, flags, body)
	p.AnyID = false
	return err == nil
}

// refusedLoginCode returns the reason code to send for a failed login, which Zone.RefusedLogin can override.
func (c *Conn) refusedLoginCode(code packet.ReasonCode) packet.ReasonCode {
	if as := c.zone.load().RefusedLogin; as != packet.Success && (code == packet.BadUserNameOrPassword || code == packet.NotAuthorized) {
		return as
	}
	return code
}
