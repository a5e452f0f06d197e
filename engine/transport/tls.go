package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
)

// TLS says how a listener encrypts. The files are in PEM or DER format.
type TLS struct {
	CertFile string // the server's certificate, followed by intermediate ones
	KeyFile  string
	// Others are further certificates for the same names, for clients that cannot use the
	// first: one with an RSA key beside one with ECDSA.
	Others []KeyPair
	// CAFile has the certificates that client certificates are checked
	// against. Empty with Verify means those of the system. Intermediate
	// certificates that CertFile lacks are also taken from it.
	CAFile string
	// Verify asks clients for a certificate and checks what they send;
	// RequireCert refuses those that send none. RequireCert implies Verify.
	Verify, RequireCert bool
	// MinVersion and MaxVersion are tls.VersionTLS12 and the like; 0 means TLS
	// 1.2 and the newest.
	MinVersion, MaxVersion uint16
	// Ciphers are the cipher suites for TLS 1.2 and older, by their names in
	// the IANA registry or in OpenSSL; empty means Go's choice, and with a MinVersion
	// below TLS 1.2 also what clients of that age have. Those of TLS 1.3 are not configurable.
	Ciphers []string
	// NoTickets switches session resumption off.
	NoTickets bool
}

// A KeyPair is a certificate, followed by intermediate ones, and its key.
type KeyPair struct{ CertFile, KeyFile string }

// certificates are the TLS configuration in force, replaced as a whole.
type certificates struct {
	now atomic.Pointer[tls.Config]
}

func loadCertificates(o TLS) (*certificates, error) {
	c := &certificates{}
	return c, c.replace(o)
}

// replace reads everything anew, and changes nothing if there is an error.
func (c *certificates) replace(o TLS) error {
	cfg, err := o.Renew(c.now.Load())
	if err != nil {
		return err
	}
	c.now.Store(cfg)
	return nil
}

// config is what a handshake uses. Session tickets are bound to one such
// value, so that after a reload with another CA every client has to show its
// certificate again.
func (c *certificates) config() *tls.Config { return c.now.Load() }

// Renew is Config for a server that is using current, which may be nil. It also rejects a
// certificate chain that is the current one with its end cut off.
func (o TLS) Renew(current *tls.Config) (*tls.Config, error) {
	cfg, err := o.Config()
	if err != nil || current == nil || len(current.Certificates) == 0 || len(cfg.Certificates) == 0 {
		return cfg, err
	}
	if err := certfile.CheckReplacement(current.Certificates[0], cfg.Certificates[0]); err != nil {
		return nil, fmt.Errorf("certificate file %s: %w", o.CertFile, err)
	}
	return cfg, nil
}

// Config reads the files and makes the configuration of a server.
func (o TLS) Config() (*tls.Config, error) {
	if o.CertFile == "" || o.KeyFile == "" {
		return nil, errors.New("tls: certificate file and key file are needed")
	}
	var certs []tls.Certificate
	for _, p := range append([]KeyPair{{o.CertFile, o.KeyFile}}, o.Others...) {
		cert, err := certfile.LoadPair(p.CertFile, p.KeyFile, o.CAFile)
		if err != nil {
			return nil, err
		}
		certs = append(certs, cert)
	}
	cfg := &tls.Config{
		MinVersion:             o.MinVersion,
		MaxVersion:             o.MaxVersion,
		SessionTicketsDisabled: o.NoTickets,
	}
	if len(certs) == 1 {
		cfg.Certificates = certs
	} else {
		cfg.GetCertificate = func(h *tls.ClientHelloInfo) (*tls.Certificate, error) { return usable(h, certs), nil }
	}
	if cfg.MinVersion == 0 {
		cfg.MinVersion = tls.VersionTLS12
	}
	if cfg.MaxVersion != 0 && cfg.MaxVersion < cfg.MinVersion {
		return nil, fmt.Errorf("tls: maximum version %s is below the minimum %s", tls.VersionName(cfg.MaxVersion), tls.VersionName(cfg.MinVersion))
	}
	if o.Verify || o.RequireCert {
		cfg.ClientAuth = tls.VerifyClientCertIfGiven
		if o.RequireCert {
			cfg.ClientAuth = tls.RequireAndVerifyClientCert
		}
		if o.CAFile != "" {
			var err error
			if cfg.ClientCAs, err = certfile.LoadPool(o.CAFile); err != nil {
				return nil, err
			}
		}
	}
	for _, name := range o.Ciphers {
		id, ok := CipherSuite(name)
		if !ok {
			return nil, fmt.Errorf("tls: unknown cipher suite %q", name)
		}
		cfg.CipherSuites = append(cfg.CipherSuites, id)
	}
	if len(o.Ciphers) == 0 && cfg.MinVersion < tls.VersionTLS12 {
		cfg.CipherSuites = oldSuites()
	}
	return cfg, nil
}

