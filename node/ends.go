package node

import (
	"crypto/tls"
	"time"
)

// certificateEnds says when the certificates of the listeners expire. It looks at those in use,
// because the file of a renewal that was rejected or never reloaded would hide the expiry.
func (n *Node) certificateEnds() map[string]time.Time {
	ends := map[string]time.Time{}
	add := func(listener string, cfg *tls.Config) {
		switch {
		case cfg == nil:
		case len(cfg.Certificates) > 0:
			ends[listener] = cfg.Certificates[0].Leaf.NotAfter
		default:
			if first, err := cfg.GetCertificate(&tls.ClientHelloInfo{}); err == nil {
				ends[listener] = first.Leaf.NotAfter
			}
		}
	}
	for _, l := range n.clientListeners() {
		if l.dtls != nil {
			add(l.name, l.dtls.now.Load())
		} else if l.socket != nil {
			add(l.name, l.socket.TLSConfig())
		}
	}
	for _, l := range n.web.listeners("") {
		if l.cert != nil {
			add(l.name, l.cert.now.Load())
		}
	}
	if t := n.clusterTLS; t != nil {
		add("cluster port", t.now.Load())
	}
	return ends
}
