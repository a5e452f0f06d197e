package certfile

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// buildChain returns leaf followed by its issuers, each after the certificate that it signed. Every certificate in own
// (the certificate file) is included, because one that is not on this path may be a cross-signed certificate that some
// clients need. From authorities (the CA file), only missing intermediates that have not expired are taken.
func buildChain(leaf *x509.Certificate, own, authorities []*x509.Certificate) []*x509.Certificate {
	chain := []*x509.Certificate{leaf}
	unused := func(c *x509.Certificate) bool { return !slices.ContainsFunc(chain, c.Equal) }
	for last := leaf; !isRoot(last); last = chain[len(chain)-1] {
		if i := slices.IndexFunc(own, func(c *x509.Certificate) bool { return unused(c) && issued(c, last) }); i >= 0 {
			chain = append(chain, own[i])
			continue
		}
		i := slices.IndexFunc(authorities, func(c *x509.Certificate) bool {
			return unused(c) && !isRoot(c) && time.Now().Before(c.NotAfter) && issued(c, last)
		})
		if i < 0 {
			break
		}
		chain = append(chain, authorities[i])
	}
	for _, c := range own {
		if unused(c) {
			chain = append(chain, c)
		}
	}
	return chain
}

// CheckReplacement returns an error if next looks like current with the end of its chain cut
// off. A file that ends exactly between two certificates is valid PEM, so only this comparison
// reveals it. A renewed certificate may come with a shorter chain, as long as its issuer is in it.
func CheckReplacement(current, next tls.Certificate) error {
	n := len(next.Certificate)
	if n == 0 || n >= len(current.Certificate) {
		return nil
	}
	if n > 1 && !bytes.Equal(current.Certificate[0], next.Certificate[0]) {
		return nil
	}
	last, err := x509.ParseCertificate(next.Certificate[n-1])
	if err != nil {
		return nil // an unsupported certificate cannot be compared
	}
	for _, der := range current.Certificate[n:] {
		if c, err := x509.ParseCertificate(der); err == nil && !isRoot(c) && issued(c, last) {
			return fmt.Errorf("the chain lacks the intermediate certificate %q, which the chain in use has; add it, or restart the node to use the shorter chain", c.Subject)
		}
	}
	return nil
}

func isRoot(c *x509.Certificate) bool { return bytes.Equal(c.RawIssuer, c.RawSubject) }

// issued reports whether issuer signed c. Whether the signature is acceptable is for the peer to decide.
func issued(issuer, c *x509.Certificate) bool {
	return bytes.Equal(c.RawIssuer, issuer.RawSubject) && issuer.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}
