package transport

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
)

// acmeProtocol is the ALPN name of the TLS-ALPN-01 challenge (RFC 8737).
const acmeProtocol = "acme-tls/1"

// ACME is a client of a certificate authority. Its methods must not block.
type ACME interface {
	// Certificates returns the certificates that have been issued, if any.
	Certificates() []tls.Certificate
	// Challenge returns the certificate that answers the TLS-ALPN-01 challenge for a name, or nil if none is pending.
	Challenge(serverName string) *tls.Certificate
}

// issued returns the certificates that take the place of the files.
func (o TLS) issued() []tls.Certificate {
	if !o.UseIssued {
		return nil
	}
	return slices.Clone(o.ACME.Certificates())
}

func isRSA(c tls.Certificate) bool { return c.Leaf.PublicKeyAlgorithm == x509.RSA }

// answerChallenges makes cfg answer the TLS-ALPN-01 challenge. That handshake verifies no client certificate, so its
// connection must carry no data. [tlsConn.Handshake] ends it, and net/http does so for any protocol that it does not know.
func (o TLS) answerChallenges(cfg *tls.Config) {
	next := cfg.GetConfigForClient
	cfg.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		if protocols := []string{acmeProtocol}; slices.Equal(h.SupportedProtos, protocols) {
			if c := o.ACME.Challenge(h.ServerName); c != nil {
				return &tls.Config{Certificates: []tls.Certificate{*c}, NextProtos: protocols, SessionTicketsDisabled: true}, nil
			}
		}
		return next(h)
	}
}
