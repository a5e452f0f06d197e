package transport

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
	"github.com/lacewing-mqtt/lacewing/internal/certname"
)

// TLS holds the TLS settings of a listener. The files are in PEM or DER format.
type TLS struct {
	// Origin optionally says where these settings come from, such as "listener.ssl.external". The driver does not use it.
	Origin   string
	CertFile string // one or more server certificates, and any intermediate certificates
	KeyFile  string // the private key of each server certificate
	// Others are the files of additional certificates. A client gets the first certificate that matches the server
	// name that it asks for and has a key type that it supports.
	Others []KeyPair
	// OnDemand, if set, is like one more of Others, whose files need not exist yet.
	OnDemand *OnDemand
	// ACME, if set, answers the TLS-ALPN-01 challenge. With UseIssued, its certificates take the place of the files as
	// soon as it has any. A reload adopts renewed ones.
	ACME      ACME
	UseIssued bool
	// CAFile holds the CA certificates that client certificates are verified against. If it is empty, the system's
	// are used. It also supplies intermediate certificates that CertFile lacks.
	CAFile string
	// Verify requests a client certificate and verifies it if one is sent. RequireCert also rejects clients that send
	// none, and implies Verify.
	Verify, RequireCert bool
	// VerifyConnection, if set, can reject a handshake after the usual checks; see [tls.Config].
	VerifyConnection func(tls.ConnectionState) error
	// MinVersion and MaxVersion are constants such as tls.VersionTLS12. The defaults are TLS 1.2 and the newest
	// version.
	MinVersion, MaxVersion uint16
	// Ciphers lists the cipher suites for TLS 1.2 and older, by IANA or OpenSSL name. The default is Go's list, plus
	// the suites that legacy clients need if MinVersion is below TLS 1.2. TLS 1.3 suites are not configurable.
	Ciphers []string
	// NoTickets disables session resumption.
	NoTickets bool
	// MaxRecordSize limits the plaintext bytes in each record of application data, and the size of session tickets. 0 means
	// the 16 KiB of TLS. A client that announces a lower limit gets that limit.
	MaxRecordSize int
}

// A KeyPair names a certificate chain file and its private key file.
type KeyPair struct{ CertFile, KeyFile string }

// OnDemand is a certificate that is created when the first client connects that supports no other one.
type OnDemand struct {
	KeyPair
	// Create writes the files, and reports whether it has succeeded. It is called at most once for each loaded
	// configuration. Other handshakes may have to wait for it.
	Create func() bool
}

// certificates holds the current TLS configuration, which is replaced atomically.
type certificates struct {
	now atomic.Pointer[tls.Config]
}

func loadCertificates(o TLS) (*certificates, error) {
	c := &certificates{}
	return c, c.replace(o)
}

// replace loads a new configuration from o. After an error nothing has changed.
func (c *certificates) replace(o TLS) error {
	cfg, err := o.Renew(c.now.Load())
	if err != nil {
		return err
	}
	c.now.Store(cfg)
	return nil
}

// config returns the configuration for a new handshake. Session tickets are bound to one configuration, so after a
// reload, possibly with another CA, every client must present its certificate again.
func (c *certificates) config() *tls.Config { return c.now.Load() }

// Renew is like Config for a server whose configuration is current, which may be nil. It also rejects a certificate
// chain that is a truncated copy of the current one.
func (o TLS) Renew(current *tls.Config) (*tls.Config, error) {
	cfg, err := o.Config()
	if err != nil || current == nil || len(o.issued()) > 0 {
		return cfg, err
	}
	for _, was := range current.Certificates {
		for _, next := range cfg.Certificates {
			if err := certfile.CheckReplacement(was, next); err != nil {
				return nil, fmt.Errorf("certificate file %s: %w", o.CertFile, err)
			}
		}
	}
	return cfg, nil
}

// RenewKeyPair is like Renew, but keeps the CAs that current trusts, and returns current itself if it already has the certificates of
// the files. It is for unattended reloads, so it also refuses to replace valid certificates with one that is outside its dates or
// is not for servers.
func (o TLS) RenewKeyPair(current *tls.Config) (*tls.Config, error) {
	cfg, err := o.Renew(current)
	if err != nil {
		return nil, err
	}
	isSameChain := func(a, b tls.Certificate) bool { return slices.EqualFunc(a.Certificate, b.Certificate, bytes.Equal) }
	if slices.EqualFunc(current.Certificates, cfg.Certificates, isSameChain) {
		return current, nil
	}
	if err := checkServable(cfg.Certificates); err != nil && checkServable(current.Certificates) == nil {
		return nil, fmt.Errorf("certificate file %s: %w", o.CertFile, err)
	}
	cfg.ClientCAs = current.ClientCAs
	return cfg, nil
}

// checkServable returns an error if every client that verifies one of the certificates rejects it.
func checkServable(certs []tls.Certificate) error {
	now := time.Now()
	for _, c := range certs {
		if now.Before(c.Leaf.NotBefore) || now.After(c.Leaf.NotAfter) {
			return fmt.Errorf("the new certificate is valid only from %s to %s", c.Leaf.NotBefore.UTC().Format(time.RFC3339), c.Leaf.NotAfter.UTC().Format(time.RFC3339))
		}
		if !certfile.IsForServers(c.Leaf) {
			return errors.New("the new certificate is not for servers: its extended key usage lacks serverAuth")
		}
	}
	return nil
}

