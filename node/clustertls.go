package node

import (
	"crypto/tls"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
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
	files := transport.TLS{CertFile: c.cert, KeyFile: c.key, CAFile: c.ca, RequireCert: true, MinVersion: tls.VersionTLS13}
	cfg, err := files.Renew(c.now.Load())
	if err != nil {
		return &StartError{What: "cluster.tls files cannot be used", Err: err, Code: ExitConfig}
	}
	cfg.RootCAs = cfg.ClientCAs
	c.now.Store(cfg)
	return nil
}
