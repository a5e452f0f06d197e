package node

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"time"
)

// certificateEnds says when the certificates of the listeners end. What cannot be read is left out: it was said where it is loaded.
func (n *Node) certificateEnds() map[string]time.Time {
	ends := map[string]time.Time{}
	add := func(listener, file string) {
		text, err := os.ReadFile(file)
		if err != nil {
			return
		}
		block, _ := pem.Decode(text)
		if block == nil {
			return
		}
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			ends[listener] = cert.NotAfter
		}
	}
	for _, l := range n.clientListeners() {
		if l.socket == nil {
			continue
		}
		if t := l.socket.Options().TLS; t != nil {
			add(l.name, t.CertFile)
		}
	}
	for _, l := range n.web.listeners("") {
		if l.cert != nil {
			add(l.name, l.cert.files.CertFile)
		}
	}
	if t := n.clusterTLS; t != nil {
		add("cluster port", t.cert)
	}
	return ends
}