// Config loads the files and returns a server configuration.
func (o TLS) Config() (*tls.Config, error) {
	if o.CertFile == "" || o.KeyFile == "" {
		return nil, errors.New("tls: a certificate file and a key file are required")
	}
	files, pending := append([]KeyPair{{o.CertFile, o.KeyFile}}, o.Others...), false
	certs := o.issued()
	if len(certs) > 0 {
		files = nil
	}
	if o.OnDemand != nil && !slices.ContainsFunc(certs, isRSA) {
		_, err := os.Stat(o.OnDemand.CertFile)
		if pending = errors.Is(err, fs.ErrNotExist); !pending {
			files = append(files, o.OnDemand.KeyPair)
		}
	}
	for _, p := range files {
		pairs, err := certfile.LoadPairs(p.CertFile, p.KeyFile, o.CAFile)
		if err != nil {
			return nil, err
		}
		certs = append(certs, pairs...)
	}
	cfg := &tls.Config{
		MinVersion:             o.MinVersion,
		MaxVersion:             o.MaxVersion,
		SessionTicketsDisabled: o.NoTickets,
		VerifyConnection:       o.VerifyConnection,
	}
	setCertificates(cfg, certs)
	if pending {
		o.createOnDemand(cfg)
	}
	o.adaptToClients(cfg)
	if o.ACME != nil {
		o.answerChallenges(cfg)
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

// setCertificates makes cfg choose among certs.
func setCertificates(cfg *tls.Config, certs []tls.Certificate) {
	cfg.Certificates = certs
	if len(certs) > 1 { // crypto/tls calls this if the client sends a server name, and otherwise chooses by key type
		cfg.GetCertificate = func(h *tls.ClientHelloInfo) (*tls.Certificate, error) {
			return cmp.Or(usable(h, certs), &certs[0]), nil
		}
	}
}

// createOnDemand makes cfg create and use o.OnDemand if it has no usable certificate. That takes a second configuration,
// because crypto/tls does not call GetCertificate for a client that sends no server name, as many old devices do.
func (o TLS) createOnDemand(cfg *tls.Config) {
	extended := sync.OnceValues(func() (*tls.Config, error) {
		if !o.OnDemand.Create() {
			return cfg, nil // the handshake fails with its own cause, which may be another one
		}
		pairs, err := certfile.LoadPairs(o.OnDemand.CertFile, o.OnDemand.KeyFile, o.CAFile)
		if err != nil {
			return nil, err
		}
		next := cfg.Clone()
		setCertificates(next, slices.Concat(cfg.Certificates, pairs))
		return next, nil
	})
	cfg.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		if usable(h, cfg.Certificates) != nil {
			return nil, nil // selects cfg itself
		}
		return extended()
	}
}

// usable returns the first certificate that is valid for the requested server name and whose key type the client
// supports. If there is none, the key type alone decides, because many devices do not check the name. The result may be nil.
func usable(h *tls.ClientHelloInfo, certs []tls.Certificate) *tls.Certificate {
	nameless := *h
	nameless.ServerName = ""
	for _, hello := range []*tls.ClientHelloInfo{h, &nameless} {
		for i := range certs {
			if hello.SupportsCertificate(&certs[i]) == nil {
				return &certs[i]
			}
		}
	}
	return nil
}

// oldSuites returns all cipher suites except RC4. Clients limited to TLS 1.1 often support only RSA key exchange or
// 3DES, which Go disables by default.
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

// CipherSuite looks up a cipher suite for TLS 1.2 or older by its IANA name (TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256)
// or its OpenSSL name (ECDHE-RSA-AES128-GCM-SHA256). It includes the suites that Go considers insecure, because an
// operator who names one needs it.
func CipherSuite(name string) (id uint16, ok bool) {
	for _, list := range [][]*tls.CipherSuite{tls.CipherSuites(), tls.InsecureCipherSuites()} {
		for _, s := range list {
			// OpenSSL has no other names for the suites of TLS 1.3. Its AES128-GCM-SHA256 is TLS_RSA_WITH_AES_128_GCM_SHA256.
			older := slices.Contains(s.SupportedVersions, tls.VersionTLS12)
			if strings.EqualFold(s.Name, name) || older && strings.EqualFold(openSSLName(s.Name), name) {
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
	s = strings.TrimPrefix(s, "RSA_WITH_") // OpenSSL names omit plain RSA key exchange
	s = strings.Replace(s, "_WITH_", "_", 1)
	s = strings.Replace(s, "3DES_EDE_CBC", "DES_CBC3", 1)
	s = strings.NewReplacer("AES_128_CBC", "AES128", "AES_256_CBC", "AES256", "AES_128", "AES128", "AES_256", "AES256",
		"CHACHA20_POLY1305_SHA256", "CHACHA20_POLY1305").Replace(s)
	return strings.ReplaceAll(s, "_", "-")
}

// recordPeerCert stores the verified client certificate in info. A certificate from a PROXY header takes precedence,
// because the TLS peer is then the load balancer.
func (c *certificates) recordPeerCert(info *engine.ConnInfo, cs tls.ConnectionState) {
	if info.PeerCert == nil && len(cs.VerifiedChains) > 0 {
		info.PeerCert = peerCertOf(cs.VerifiedChains[0][0])
		info.PeerCert.Trust = certfile.NewTrust(cs.VerifiedChains[0], func() *x509.CertPool { return c.config().ClientCAs })
		if info.ProxyEndsTLS { // the certificate is the load balancer's, whose names must not identify its clients
			info.PeerCert.AltNames = certname.AltNames{}
		}
	}
}

// peerCertOf extracts the fields of a client certificate that the engine uses.
func peerCertOf(c *x509.Certificate) *engine.PeerCert {
	subject := certname.Parse(c.Raw)
	first, last := subject.CommonNames()
	return &engine.PeerCert{CommonName: last, FirstCommonName: first, Subject: subject.DN(), AltNames: certname.ParseAltNames(c.Raw), DER: string(c.Raw)}
}
