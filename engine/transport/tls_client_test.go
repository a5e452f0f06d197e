package transport_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// largeDevice returns a CA's file, and a client with a certificate of more than 2 KB from it.
func largeDevice(t *testing.T) (caFile string, device *testkit.Cert) {
	ca, template := testkit.NewCA(t), testkit.LeafTemplate("device")
	template.Subject.Organization = []string{strings.Repeat("x", 2000)}
	return testkit.WriteFile(t, filepath.Join(t.TempDir(), "ca.pem"), ca.PEM()), ca.Issue(t, template)
}

func TestTicketsFitTheRecordLimit(t *testing.T) {
	k := newKeys(t)
	caFile, device := largeDevice(t)
	each(t, func(t *testing.T, d *transport.Driver) {
		for _, c := range []struct {
			limit              int
			noTickets, resumes bool
		}{{0, false, true}, {4096, false, true}, {2048, false, false}, {4096, true, false}} {
			l := open(t, d, transport.ListenOptions{Address: "127.0.0.1:0", TLS: &transport.TLS{
				CertFile: k.cert, KeyFile: k.key, CAFile: caFile, RequireCert: true, MaxRecordSize: c.limit, NoTickets: c.noTickets,
			}})
			serveMirror(t, l)
			for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
				cfg := &tls.Config{InsecureSkipVerify: true, MaxVersion: version, Certificates: device.TLS(), ClientSessionCache: tls.NewLRUClientSessionCache(1)}
				for _, want := range []bool{false, c.resumes, c.resumes} {
					meter := &recordMeter{Conn: dial(t, l)}
					conn := tls.Client(meter, cfg)
					echoes(t, conn, "", "x")
					if got := conn.ConnectionState().DidResume; got != want || c.limit > 0 && meter.largest > c.limit {
						t.Errorf("%+v, %s: got resumed = %v and a record of %d bytes, want %v", c, tls.VersionName(version), got, meter.largest, want)
					}
				}
			}
		}
	})
}

// shake runs a handshake in which the server sees the client's curves in the given order, which a client in Go cannot choose.
func shake(t *testing.T, server, client *tls.Config, curves ...tls.CurveID) (tls.ConnectionState, error) {
	front := server.Clone()
	front.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		copy(h.SupportedCurves, curves)
		return server.GetConfigForClient(h)
	}
	client = client.Clone()
	client.InsecureSkipVerify, client.CurvePreferences = true, curves
	a, b := net.Pipe()
	defer a.Close()
	go func() {
		_, _ = io.Copy(io.Discard, tls.Client(b, client)) // the server reports the result
		_, _ = io.Copy(io.Discard, b)
	}()
	conn := tls.Server(eagerConn{a}, front)
	err := conn.Handshake()
	return conn.ConnectionState(), err
}

// eagerConn drops alerts, because a pipe would block them while the peer is writing.
type eagerConn struct{ net.Conn }

func (c eagerConn) Write(p []byte) (int, error) {
	if p[0] == 21 {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// writeCertificate returns a file with a certificate for a name, and its key.
func writeCertificate(t *testing.T, curve elliptic.Curve, name string) transport.KeyPair {
	ca, template := testkit.NewCA(t), testkit.LeafTemplate(name)
	template.DNSNames, template.NotAfter = []string{name}, ca.NotAfter
	key, err := ecdsa.GenerateKey(curve, rand.Reader)
	testkit.Must(t, err)
	der, err := x509.CreateCertificate(rand.Reader, &template, ca.Certificate, key.Public(), ca.Key)
	testkit.Must(t, err)
	file := testkit.WriteFile(t, filepath.Join(t.TempDir(), "all.pem"),
		slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), (&testkit.Cert{Key: key}).KeyPEM()))
	return transport.KeyPair{CertFile: file, KeyFile: file}
}

const p256, p384, p521 = tls.CurveP256, tls.CurveP384, tls.CurveP521

