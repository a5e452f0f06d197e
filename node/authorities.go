package node

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/transport"
)

// authorities looks whether there is anything to check the certificates of clients by.
// Without a file those of the system count; an image of nothing but the binary has none,
// and would refuse every client.
func (n *Node) authorities(key string, t transport.TLS) error {
	if !t.Verify || t.CAFile != "" {
		return nil
	}
	system, err := x509.SystemCertPool()
	if err != nil || system.Equal(x509.NewCertPool()) {
		return &StartError{Code: ExitConfig, What: key + ".verify = verify_peer has nothing to check the certificates of clients by: this system has no authorities; set " +
			key + ".cacertfile to the file with those that sign for your clients"}
	}
	n.logging.say.Warn(key + ".verify = verify_peer without " + key + ".cacertfile takes the certificates of every authority that this system trusts, which sign for anybody")
	return nil
}

// warnExpired says that clients which check the certificate of a listener will not
// connect. Those that EMQ ships ended in 2019.
func (n *Node) warnExpired(file string) {
	text, err := os.ReadFile(file)
	if err != nil {
		return // said where it is loaded
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return
	}
	if cert, err := x509.ParseCertificate(block.Bytes); err == nil && time.Now().After(cert.NotAfter) {
		n.logging.say.Warn("the certificate " + file + " ended on " + cert.NotAfter.Format(time.DateOnly) + ": clients that check it do not connect")
	}
}
