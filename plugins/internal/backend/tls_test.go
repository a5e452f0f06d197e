package backend

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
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

func TestAuthenticationPluginChecksTheNameBesideACA(t *testing.T) {
	dir := testkit.Certificates(t) // for 127.0.0.1
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"))
	testkit.Must(t, err)
	server, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}})
	testkit.Must(t, err)
	var serving sync.WaitGroup
	defer serving.Wait()
	defer server.Close()
	serving.Go(func() {
		for c, err := server.Accept(); err == nil; c, err = server.Accept() {
			_ = c.(*tls.Conn).Handshake() // the client reports the result
			c.Close()
		}
	})
	ca := " auth.x.ssl.cacertfile=" + filepath.Join(dir, "ca.pem")
	for settings, advice := range map[string]string{
		ca: "set auth.x.ssl.server_name_indication",
		ca + " auth.x.ssl.server_name_indication=127.0.0.1": "",
		ca + " auth.x.ssl.verify=verify_ca":                 "",
		"auth.x.ssl.verify=verify_ca":                       "set auth.x.ssl.cacertfile",
	} {
		c, err := AuthTLS(loadConfig(t, strings.Fields(settings)...), "auth.x.ssl")
		testkit.Must(t, err)
		c.ServerName = cmp.Or(c.ServerName, "other.example")
		conn, err := tls.Dial("tcp", server.Addr().String(), c)
		if err == nil {
			conn.Close()
		}
		if err = AdviceFor("auth.x.ssl").AddTo(err); (err == nil) != (advice == "") || !strings.Contains(fmt.Sprint(err), advice) {
			t.Errorf("%s: got %v, want %q", settings, err, advice)
		}
	}
}

func TestAcceptCommonName(t *testing.T) {
	ca, otherCA := testkit.SelfSigned(t, testkit.CATemplate("CA")), testkit.SelfSigned(t, testkit.CATemplate("CA"))
	template := testkit.CATemplate("limited CA")
	template.PermittedDNSDomains = []string{"example.com"}
	limitedCA := testkit.SelfSigned(t, template)
	roots := ca.Pool()
	roots.AppendCertsFromPEM(limitedCA.PEM())
	for _, c := range []struct {
		name, host, commonName string
		dnsNames               []string
		issue                  func(testing.TB, x509.Certificate) *testkit.Cert
		want                   bool
	}{
		{"common name", "hub", "HUB", nil, ca.Issue, true},
		{"alternative name", "hub", "other", []string{"hub"}, ca.Issue, true},
		{"another common name", "hub", "other", nil, ca.Issue, false},
		{"common name beside an alternative name", "hub", "hub", []string{"other"}, ca.Issue, false},
		{"IP address", "10.0.0.1", "10.0.0.1", nil, ca.Issue, false},
		{"another CA", "hub", "hub", nil, otherCA.Issue, false},
		{"name outside the CA's limits", "hub", "hub", nil, limitedCA.Issue, false},
	} {
		template := testkit.LeafTemplate(c.commonName)
		template.DNSNames = c.dnsNames
		leaf, err := x509.ParseCertificate(c.issue(t, template).TLS()[0].Certificate[0])
		testkit.Must(t, err)
		options := &tls.Config{RootCAs: roots}
		AcceptCommonName(options, c.host)
		if err := options.VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}}); (err == nil) != c.want {
			t.Errorf("%s: got %v, want success: %t", c.name, err, c.want)
		}
	}
}