func TestCurveOfTLS12(t *testing.T) {
	first := writeCertificate(t, elliptic.P384(), "p384")
	others := []transport.KeyPair{writeCertificate(t, elliptic.P256(), "p256"), writeCertificate(t, elliptic.P521(), "p521")}
	for _, c := range []struct {
		cert   string
		offers []tls.CurveID
		want   tls.CurveID
	}{
		{"p256", []tls.CurveID{p521, p384, p256}, p384},
		{"p256", []tls.CurveID{p521, tls.X25519, p256, p384}, p384},
		{"p384", []tls.CurveID{p521, p384}, p384},
		{"p256", []tls.CurveID{p521, p256}, p521},
		{"p256", []tls.CurveID{tls.X25519, p256, p521, p384}, tls.X25519},
		{"p521", []tls.CurveID{p521, p384, p256}, p521},
	} {
		for _, newest := range [][2]uint16{{0, tls.VersionTLS12}, {tls.VersionTLS12, 0}} { // of the server and of the client
			server, err := transport.TLS{CertFile: first.CertFile, KeyFile: first.KeyFile, Others: others, MaxVersion: newest[0]}.Config()
			testkit.Must(t, err)
			state, err := shake(t, server, &tls.Config{ServerName: c.cert, MaxVersion: newest[1], VerifyConnection: func(s tls.ConnectionState) error {
				return s.PeerCertificates[0].VerifyHostname(c.cert)
			}}, c.offers...)
			if err != nil || state.CurveID != c.want {
				t.Errorf("%+v, versions %x: got %v and %v", c, newest, state.CurveID, err)
			}
		}
	}
}

func TestVariantsKeepTheCAsAndCertificates(t *testing.T) {
	k, otherCA, acme := newKeys(t), newKeys(t), newIssuer(t)
	old, renewed := writeCertificate(t, elliptic.P521(), "old"), writeCertificate(t, elliptic.P521(), "renewed")
	ready, pending := writeCertificate(t, elliptic.P256(), "on-demand"), filepath.Join(t.TempDir(), "pending.pem")
	o := transport.TLS{CertFile: old.CertFile, KeyFile: old.KeyFile, CAFile: k.ca, RequireCert: true, MaxRecordSize: 512, ACME: acme}
	o.OnDemand = &transport.OnDemand{KeyPair: transport.KeyPair{CertFile: pending, KeyFile: ready.KeyFile}, Create: func() bool {
		return os.Link(ready.CertFile, pending) == nil
	}}
	current, err := o.Config()
	testkit.Must(t, err)
	o.CertFile, o.KeyFile, o.CAFile = renewed.CertFile, renewed.KeyFile, otherCA.ca
	server, err := o.RenewKeyPair(current)
	testkit.Must(t, err)
	for _, c := range []struct {
		version uint16
		curves  []tls.CurveID
		want    string
	}{
		{tls.VersionTLS13, []tls.CurveID{p256}, "renewed"},
		{tls.VersionTLS12, []tls.CurveID{p521, p384, p256}, "renewed"},
		{tls.VersionTLS12, []tls.CurveID{p256}, "on-demand"},
	} {
		for device, isTrusted := range map[*tls.Config]bool{k.withCert: true, otherCA.withCert: false} {
			client := &tls.Config{MaxVersion: c.version, VerifyConnection: func(s tls.ConnectionState) error {
				return s.PeerCertificates[0].VerifyHostname(c.want)
			}, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &device.Certificates[0], nil }}
			if _, err := shake(t, server, client, c.curves...); (err == nil) != isTrusted || !isTrusted && !strings.Contains(fmt.Sprint(err), "unknown authority") {
				t.Errorf("%+v, trusted = %v: got %v", c, isTrusted, err)
			}
		}
	}
	if state, err := shake(t, server, &tls.Config{NextProtos: []string{"acme-tls/1"}, MaxVersion: tls.VersionTLS12}, p521, p384, p256); err != nil || state.NegotiatedProtocol == "" {
		t.Errorf("the ACME challenge: got the protocol %q and %v", state.NegotiatedProtocol, err)
	}

	// The variant with P-384 has the same CAs, and the issued certificate.
	o.CAFile, o.UseIssued = otherCA.ca, true
	acme.issued.Store(true)
	server, err = o.RenewKeyPair(server)
	testkit.Must(t, err)
	client := &tls.Config{MaxVersion: tls.VersionTLS12, Certificates: k.withCert.Certificates, VerifyConnection: func(s tls.ConnectionState) error {
		if name := s.PeerCertificates[0].Subject.CommonName; name != "issued" {
			t.Errorf("got the certificate %q, want the issued one", name)
		}
		return nil
	}}
	if state, err := shake(t, server, client, p521, p384, p256); err != nil || state.CurveID != p384 {
		t.Errorf("got %v and %v, want P-384", state.CurveID, err)
	}
}
