package cluster

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
)

// clientTLS begins TLS with who answers at an address. Whoever is dialed by a name shows a certificate for it, or for the name that leads to all
// nodes. An address that discovery has found says nothing about who is there: its certificate comes from the authorities of the cluster, and is
// held against the name of the node once that is known, see checkName.
func (m *mux) clientTLS(raw net.Conn, t *tls.Config, address string) net.Conn {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	t = t.Clone()
	t.ServerName = host
	t.InsecureSkipVerify = true // VerifyConnection does it, with the names that are good here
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

// checkName refuses a node that was dialed by its address and shows the certificate of another.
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

// verifyHostnames reports whether a certificate is good for one of the names. The error is about the first.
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
	return fmt.Errorf("the certificate of the node is not for it: %w", first)
}

func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}
