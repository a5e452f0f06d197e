package engine

import "github.com/lacewing-mqtt/lacewing/engine/packet"

// applyZones gives an authenticated client its tenant and its login, and applies the rules for connecting of both the listener's zone
// and the tenant's zone. Where they differ, the stricter rule therefore applies.
func (c *Conn) applyZones(hs *handshake, d *Decision) packet.ReasonCode {
	r, ofListener := &hs.req, c.zone.load()
	if !c.ofClient() {
		c.setLogin(c.newLogin(hs, d, ofListener, false))
		return packet.Success
	}
	if code := c.joinTenant(hs, d); code != packet.Success {
		return code
	}
	ofTenant := c.zone.load()
	isBound := d.ClientID == "" && (hs.isBoundBy(ofListener) || hs.isBoundBy(ofTenant))
	if isBound {
		if d.IDOnly && d.Username == "" && !hs.certName && r.ClientID != r.Username {
			hs.why = "the tenant's zone uses the username as the client ID, but the login has verified another client ID"
			return packet.NotAuthorized
		}
		r.ClientID = r.Username
		if !packet.ValidString([]byte(r.ClientID)) {
			return packet.ClientIdentifierNotValid
		}
	}
	c.setLogin(c.newLogin(hs, d, ofListener, isBound))
	for _, z := range [...]*Zone{ofListener, ofTenant} {
		if code := c.checkAnonymous(hs, z); code != packet.Success {
			return code
		}
		if code := z.checkConnectLimits(hs, c.tenant.own(r.ClientID)); code != packet.Success {
			return code
		}
	}
	if w := hs.connect.Will; w != nil && !isPortable(w.Topic) {
		c.reportUnportable(r.ClientID, w.Topic)
	}
	return packet.Success
}

// isBoundBy reports whether z makes the client's username its client ID.
func (hs *handshake) isBoundBy(z *Zone) bool {
	return z.UseUsernameAsID && hs.req.Username != "" && !hs.sharedLogin
}

// checkConnectLimits checks a client's CONNECT, and its ID without a tenant's prefix.
func (z *Zone) checkConnectLimits(hs *handshake, clientID string) packet.ReasonCode {
	switch p := &hs.connect; {
	case !z.clientIDFits(clientID), z.StrictMode && p.Version == packet.V31 && len(clientID) > 23:
		return packet.ClientIdentifierNotValid
	case z.StrictTopics && !isPortable(p.ClientID):
		hs.why = "the client ID has a control character or a noncharacter, and the zone has strict_topics"
		return packet.ClientIdentifierNotValid
	case z.StrictTopics && !isPortable(p.Username):
		hs.why = "the username has a control character or a noncharacter, and the zone has strict_topics"
		return packet.BadUserNameOrPassword
	case p.Version != packet.V5 && !z.keepAliveFits(p.KeepAlive):
		hs.why = "the client has no keep-alive, or a longer one than the zone's max_keepalive"
		return packet.ClientIdentifierNotValid // MQTT 3.x has no better code
	}
	return z.checkWill(hs.connect.Will)
}

// bothZones returns the listener's zone and the connection's own, which differ if the client's tenant has a zone.
func (c *Conn) bothZones() (ofListener, own *Zone) {
	own = c.zone.load()
	if c.tenant == nil {
		return own, own
	}
	return c.l.opts.Load().zone.load(), own
}

func (c *Conn) isSubjectToBans() bool {
	ofListener, own := c.bothZones()
	return ofListener.EnableBan || own.EnableBan
}
