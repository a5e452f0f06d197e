package node

import (
	"crypto/x509"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
)

// authorities checks what client certificates will be verified against. Without a CA file
// that is the system's CAs, and a system without any would reject every client.
func (n *Node) authorities(key string, t transport.TLS) error {
	if !t.Verify {
		return nil
	}
	system, err := x509.SystemCertPool()
	if t.CAFile != "" {
		if err == nil {
			n.warnPublicCA(key, t.CAFile, system)
		}
		return nil
	}
	if err != nil || system.Equal(x509.NewCertPool()) {
		return &StartError{Code: ExitConfig, What: key + ".verify = verify_peer has nothing to check the certificates of clients by: this system has no authorities; set " +
			key + ".cacertfile to the file with those that sign for your clients"}
	}
	n.logging.always.Warn(key + ".verify = verify_peer without " + key + ".cacertfile takes the certificates of every authority that this system trusts, which sign for anybody")
	return nil
}

// warnPublicCA warns about a CA for client certificates that the system trusts too. The usual
// cause is a cacertfile with the chain of the server's own certificate.
func (n *Node) warnPublicCA(key, file string, system *x509.CertPool) {
	certs, _ := certfile.LoadAuthorities(file) // the listener reports the error
	for _, c := range certs {
		if _, err := c.Verify(x509.VerifyOptions{Roots: system, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}); err == nil {
			n.logging.always.Warn("the CA for client certificates is in the system's trust store: if it is a public CA, anyone can get a certificate that is accepted",
				"key", key+".cacertfile", "ca", c.Subject.String())
			return
		}
	}
}

// warnExpired warns that clients which verify a listener's certificate will not connect. The
// certificates that EMQ ships expired in 2019.
func (n *Node) warnExpired(t transport.TLS) {
	pair, err := certfile.LoadPair(t.CertFile, t.KeyFile, "") // the listener reports the error
	if err == nil && time.Now().After(pair.Leaf.NotAfter) {
		n.logging.always.Warn("the certificate " + t.CertFile + " ended on " + pair.Leaf.NotAfter.Format(time.DateOnly) + ": clients that check it do not connect")
	}
}
