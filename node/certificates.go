package node

import (
	"crypto/tls"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/transport"
)

// certificate is the TLS configuration of a listener for HTTPS or DTLS, replaced as a whole.
type certificate struct {
	files transport.TLS
	now   atomic.Pointer[tls.Config]
}

func loadCertificate(files transport.TLS) (*certificate, error) {
	c := &certificate{files: files}
	return c, c.reload()
}

func (c *certificate) config() *tls.Config {
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return c.now.Load(), nil }}
}

// reload reads the files again; after an error the old ones stay.
func (c *certificate) reload() error {
	cfg, err := c.files.Renew(c.now.Load())
	if err != nil {
		return &StartError{What: "TLS files cannot be used", Err: err, Code: ExitConfig}
	}
	cfg.NextProtos = []string{"http/1.1"}
	c.now.Store(cfg)
	return nil
}

// ReloadCertificates reads the certificates of all TLS listeners and of the cluster port again. New
// handshakes use them; a listener whose files are not good keeps the old ones.
func (n *Node) ReloadCertificates() error {
	var errs []error
	for _, l := range n.clientListeners() {
		errs = append(errs, l.reload())
	}
	for _, l := range n.web.listeners("") {
		if l.cert != nil {
			if err := l.cert.reload(); err != nil {
				errs = append(errs, fmt.Errorf("listener %s: %w", l.name, err))
			}
		}
	}
	if n.clusterTLS != nil {
		if err := n.clusterTLS.reload(); err != nil {
			errs = append(errs, fmt.Errorf("cluster port: %w", err))
		}
	}
	return errors.Join(errs...)
}
