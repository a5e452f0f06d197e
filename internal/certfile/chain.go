package certfile

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// pairs gives each certificate that has one of the keys its chain. Every key must have a certificate, and every
// certificate that is not a CA's must have a key. A CA certificate that is in no chain is added to all of them, because
// it may be a cross-signed certificate that some clients need.
func (b bundle) pairs(keys []crypto.Signer, authorities []*x509.Certificate) ([]tls.Certificate, error) {
	for i, key := range keys {
		if slices.ContainsFunc(b.certs, func(c *x509.Certificate) bool { return hasKey(c, key) }) {
			continue
		}
		if len(keys) == 1 {
			return nil, errors.Join(errors.New("the private key does not match the certificate"), b.reason)
		}
		return nil, errors.Join(fmt.Errorf("private key %d of %d matches no certificate; add its certificate or remove the key", i+1, len(keys)), b.reason)
	}
	var pairs []tls.Certificate
	var chained []*x509.Certificate
	for _, c := range b.certs {
		i := slices.IndexFunc(keys, func(key crypto.Signer) bool { return hasKey(c, key) })
		if i < 0 || slices.ContainsFunc(chained, c.Equal) {
			continue
		}
		pair := tls.Certificate{PrivateKey: keys[i], Leaf: c}
		for _, link := range buildChain(c, b.certs, authorities) {
			pair.Certificate, chained = append(pair.Certificate, link.Raw), append(chained, link)
		}
		pairs = append(pairs, pair)
	}
	var others [][]byte
	for _, c := range b.certs {
		if slices.ContainsFunc(chained, c.Equal) {
			continue
		}
		if !c.IsCA && !isRoot(c) || len(c.DNSNames) > 0 {
			return nil, fmt.Errorf("the certificate of %q has no private key; add its key or remove the certificate", c.Subject)
		}
		others, chained = append(others, c.Raw), append(chained, c)
	}
	for i := range pairs {
		pairs[i].Certificate = slices.Concat(pairs[i].Certificate, others, b.unsupported)
	}
	return pairs, nil
}

func hasKey(c *x509.Certificate, key crypto.Signer) bool {
	public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	return ok && public.Equal(key.Public())
}

// buildChain returns leaf followed by its issuers, each after the certificate that it signed. They come from own (the
// certificate file). From authorities (the CA file), only missing intermediates that have not expired are taken.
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

// IsForServers reports whether the extended key usage of a certificate lets a server present it.
func IsForServers(c *x509.Certificate) bool {
	usages := c.ExtKeyUsage
	return len(usages) == 0 || slices.Contains(usages, x509.ExtKeyUsageServerAuth) || slices.Contains(usages, x509.ExtKeyUsageAny)
}

// DescribeChanges returns the ways in which a client that verifies the certificates before may fail to verify those after.
func DescribeChanges(before, after []tls.Certificate) (changes []string) {
	var presented []*x509.Certificate
	for _, pair := range after {
		presented = append(presented, parseChain(pair)...)
	}
	for _, pair := range before {
		for _, name := range hostNames(pair.Leaf) {
			covers := func(c tls.Certificate) bool {
				return slices.Contains(hostNames(c.Leaf), name) || c.Leaf.VerifyHostname(name) == nil
			}
			if !slices.ContainsFunc(after, covers) {
				changes = append(changes, "it is no longer valid for "+name)
			}
		}
		// CAs change their intermediate certificates routinely, so only the end of the chain counts.
		chain := parseChain(pair)
		last := chain[len(chain)-1]
		if !slices.ContainsFunc(presented, func(c *x509.Certificate) bool { return hasSameIssuer(c, last) }) {
			changes = append(changes, fmt.Sprintf("its chain no longer leads to the CA %q, so it has another CA or lacks an intermediate certificate", last.Issuer))
		}
	}
	slices.Sort(changes)
	return slices.Compact(changes)
}

// parseChain returns the leaf, followed by the other certificates that are supported.
func parseChain(pair tls.Certificate) []*x509.Certificate {
	chain := []*x509.Certificate{pair.Leaf}
	for _, der := range pair.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			chain = append(chain, c)
		}
	}
	return chain
}

func hostNames(c *x509.Certificate) []string {
	names := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}

// hasSameIssuer compares the issuers' names, and also their keys if both certificates identify them.
func hasSameIssuer(a, b *x509.Certificate) bool {
	isKeyUnknown := len(a.AuthorityKeyId) == 0 || len(b.AuthorityKeyId) == 0
	return bytes.Equal(a.RawIssuer, b.RawIssuer) && (isKeyUnknown || bytes.Equal(a.AuthorityKeyId, b.AuthorityKeyId))
}

func isRoot(c *x509.Certificate) bool { return bytes.Equal(c.RawIssuer, c.RawSubject) }

// issued reports whether issuer signed c. Whether the signature is acceptable is for the peer to decide.
func issued(issuer, c *x509.Certificate) bool {
	return bytes.Equal(c.RawIssuer, issuer.RawSubject) && issuer.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}
