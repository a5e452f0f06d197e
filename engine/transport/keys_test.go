package transport_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// keys are a CA, a server certificate and a client certificate in files.
type keys struct {
	ca, cert, key string
	client        *tls.Config // trusts the CA, shows no certificate
	withCert      *tls.Config // shows the client certificate too
}

func newKeys(t *testing.T) keys {
	t.Helper()
	dir, ca := t.TempDir(), testkit.NewCA(t)
	k := keys{ca: testkit.WriteFile(t, filepath.Join(dir, "ca.pem"), ca.PEM())}
	k.cert, k.key = ca.Issue(t, testkit.LeafTemplate("server")).Write(t, dir)
	k.client = &tls.Config{RootCAs: ca.Pool(), ServerName: "127.0.0.1"}
	k.withCert = k.client.Clone()
	k.withCert.Certificates = ca.Issue(t, x509.Certificate{
		Subject:     pkix.Name{CommonName: "device-7", Organization: []string{"Plant"}},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}).TLS()
	return k
}
