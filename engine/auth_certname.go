package engine

import (
	"cmp"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/certname"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
)

// valid reports whether u is one of the PeerCertUse constants.
func (u PeerCertUse) valid() bool {
	switch u {
	case PeerCertNone, PeerCertCommonName, PeerCertSubject, PeerCertRFC2253, PeerCertWhole:
		return true
	}
	return false
}

// name returns the username that u selects from cert, or "" if there is none. cert may be nil.
func (u PeerCertUse) name(cert *PeerCert) string {
	if cert == nil {
		return ""
	}
	switch u {
	case PeerCertCommonName:
		return cert.CommonName
	case PeerCertSubject:
		return cert.Subject
	case PeerCertRFC2253: // a pre-shared key, and a load balancer that sends only the common name, provide no DER
		return cmp.Or(certname.Parse([]byte(cert.DER)).RFC2253(), cert.Subject)
	case PeerCertWhole:
		return cert.DER
	}
	return ""
}

// namesUnderDN returns the names that a client of a listener with PeerCertRFC2253 would have with PeerCertSubject, and otherwise empty ones.
// Their bans apply too, so that a change from one spelling to the other admits no banned device.
func (c *Conn) namesUnderDN(clientID, username string) (dnClientID, dnUsername string) {
	if username == "" || c.info.PeerCert == nil || c.l.options().PeerCertAsUsername != PeerCertRFC2253 {
		return "", ""
	}
	name := tenantname.Add(c.tenant.nameOrEmpty(), c.info.PeerCert.Subject)
	if clientID == username {
		return name, name
	}
	return "", name
}

// missingNameLog logs the clients of one listener that are refused because neither a certificate nor an authenticator
// verifies their username. It is rate-limited. It logs at error level because the cause is usually the configuration of
// the listener or load balancer, and affects all clients.
type missingNameLog struct{ limiter loglimit.Limiter }

func (n *missingNameLog) log(c *Conn, now int64) {
	suppressed, ok := mayLog(&n.limiter, now)
	if !ok {
		return
	}
	o := c.l.options()
	why := "the client certificate has no " + string(o.PeerCertAsUsername)
	if c.info.PeerCert == nil {
		why = "no verified client certificate in the TLS handshake or the PROXY protocol header"
	}
	c.l.e.log.Error("client refused: peer_cert_as_username is set, but no certificate or password verifies the username",
		"reason", why, "listener", o.Protocol+":"+o.Name, "clientid", c.clientID(), "peer", c.info.Peer,
		loglimit.Key, suppressed)
}

// refuseMissingCertName refuses and logs a client whose username is not verified.
func (c *Conn) refuseMissingCertName(b *Batch) Next {
	c.l.missingName.log(c, b.now)
	return c.refuse(b, packet.NotAuthorized)
}
