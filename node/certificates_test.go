package node

import "github.com/lacewing-mqtt/lacewing/node/internal/certs"

// RenewCertificates does what two rounds of followCertificates do, and returns the listeners that then serve the certificate "renewed".
func (n *Node) RenewCertificates() (listeners []string) {
	w := certs.Watcher{Renewed: func(certs.InUse) {}, Report: func(string, error) {}}
	w.Check(n.certificates())
	w.Check(n.certificates())
	for _, c := range n.certificates() {
		if c.FirstToExpire().Subject.CommonName == "renewed" {
			listeners = append(listeners, c.Listener)
		}
	}
	return listeners
}
