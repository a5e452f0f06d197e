package backend

import (
	"crypto/tls"
	"path/filepath"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestClientCertificateIsSentWithItsIntermediate(t *testing.T) {
	dir, root := t.TempDir(), testkit.NewCA(t)
	intermediate := root.Issue(t, testkit.CATemplate("intermediate"))
	cert, key := intermediate.Issue(t, testkit.LeafTemplate("broker")).Write(t, dir)
	ca := testkit.WriteFile(t, filepath.Join(dir, "ca.pem"), slices.Concat([]byte("\ufeff"), intermediate.PEM(), root.PEM()))
	c, err := TLS(loadConfig(t, "auth.x.ssl.cacertfile="+ca, "auth.x.ssl.certfile="+cert, "auth.x.ssl.keyfile="+key), "auth.x.ssl")
	testkit.Must(t, err)
	sent, err := c.GetClientCertificate(&tls.CertificateRequestInfo{})
	testkit.Must(t, err)
	if len(sent.Certificate) < 2 || !slices.Equal(sent.Certificate[1], intermediate.Raw) {
		t.Errorf("got a chain of %d certificates without the intermediate in second place", len(sent.Certificate))
	}
}
