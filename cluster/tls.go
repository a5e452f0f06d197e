package cluster

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
)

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
