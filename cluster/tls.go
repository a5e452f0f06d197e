package cluster

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
)

// The errors of two nodes of which only one uses TLS.
var (
	errOnlyPeerHasTLS = errors.New("the peer uses TLS on its cluster port, and this node has no cluster.tls")
	errPeerLacksTLS   = errors.New("this node uses TLS on its cluster port, and the peer has no cluster.tls")
)

const tlsMismatchAdvice = "Set cluster.tls on all nodes or on none. A change requires that all nodes are stopped at the same time."

// The first bytes of a TLS record: its type, and the major version.
const (
	tlsAlertRecord     = "\x15\x03"
	tlsHandshakeRecord = "\x16\x03"
)

func isTLSRecord(b []byte) bool {
	return strings.HasPrefix(string(b), tlsAlertRecord) || strings.HasPrefix(string(b), tlsHandshakeRecord)
}

// isPlainPeer reports whether a TLS handshake has failed because the peer sent the preamble of the cluster protocol.
func isPlainPeer(err error) bool {
	header, ok := errors.AsType[tls.RecordHeaderError](err)
	return ok && strings.HasPrefix(magic, string(header.RecordHeader[:]))
}

// revealTLSMismatch sends the first bytes of this port's protocol to a dialer that has used the other one. The dialer would otherwise see
// only a closed connection.
func revealTLSMismatch(plain net.Conn, err error) {
	const fatalHandshakeFailure = tlsAlertRecord + "\x03\x00\x02\x02\x28"
	switch { // the connection is closed next, so errors do not matter
	case errors.Is(err, errPeerLacksTLS):
		_, _ = plain.Write([]byte(fatalHandshakeFailure))
	case errors.Is(err, errOnlyPeerHasTLS):
		_, _ = plain.Write([]byte(magic))
	}
}

// clientTLS wraps an outgoing connection in TLS. The peer's certificate must be signed by the cluster's CA. If address
// has a host name, the certificate must be valid for that name or for the DNS discovery name. An IP address does not
// identify a node, so in that case checkName verifies the name after the handshake.
func (m *mux) clientTLS(raw net.Conn, t *tls.Config, address string) net.Conn {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	t = t.Clone()
	t.ServerName = host
	t.InsecureSkipVerify = true // VerifyConnection below replaces the default verification
	t.VerifyConnection = func(s tls.ConnectionState) error {
		o := x509.VerifyOptions{Roots: t.RootCAs, Intermediates: x509.NewCertPool()}
		for _, c := range s.PeerCertificates[1:] {
			o.Intermediates.AddCert(c)
		}
		if _, err := s.PeerCertificates[0].Verify(o); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
		}
		if isIP(host) {
			return nil
		}
		return verifyHostnames(s.PeerCertificates[0], host, m.alias)
	}
	return tls.Client(raw, t)
}

// checkName verifies that a node that was dialed by IP address has a certificate for the identity in its hello.
func (m *mux) checkName(conn net.Conn, address string, peer Hello) error {
	t, secure := conn.(*tls.Conn)
	host, _, err := net.SplitHostPort(address)
	if !secure || err != nil || !isIP(host) {
		return nil
	}
	named, _, err := net.SplitHostPort(peer.Address)
	if err != nil {
		named = ""
	}
	return verifyHostnames(t.ConnectionState().PeerCertificates[0], hostOf(peer.Node), named, host, m.alias)
}

// verifyHostnames returns nil if a certificate is valid for any of the names, and otherwise the error for the first.
func verifyHostnames(c *x509.Certificate, names ...string) error {
	var first error
	for _, name := range names {
		if name == "" {
			continue
		}
		err := c.VerifyHostname(name)
		if err == nil {
			return nil
		}
		if first == nil {
			first = err
		}
	}
	if first == nil {
		first = errors.New("the node has no name")
	}
	return fmt.Errorf("the node's certificate does not match its name: %w", first)
}

func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}
