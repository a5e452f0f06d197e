package node_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/asn1"
	"math/big"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pion/dtls/v3"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

func TestEveryListenerServesAndKeepsTheWholeChain(t *testing.T) {
	t.Parallel()
	root := testkit.NewCA(t)
	issuer := root.Issue(t, testkit.CATemplate("issuer"))
	leaf := issuer.Issue(t, testkit.LeafTemplate("server"))
	dir := t.TempDir()
	certFile, keyFile := leaf.Write(t, dir)
	caFile := testkit.WriteFile(t, filepath.Join(dir, "chain.pem"), append([]byte("\ufeff"), issuer.PEM()...))
	settings := map[string]string{
		"plugins.loaded": "stomp,coap,dashboard", "stomp.listener.ssl": "on",
	}
	for _, key := range []string{"listener.ssl.external", "listener.wss.external", "management.listener.https", "dashboard.listener.https", "stomp.listener", "coap.port", "coap.dtls.port", "cluster.listen"} {
		settings[key] = "127.0.0.1:0"
	}
	for _, key := range []string{"listener.ssl.external", "listener.wss.external", "management.listener.https", "dashboard.listener.https", "stomp.listener", "coap.dtls", "cluster.tls"} {
		settings[key+".certfile"], settings[key+".keyfile"], settings[key+".cacertfile"] = certFile, keyFile, caFile
	}
	n, _ := startLogged(t, settings)
	verify := func(when string) {
		t.Helper()
		for _, name := range []string{"mqtt:ssl external", "mqtt:wss external", "https management", "https dashboard", "stomp"} {
			c, err := tls.Dial("tcp", n.Addr(name), &tls.Config{RootCAs: root.Pool()})
			if err != nil {
				t.Fatalf("%s, %s: %v", when, name, err)
			}
			c.Close()
		}
		address, err := net.ResolveUDPAddr("udp", n.Addr("coap:dtls"))
		testkit.Must(t, err)
		c, err := dtls.DialWithOptions("udp", address, dtls.WithRootCAs(root.Pool()))
		testkit.Must(t, err)
		defer c.Close()
		if err := c.HandshakeContext(t.Context()); err != nil {
			t.Fatalf("%s, DTLS: %v", when, err)
		}
	}
	verify("with the issuer in cacertfile")

	testkit.WriteFile(t, caFile, root.PEM())
	for want, text := range map[string][]byte{
		"the file is truncated":              append(leaf.PEM(), issuer.PEM()[:200]...),
		"lacks the intermediate certificate": leaf.PEM(),
	} {
		testkit.WriteFile(t, certFile, text)
		if err := n.ReloadCertificates(); err == nil || strings.Count(err.Error(), want) != 7 {
			t.Errorf("got %v, want %q for each of 7 listeners", err, want)
		}
	}
	verify("after rejected reloads")

	testkit.WriteFile(t, certFile, append(issuer.PEM(), leaf.PEM()...))
	testkit.Must(t, n.ReloadCertificates())
	verify("with the chain before the leaf")

	renewed := issuer.Issue(t, testkit.LeafTemplate("renewed"))
	testkit.WriteFile(t, certFile, append(renewed.PEM(), issuer.PEM()...))
	testkit.WriteFile(t, keyFile, renewed.KeyPEM())
	if got := n.RenewCertificates(); len(got) != 7 {
		t.Errorf("got a renewal on %q, want 7 listeners", got)
	}
	verify("after a renewal")
}

// withNegativeSerial signs a certificate again with the serial number -1, which crypto/x509 refuses to issue.
func withNegativeSerial(t *testing.T, ca *testkit.Cert) tls.Certificate {
	template := testkit.LeafTemplate("device")
	template.SerialNumber = big.NewInt(0x7f)
	leaf := ca.Issue(t, template)
	var parts struct {
		Signed, Algorithm asn1.RawValue
		Signature         asn1.BitString
	}
	_, err := asn1.Unmarshal(bytes.Replace(leaf.Raw, []byte{2, 1, 0x7f}, []byte{2, 1, 0xff}, 1), &parts)
	testkit.Must(t, err)
	digest := sha256.Sum256(parts.Signed.FullBytes)
	signature, err := ecdsa.SignASN1(rand.Reader, ca.Key, digest[:])
	testkit.Must(t, err)
	parts.Signature = asn1.BitString{Bytes: signature, BitLength: 8 * len(signature)}
	der, err := asn1.Marshal(parts)
	testkit.Must(t, err)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: leaf.Key}
}

func TestClientCertificateWithNegativeSerialIsAccepted(t *testing.T) {
	t.Parallel()
	ca := testkit.NewCA(t)
	certFile, keyFile := ca.Issue(t, testkit.LeafTemplate("server")).Write(t, t.TempDir())
	const key = "listener.ssl.external"
	n, log := startLogged(t, map[string]string{
		key: "127.0.0.1:0", key + ".certfile": certFile, key + ".keyfile": keyFile, key + ".verify": "verify_peer", key + ".fail_if_no_peer_cert": "on",
		key + ".cacertfile": testkit.WriteFile(t, filepath.Join(t.TempDir(), "ca.pem"), ca.PEM()),
	})
	login := func(cert tls.Certificate) error {
		c, err := tls.Dial("tcp", n.Addr("mqtt:ssl external"), &tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{cert}})
		if err != nil {
			return err
		}
		defer c.Close()
		_, err = testclient.Over(c, packet.Connect{ClientID: "device", CleanStart: true})
		return err
	}
	testkit.Must(t, login(withNegativeSerial(t, ca)))
	if login(withNegativeSerial(t, testkit.NewCA(t))) == nil {
		t.Error("a certificate of another CA is accepted")
	}
	testkit.Eventually(t, "the log names the cause", func() bool { return strings.Contains(log.String(), "unknown authority") })
}

func TestCertificateLoginWithoutVerificationPreventsTheStart(t *testing.T) {
	t.Parallel()
	_, err := tryStart(t, map[string]string{"listener.ssl.external": "127.0.0.1:0", "listener.ssl.external.peer_cert_login": "on"})
	if node.ExitCode(err) != node.ExitConfig || !strings.Contains(err.Error(), "verify_peer") {
		t.Errorf("got %v, want a configuration error that names verify_peer", err)
	}
}

func TestOfferedCipherSuitesAreLoggedByName(t *testing.T) {
	t.Parallel()
	n, log := startLogged(t, map[string]string{"listener.ssl.external": "127.0.0.1:0", "management.listener.https": "127.0.0.1:0"})
	for listener, suite := range map[string]uint16{"mqtt:ssl external": tls.TLS_RSA_WITH_RC4_128_SHA, "https management": tls.TLS_ECDHE_ECDSA_WITH_RC4_128_SHA} {
		if c, err := tls.Dial("tcp", n.Addr(listener), &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{suite}}); err == nil {
			c.Close()
			t.Fatalf("%s accepts RC4", listener)
		}
		wantLines(t, log, "client offered: "+tls.CipherSuiteName(suite))
	}
}
