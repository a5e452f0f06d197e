package certs

import (
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
	"github.com/lacewing-mqtt/lacewing/internal/risk"
)

// checkUnusedParts reports the parts of a CA file that do not take part in verifying clients. OpenSSL reads CRLs from such
// a file, so an operator may expect them to apply.
func (s Source) checkUnusedParts(key string, c config.TLS) error {
	if !c.VerifyPeer {
		return nil
	}
	unused := certfile.UnusedParts(c.CAFile)
	if unused.Unsupported != nil {
		s.Always.Warn("ignoring an unsupported CA certificate: its clients cannot connect", "key", key+".cacertfile", "err", unused.Unsupported)
	}
	switch {
	case unused.CRLs && c.CRLFile == "":
		return configError(key+".cacertfile contains a CRL, which has no effect there; set "+key+".crlfile to the same file, or remove the CRL", nil)
	case unused.CRLs && c.CRLFile != c.CAFile:
		s.Always.Warn("ignoring the CRLs in cacertfile: only those in crlfile apply", "key", key+".cacertfile")
	}
	return nil
}

// FindRisks returns the insecure TLS settings of the listener with the given key.
func FindRisks(key string, c config.TLS) (all []risk.Risk) {
	if lowest, _ := versionRange(c.Versions); lowest != 0 && lowest < tls.VersionTLS12 {
		all = append(all, risk.OldTLS.At(key+".tls_versions", "version", tls.VersionName(lowest)))
	}
	pairs, _ := certfile.LoadPairs(c.CertFile, c.KeyFile, "") // the listener reports the error
	if slices.ContainsFunc(pairs, func(p tls.Certificate) bool { return !certfile.IsForServers(p.Leaf) }) {
		all = append(all, risk.NotForServers.At(key+".certfile"))
	}
	if slices.ContainsFunc(pairs, hasWeakKey) {
		all = append(all, risk.WeakKey.At(key+".certfile"))
	}
	if slices.ContainsFunc(pairs, func(p tls.Certificate) bool { return len(p.Leaf.DNSNames)+len(p.Leaf.IPAddresses) == 0 }) {
		all = append(all, risk.NoHostName.At(key+".certfile"))
	}
	if hasOnlyBrokenCiphers(c.Ciphers) {
		all = append(all, risk.WeakCiphers.At(key+".ciphers"))
	}
	if slices.ContainsFunc(pairs, hasExpiredIssuer) {
		all = append(all, risk.ExpiredCA.At(key+".certfile"))
	}
	if cas, _ := certfile.LoadAuthorities(c.CAFile); slices.ContainsFunc(cas, hasExpired) {
		all = append(all, risk.ExpiredCA.At(key+".cacertfile"))
	}
	if c.VerifyPeer {
		if ca := findPublicCA(c.CAFile); ca != nil {
			all = append(all, risk.PublicCA.At(key+".cacertfile", "ca", ca.Subject.String()))
		}
	}
	return all
}

func hasWeakKey(pair tls.Certificate) bool {
	key, isRSA := pair.Leaf.PublicKey.(*rsa.PublicKey)
	return isRSA && key.N.BitLen() < 2048
}

func hasOnlyBrokenCiphers(names []string) (found bool) {
	for _, name := range names {
		if id, isSupported := transport.CipherSuite(name); isSupported {
			standard := tls.CipherSuiteName(id)
			if found = strings.Contains(standard, "_RC4_") || strings.Contains(standard, "_3DES_"); !found {
				break
			}
		}
	}
	return found
}

func hasExpired(c *x509.Certificate) bool { return time.Now().After(c.NotAfter) }

func hasExpiredIssuer(pair tls.Certificate) bool {
	issuers, _ := x509.ParseCertificates(slices.Concat(pair.Certificate[1:]...)) // they have been parsed before
	return slices.ContainsFunc(issuers, hasExpired)
}

// DescribeClientCAs returns a checksum of the CAs that verify the listener's clients, so that nodes can compare them. It returns "" if
// the listener has none. A pool does not reveal its certificates, so they are known only while the file is unchanged.
func (u InUse) DescribeClientCAs() string {
	if !u.Files.Verify || u.Files.CAFile == "" {
		return ""
	}
	cas, _ := certfile.LoadAuthorities(u.Files.CAFile) // an unreadable file differs from the pool
	pool := x509.NewCertPool()
	var encoded []string
	for _, ca := range cas {
		pool.AddCert(ca)
		encoded = append(encoded, string(ca.Raw))
	}
	if !pool.Equal(u.Config.ClientCAs) {
		return "a file that has not been reloaded"
	}
	slices.Sort(encoded)
	return fmt.Sprintf("checksum %.4x", sha256.Sum256([]byte(strings.Join(slices.Compact(encoded), ""))))
}

// findPublicCA returns a CA of the file that the system trusts too, or nil. The usual
// cause is a cacertfile with the chain of the server's own certificate.
func findPublicCA(file string) *x509.Certificate {
	cas, _ := certfile.LoadAuthorities(file) // the listener reports the error
	for _, c := range cas {
		if _, err := c.Verify(x509.VerifyOptions{KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}); err == nil {
			return c
		}
	}
	return nil
}
