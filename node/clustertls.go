package node

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/config"
)

// clusterCertificate is the TLS of the cluster port, for both directions, replaced as a whole. Connections that there are go on with the old one.
type clusterCertificate struct {
	key, cert, ca string
	now           atomic.Pointer[tls.Config]
}

// loadClusterCertificate gives nil when the nodes speak without TLS.
func loadClusterCertificate(cfg *config.Config) (*clusterCertificate, error) {
	c := &clusterCertificate{key: cfg.Path("cluster.tls.keyfile"), cert: cfg.Path("cluster.tls.certfile"), ca: cfg.Path("cluster.tls.cacertfile")}
	switch {
	case c.key == "" && c.cert == "" && c.ca == "":
		return nil, nil
	case c.key == "" || c.cert == "" || c.ca == "":
		return nil, &StartError{What: "cluster.tls needs keyfile, certfile and cacertfile, all three", Code: ExitConfig}
	}
	return c, c.reload()
}

// config is what the cluster port asks for each connection; nil for none.
func (c *clusterCertificate) config() func() *tls.Config {
	if c == nil {
		return nil
	}
	return c.now.Load
}

// reload reads the files again; after an error the old ones stay.
func (c *clusterCertificate) reload() error {
	pair, err := tls.LoadX509KeyPair(c.cert, c.key)
	if err != nil {
		return &StartError{What: "TLS certificate " + c.cert + " with key " + c.key + " cannot be used", Err: reason(err), Code: ExitConfig}
	}
	text, err := os.ReadFile(c.ca)
	if err != nil {
		return &StartError{What: "TLS CA file " + c.ca + " cannot be read", Err: reason(err), Code: ExitConfig}
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return &StartError{What: "TLS CA file " + c.ca + " holds no certificate", Code: ExitConfig}
	}
	c.now.Store(&tls.Config{
		Certificates: []tls.Certificate{pair}, RootCAs: pool, ClientCAs: pool,
		ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS13,
	})
	return nil
}
