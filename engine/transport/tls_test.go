package transport_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// recordMeter is a connection that notes the size of the largest TLS record that it has read.
type recordMeter struct {
	net.Conn
	left, largest int // left is the unread part of the current record
}

func (m *recordMeter) Read(p []byte) (n int, err error) {
	if m.left == 0 {
		n, err = io.ReadFull(m.Conn, p[:5])
		m.left = int(p[3])<<8 | int(p[4])
		m.largest = max(m.largest, m.left)
		return n, err
	}
	n, err = m.Conn.Read(p[:min(len(p), m.left)])
	m.left -= n
	return n, err
}

func TestMaxRecordSize(t *testing.T) {
	k := newKeys(t)
	each(t, func(t *testing.T, d *transport.Driver) {
		l := open(t, d, transport.ListenOptions{Address: "127.0.0.1:0", TLS: &transport.TLS{CertFile: k.cert, KeyFile: k.key, MaxRecordSize: 512}})
		serveMirror(t, l)
		meter := &recordMeter{Conn: dial(t, l)}
		c := tls.Client(meter, k.client)
		testkit.Must(t, c.Handshake())
		meter.largest = 0
		echoes(t, c, "", strings.Repeat("x", 10000))
		if want := 512 + 17; meter.largest != want { // the content type and the authentication tag
			t.Errorf("got records of up to %d bytes, want %d", meter.largest, want)
		}
	})
}

func TestCertificateIsChosenByNameAndKeyType(t *testing.T) {
	ca := testkit.NewCA(t)
	issue := func(name string) *testkit.Cert {
		template := testkit.LeafTemplate(name)
		template.DNSNames = []string{name}
		return ca.Issue(t, template)
	}
	a, b := issue("a.example"), issue("b.example")
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	testkit.Must(t, err)
	der, err := x509.CreateCertificate(rand.Reader, b.Certificate, ca.Certificate, key.Public(), ca.Key)
	testkit.Must(t, err)
	file := testkit.WriteFile(t, filepath.Join(t.TempDir(), "all.pem"), slices.Concat(a.PEM(), a.KeyPEM(), b.PEM(), b.KeyPEM(),
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), x509.MarshalPKCS1PrivateKey(key)))
	l := open(t, newDriver(t, transport.Options{}), transport.ListenOptions{Address: "127.0.0.1:0", TLS: &transport.TLS{CertFile: file, KeyFile: file}})
	serveMirror(t, l)
	for _, c := range []struct {
		name    string
		onlyRSA bool
		want    []byte
	}{
		{"", false, a.Raw}, {"a.example", false, a.Raw}, {"b.example", false, b.Raw}, {"other.example", false, a.Raw},
		{"", true, der}, {"b.example", true, der}, {"other.example", true, der},
	} {
		cfg := &tls.Config{ServerName: c.name, InsecureSkipVerify: true}
		if c.onlyRSA {
			cfg.MaxVersion, cfg.CipherSuites = tls.VersionTLS12, []uint16{tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256}
		}
		conn := tls.Client(dial(t, l), cfg)
		testkit.Must(t, conn.Handshake())
		if got := conn.ConnectionState().PeerCertificates[0]; !slices.Equal(got.Raw, c.want) {
			t.Errorf("name %q, only RSA %t: got the %v certificate of %v", c.name, c.onlyRSA, got.PublicKeyAlgorithm, got.DNSNames)
		}
	}
}

func TestOpenSSLNamesOfCipherSuites(t *testing.T) {
	for name, want := range map[string]uint16{
		"AES128-GCM-SHA256":           tls.TLS_RSA_WITH_AES_128_GCM_SHA256,
		"aes256-gcm-sha384":           tls.TLS_RSA_WITH_AES_256_GCM_SHA384,
		"DES-CBC3-SHA":                tls.TLS_RSA_WITH_3DES_EDE_CBC_SHA,
		"ECDHE-RSA-CHACHA20-POLY1305": tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
		"TLS_AES_128_GCM_SHA256":      tls.TLS_AES_128_GCM_SHA256,
	} {
		if got, _ := transport.CipherSuite(name); got != want {
			t.Errorf("%s: got %s, want %s", name, tls.CipherSuiteName(got), tls.CipherSuiteName(want))
		}
	}
}

// TestPeerClosesDuringTheLastHandshakeStep checks that a device loses nothing if it sends its packets and closes at once.
func TestPeerClosesDuringTheLastHandshakeStep(t *testing.T) {
	k, d, closed := newKeys(t), newDriver(t, transport.Options{Loops: 1}), make(chan struct{})
	release := sync.OnceFunc(func() { close(closed) })
	defer release()
	l := open(t, d, transport.ListenOptions{Address: "127.0.0.1:0", TLS: &transport.TLS{
		CertFile: k.cert, KeyFile: k.key, CAFile: k.ca, RequireCert: true,
		VerifyConnection: func(tls.ConnectionState) error { <-closed; return nil },
	}})
	plain := open(t, d, transport.ListenOptions{Address: "127.0.0.1:0"})
	serveMirror(t, l)
	serveMirror(t, plain)

	socket := dial(t, l)
	c := tls.Client(socket, k.withCert)
	_, err := io.WriteString(c, "reading")
	testkit.Must(t, err)
	testkit.Must(t, socket.(*net.TCPConn).CloseWrite())
	other := dial(t, plain)
	for range 4 { // each echo takes a round of the loop, in which it also reads from the first socket
		echoes(t, other, "", "x")
	}
	release()
	if got, _ := io.ReadAll(c); !strings.HasSuffix(string(got), "reading") { // the connection may end without an alert
		t.Errorf("got %q, want the echo", got)
	}
}
