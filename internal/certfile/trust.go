package certfile

import (
	"crypto/x509"
	"errors"
	"net"
	"strings"
)

// Trust is why a listener has accepted a client's certificate. It can tell whether that still holds after the listener has reloaded its CAs.
type Trust struct {
	issuers []*x509.Certificate // the last one was a CA of the listener
	current func() *x509.CertPool
}

// NewTrust returns the Trust of a verified chain, which begins with the client's certificate. current returns the listener's CAs.
func NewTrust(chain []*x509.Certificate, current func() *x509.CertPool) *Trust {
	return &Trust{append([]*x509.Certificate(nil), chain[min(1, len(chain)-1):]...), current}
}

// HasEnded reports whether the listener no longer has a CA for the client's certificate, which is in DER form. t may be nil.
func (t *Trust) HasEnded(der string) bool {
	if t == nil {
		return false
	}
	ca := t.issuers[len(t.issuers)-1]
	options := x509.VerifyOptions{Roots: t.current(), CurrentTime: ca.NotBefore, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	if options.Roots == nil {
		return false
	}
	if _, err := ca.Verify(options); err == nil { // for a certificate in the pool, this checks no signature
		return false
	}
	// The CA may have been renewed with the same key, or an intermediate CA may have taken its place.
	leaf, err := x509.ParseCertificate([]byte(der))
	if err == nil {
		_, err = leaf.Verify(ClientOptions(options.Roots, t.issuers))
	}
	return err != nil
}

// ClientOptions returns the options with which TLS verifies the certificate of a client.
func ClientOptions(cas *x509.CertPool, intermediates []*x509.Certificate) x509.VerifyOptions {
	options := x509.VerifyOptions{Roots: cas, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	for _, c := range intermediates {
		options.Intermediates.AddCert(c)
	}
	return options
}

// IsRejected reports whether err is the TLS alert with which a peer has rejected this side's certificate, or the lack of one.
func IsRejected(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error" && strings.Contains(op.Err.Error(), "certificate") // a TLS alert has no exported type
}
