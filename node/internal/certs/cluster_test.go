package certs

import (
	"crypto/x509"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestClusterCertificateIsVerifiedAsByAPeer(t *testing.T) {
	ca := testkit.NewCA(t)
	table, err := config.NewTable(config.Core())
	testkit.Must(t, err)
	for _, c := range []struct {
		name   string
		issuer *testkit.Cert
		change func(*x509.Certificate)
		want   string // in the error, or "" for none
	}{
		{"renewed", ca, func(*x509.Certificate) {}, ""},
		{"for the discovery name", ca, func(c *x509.Certificate) { c.IPAddresses, c.DNSNames = nil, []string{"nodes.test"} }, ""},
		{"from another CA", testkit.NewCA(t), func(*x509.Certificate) {}, "unknown authority"},
		{"expired", ca, func(c *x509.Certificate) { c.NotBefore, c.NotAfter = time.Unix(1, 0), time.Unix(2, 0) }, "expired"},
		{"for another host", ca, func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.IPv4(127, 0, 0, 2)} }, "subjectAltName"},
		{"for servers only", ca, func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] }, "client authentication"},
		{"for clients only", ca, func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[1:] }, "server authentication"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			cert, key := ca.Issue(t, testkit.LeafTemplate("first")).Write(t, dir)
			cfg, err := config.Load(table, config.LoadOptions{Set: []string{
				"node.name=n1@127.0.0.1", "cluster.discovery=dns", "cluster.dns.name=nodes.test", "cluster.tls.certfile=" + cert, "cluster.tls.keyfile=" + key,
				"cluster.tls.cacertfile=" + testkit.WriteFile(t, filepath.Join(dir, "authority.pem"), ca.PEM()),
			}})
			testkit.Must(t, err)
			running, err := LoadCluster(cfg)
			testkit.Must(t, err)

			template := testkit.LeafTemplate("second")
			c.change(&template)
			c.issuer.Issue(t, template).Write(t, dir)
			started, err := LoadCluster(cfg)
			testkit.Must(t, err)
			for step, err := range map[string]error{"reload": running.Reload(), "check": started.Verify()} {
				if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
					t.Errorf("%s: got %v, want %q", step, err, c.want)
				}
			}
			if inUse := running.Config().Certificates[0].Leaf.Subject.CommonName; (inUse == "second") != (c.want == "") {
				t.Errorf("the %s certificate is in use", inUse)
			}
		})
	}
}