// usable is the first certificate whose key the client can use; the names in them are the
// same, and a client that asks for another one is told so by any.
func usable(h *tls.ClientHelloInfo, certs []tls.Certificate) *tls.Certificate {
	nameless := *h
	nameless.ServerName = ""
	for i := range certs {
		if nameless.SupportsCertificate(&certs[i]) == nil {
			return &certs[i]
		}
	}
	return &certs[0]
}

// oldSuites are all suites but those with RC4. Go leaves out by itself what the clients
// that speak nothing newer than TLS 1.1 often have alone: keys exchanged by RSA, and 3DES.
func oldSuites() (ids []uint16) {
	for _, list := range [][]*tls.CipherSuite{tls.CipherSuites(), tls.InsecureCipherSuites()} {
		for _, s := range list {
			if !strings.Contains(s.Name, "_RC4_") {
				ids = append(ids, s.ID)
			}
		}
	}
	return ids
}

// CipherSuite finds a cipher suite of TLS 1.2 or older by its IANA name
// (TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256) or its OpenSSL name
// (ECDHE-RSA-AES128-GCM-SHA256). Suites that Go calls insecure are known too:
// who names them needs them.
func CipherSuite(name string) (id uint16, ok bool) {
	for _, list := range [][]*tls.CipherSuite{tls.CipherSuites(), tls.InsecureCipherSuites()} {
		for _, s := range list {
			if strings.EqualFold(s.Name, name) || strings.EqualFold(openSSLName(s.Name), name) {
				return s.ID, true
			}
		}
	}
	return 0, false
}

// openSSLName turns TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 into
// ECDHE-RSA-AES128-GCM-SHA256.
func openSSLName(iana string) string {
	s := strings.TrimPrefix(iana, "TLS_")
	s = strings.TrimPrefix(s, "RSA_WITH_") // plain RSA key exchange is not named
	s = strings.Replace(s, "_WITH_", "_", 1)
	s = strings.Replace(s, "3DES_EDE_CBC", "DES_CBC3", 1)
	s = strings.NewReplacer("AES_128_CBC", "AES128", "AES_256_CBC", "AES256", "AES_128", "AES128", "AES_256", "AES256",
		"CHACHA20_POLY1305_SHA256", "CHACHA20_POLY1305").Replace(s)
	return strings.ReplaceAll(s, "_", "-")
}

// noteCert tells the engine of a verified client certificate. One in a PROXY header is that of the client, and this one
// then the balancer's own.
func noteCert(info *engine.ConnInfo, cs tls.ConnectionState) {
	if info.PeerCert == nil && len(cs.VerifiedChains) > 0 {
		info.PeerCert = certFacts(cs.VerifiedChains[0][0])
	}
}

// certFacts is what the engine needs to know of a client certificate.
func certFacts(c *x509.Certificate) *engine.PeerCert {
	return &engine.PeerCert{CommonName: c.Subject.CommonName, Subject: c.Subject.String(), DER: string(c.Raw)}
}
