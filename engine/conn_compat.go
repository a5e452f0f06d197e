package engine

import (
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file has what a connection needs if its client does not speak standard MQTT: first the operations for gateways, whose
// protocols differ, and then the workarounds for devices.

// sessionOwner returns the username that is recorded in the session of an admitted client.
func (c *Conn) sessionOwner() (username string, ok bool) {
	if c.info.CertOwnsSession && c.info.PeerCert != nil && c.username == "" {
		return "identity:" + c.info.PeerCert.CommonName, true
	}
	return c.username, c.hasUsername
}

// continues reports whether c resumes the session of old, which may be nil, even with a clean start; see ConnInfo.Replaces.
func (c *Conn) continues(old *Conn) bool { return c.info.Replaces && old != nil && old.l == c.l }

// skipsWillDelay reports whether the will is due at once, whatever its delay; see ConnInfo.Sleeps.
func (c *Conn) skipsWillDelay(x ending) bool {
	return c.info.Sleeps && (x.reason == ReasonKeepAlive || x.reason == ReasonKicked)
}

// ExtendSession raises the expiry interval of a persistent session to at least seconds, even beyond the zone's maximum.
// It is for a device that has announced how long it will be unreachable. It has the same calling rules as [Conn.Feed],
// and no effect on a session that ends with its connection.
func (c *Conn) ExtendSession(seconds uint32) {
	c.mu.Lock()
	extends := c.ready && c.expiry > 0 && (seconds > c.expiry || isOpenEnded(c.expiry) && seconds > reclaimAfter)
	if extends {
		seconds = firmExpiry(max(seconds, reportedExpiry(c.expiry)))
		c.expiry = seconds
	}
	c.mu.Unlock()
	if !extends {
		return
	}
	c.Do(func(b *Batch) {
		c.session.update(b, func(r recordEdit) {
			if c.session.conn.Load() == c {
				r.setExpiry(seconds)
				r.save()
			}
		})
	})
}

// Decline ends an unacknowledged delivery that the client has not consumed. A message of a shared subscription goes to
// another member of the group. Any other message is dropped and counted. A PUBACK cannot express this, because a message
// that it rejects must not be sent to another member [MQTT-4.8.2-6]. Decline has the same calling rules as [Conn.Feed].
func (c *Conn) Decline(packetID uint16) {
	c.mu.Lock()
	ready := c.ready
	c.mu.Unlock()
	if !ready {
		return
	}
	c.Do(func(b *Batch) {
		b.begin()
		if s := c.session; s.decline(b, c, packetID) {
			s.pump(b, c)
			b.fireHooks()
		}
	})
}

// DoSynchronously is like [Conn.Do], but every message is routed on the caller's goroutine, however many subscribers it has. With Do, a
// broadcast pauses the connection and continues on another goroutine.
func (c *Conn) DoSynchronously(f func(b *Batch)) {
	c.Do(func(b *Batch) {
		b.role = synchronousCaller
		f(b)
	})
}

// The workarounds for nonconforming devices follow. See packet.Connect.Lenient for those that apply to CONNECT.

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
