package certs

import (
	"crypto/tls"
	"crypto/x509"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
	"github.com/lacewing-mqtt/lacewing/internal/risk"
)

// checkClientCAs checks the CAs that client certificates will be verified against. Without a CA file these are the
// system's CAs, and a system that has none would reject every client.
func checkClientCAs(key string, t transport.TLS) error {
	if !t.Verify || t.CAFile != "" {
		return nil
	}
	system, err := x509.SystemCertPool()
	if err != nil || system.Equal(x509.NewCertPool()) {
		return configError(key+".verify = verify_peer cannot verify client certificates, because this system has no trusted CAs; set "+
			key+".cacertfile to the file with the CAs that issue your client certificates", nil)
	}
	return nil
}

// checkUnusedParts reports the parts of a CA file that do not take part in verifying clients. OpenSSL reads CRLs from such
// a file, so an operator may expect them to apply.
func (s Source) checkUnusedParts(key string, c config.TLS) error {
	if !c.VerifyPeer || c.CAFile == "" {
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

// FindRisks returns the insecure settings in a result of [Source.Resolve].
func FindRisks(t transport.TLS) (all []risk.Risk) {
	if t.MinVersion != 0 && t.MinVersion < tls.VersionTLS12 {
		all = append(all, risk.OldTLS.At(t.Origin+".tls_versions", "version", tls.VersionName(t.MinVersion)))
	}
	if !t.Verify {
		return all
	}
	if t.CAFile == "" {
		return append(all, risk.SystemCAs.At(t.Origin+".cacertfile"))
	}
	if ca := findPublicCA(t.CAFile); ca != nil {
		all = append(all, risk.PublicCA.At(t.Origin+".cacertfile", "ca", ca.Subject.String()))
	}
	return all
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
