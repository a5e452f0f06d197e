// Package certs provides the TLS certificates of a node. A [Source] turns the TLS settings of a listener into
// checked file names, and generates a self-signed certificate if none is configured. A [Bundle] is a loaded TLS
// configuration that can be reloaded while it is in use.
package certs

import (
	"crypto/tls"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
	"github.com/lacewing-mqtt/lacewing/internal/risk"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
)

// A Source resolves the TLS settings of listeners.
type Source struct {
	Dir    string         // where self-signed certificates are stored
	Host   string         // an additional name for self-signed certificates
	Log    *slog.Logger   // subject to log.level
	Always *slog.Logger   // for warnings about insecure settings, which log.level does not hide
	CRLs   *CRLs          // receives the listeners' CRL files; may be nil
	ACME   transport.ACME // nil unless acme.domains is set
}

// Resolve returns the files and options for a TLS listener. key is the prefix of the listener's configuration keys.
// If no certificate is configured, it returns the node's self-signed certificates and creates them if necessary.
// Those of s.ACME take their place once they are issued.
func (s Source) Resolve(key string, c config.TLS) (transport.TLS, error) {
	t := transport.TLS{
		Origin: key, CertFile: c.CertFile, KeyFile: c.KeyFile, CAFile: c.CAFile,
		Verify: c.VerifyPeer, RequireCert: c.FailIfNoPeerCert, MaxRecordSize: c.MaxRecordSize, NoTickets: c.NoTickets, ACME: s.ACME,
	}
	err := c.CheckClientCerts(key)
	if err != nil {
		return t, configError(err.Error(), nil)
	}
	if t.Ciphers, err = s.supportedCiphers(key, c.Ciphers); err != nil {
		return t, err
	}
	t.MinVersion, t.MaxVersion = versionRange(c.Versions)
	switch {
	case t.CertFile == "" && t.KeyFile == "":
		t.UseIssued = s.ACME != nil
		if err := s.useSelfSigned(&t); err != nil {
			return t, err
		}
	case t.CertFile == "" || t.KeyFile == "":
		return t, configError(key+": certfile and keyfile must be set together", nil)
	}
	for _, f := range []struct{ what, name string }{{"certificate", t.CertFile}, {"key", t.KeyFile}, {"CA file", t.CAFile}} {
		if f.name == "" {
			continue
		}
		if err := checkReadable(f.name); err != nil {
			return t, configError("TLS "+f.what+" "+f.name+" cannot be read", startup.Cause(err))
		}
	}
	crl, err := s.CRLs.open(key, c)
	if err != nil {
		return t, err
	}
	if crl != nil {
		t.VerifyConnection = crl.verify
	}
	if err := s.checkUnusedParts(key, c); err != nil {
		return t, err
	}
	s.warnExpired(t)
	if c.IgnoresDemand {
		s.Always.Warn("ignoring fail_if_no_peer_cert without verify = verify_peer, as EMQ does", "key", key+".fail_if_no_peer_cert")
	}
	risk.LogAll(s.Always, FindRisks(key, c))
	return t, nil
}

// supportedCiphers filters out the cipher suites that Go does not implement, which EMQ's configuration files list.
// It fails if none remains.
func (s Source) supportedCiphers(key string, names []string) ([]string, error) {
	var supported, unsupported []string
	for _, name := range names {
		if _, ok := transport.CipherSuite(name); ok {
			supported = append(supported, name)
		} else {
			unsupported = append(unsupported, name)
		}
	}
	if len(unsupported) == 0 {
		return supported, nil
	}
	if len(supported) == 0 {
		return nil, configError(key+".ciphers: none of the cipher suites is supported: "+strings.Join(unsupported, ", "), nil)
	}
	s.Always.Warn("ignoring unsupported cipher suites", "key", key+".ciphers", "suites", strings.Join(unsupported, ","))
	return supported, nil
}

// versionRange returns the lowest and the highest of the named TLS versions. 0 selects the default of crypto/tls.
func versionRange(names []string) (low, high uint16) {
	known := map[string]uint16{"tlsv1": tls.VersionTLS10, "tlsv1.1": tls.VersionTLS11, "tlsv1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13}
	for _, name := range names {
		v := known[name]
		if v == 0 {
			continue
		}
		if low == 0 || v < low {
			low = v
		}
		high = max(high, v)
	}
	return low, high
}

// warnExpired warns about an expired server certificate. The certificates that EMQ ships expired in 2019.
func (s Source) warnExpired(t transport.TLS) {
	pairs, _ := certfile.LoadPairs(t.CertFile, t.KeyFile, "") // the listener reports the error
	for _, pair := range pairs {
		if time.Now().After(pair.Leaf.NotAfter) {
			s.Always.Warn("certificate has expired: clients that verify it cannot connect",
				"file", t.CertFile, "subject", pair.Leaf.Subject.String(), "expired", pair.Leaf.NotAfter.Format(time.DateOnly))
		}
	}
}

// checkReadable also rejects a directory, which Docker mounts in the place of a missing file.
func checkReadable(name string) error {
	_, err := os.ReadFile(name)
	return err
}

func configError(what string, cause error) error {
	return &startup.Error{What: what, Err: cause, Code: startup.ExitConfig}
}
