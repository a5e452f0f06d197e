package engine

import (
	"fmt"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// known reports whether u is one of the uses of a certificate.
func (u PeerCertUse) known() bool {
	switch u {
	case PeerCertNone, PeerCertCommonName, PeerCertSubject, PeerCertWhole:
		return true
	}
	return false
}

// name is the user name that a certificate gives; "" if it gives none. cert may be nil.
func (u PeerCertUse) name(cert *PeerCert) string {
	if cert == nil {
		return ""
	}
	switch u {
	case PeerCertCommonName:
		return cert.CommonName
	case PeerCertSubject:
		return cert.Subject
	case PeerCertWhole:
		return cert.DER
	}
	return ""
}

// missingNameLog tells the operator of clients that were refused because nothing proves their user name: one line in a while
// for each listener. It is an error, for mostly all clients of the listener are refused, and the reason lies in its
// configuration or that of the balancer.
type missingNameLog struct{ lines loglimit.Limiter }

func (n *missingNameLog) log(c *Conn, now int64) {
	suppressed, ok := mayLog(&n.lines, now)
	if !ok {
		return
	}
	o := c.l.options()
	why := fmt.Sprintf("its certificate has no %s", o.PeerCertAsUsername)
	if c.info.PeerCert == nil {
		why = "there is no verified certificate, neither of the connection nor in a PROXY protocol header"
	}
	c.l.e.log.Error("client refused: peer_cert_as_username is set, and nothing proves its user name: "+
		"no authentication has accepted a password, and "+why,
		"listener", o.Protocol+":"+o.Name, "clientid", c.clientID(), "peer", c.info.Peer, loglimit.Key, suppressed)
}

// refuseMissingCertName refuses a client whose user name nothing proves, and tells the operator.
func (c *Conn) refuseMissingCertName(b *Batch) Next {
	c.l.missingName.log(c, b.now)
	return c.refuse(b, packet.NotAuthorized)
}
