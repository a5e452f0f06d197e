package backend

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
)

// Address parses the address of a server: HOST, HOST:PORT, a port on this machine, or the path of a Unix socket. port
// is the default port.
func Address(text string, port int) (string, error) {
	host, number := strings.TrimSpace(text), strconv.Itoa(port)
	if strings.HasPrefix(host, "/") {
		return host, nil
	}
	if _, err := strconv.Atoi(host); err == nil {
		host, number = "127.0.0.1", host
	} else if h, p, err := net.SplitHostPort(host); err == nil {
		host, number = h, p
	} else {
		host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
	}
	if n, err := strconv.Atoi(number); err != nil || n < 1 || n > 65535 || host == "" || strings.ContainsAny(host, "/@ ") {
		return "", fmt.Errorf("%q is not an address such as 10.0.0.1:%d", text, port)
	}
	return net.JoinHostPort(host, number), nil
}

// VerifyDoc describes the values of the key verify.
const VerifyDoc = "verify_peer checks the server's certificate and host name. verify_ca checks only the certificate. verify_none accepts any " +
	"certificate, so an attacker on the network can read and change the traffic."

// TLSKeys returns the keys for a plugin's TLS connections to its server. prefix begins their names, such as
// "auth.redis.ssl".
func TLSKeys(plugin, prefix string) []config.Key {
	return []config.Key{
		{
			Name: prefix + ".cacertfile", Type: config.String, Plugin: plugin,
			Doc: "CA certificates that the server's certificate must chain to, in PEM format. If unset, the system's CAs are used. Intermediate certificates in this file also complete the chain of certfile.",
		},
		{
			Name: prefix + ".certfile", Type: config.String, Plugin: plugin,
			Doc: "Client certificate to present to the server, in PEM format. It is read for each connection, so a renewal needs no restart.",
		},
		{
			Name: prefix + ".keyfile", Type: config.String, Plugin: plugin,
			Doc: "Private key of the client certificate, in PEM format.",
		},
		{
			Name: prefix + ".verify", Type: config.Enum, Enum: []string{"verify_peer", "verify_ca", "verify_none"}, Plugin: plugin,
			Doc: VerifyDoc + " If this key is empty, it is verify_peer. With the configuration of EMQ or EMQX, it is then verify_ca if cacertfile is set, and otherwise verify_none.",
		},
		{
			Name: prefix + ".server_name_indication", Type: config.String, Plugin: plugin,
			Doc: "Host name to expect in the server's certificate, if it differs from the host in the server's address.",
		},
	}
}

// VerifiedTLSKeys is like TLSKeys, but verify defaults to verify_peer. With EMQ's configuration files it stays empty,
// because EMQ did not verify certificates.
func VerifiedTLSKeys(plugin, prefix string) []config.Key {
	keys := TLSKeys(plugin, prefix)
	for i := range keys {
		if k := &keys[i]; k.Name == prefix+".verify" {
			k.Default, k.Compat = "verify_peer", map[config.Release]string{config.Release2: "", config.Release3: ""}
			k.Doc = VerifyDoc + " If this key is empty, as in EMQ's files, it is verify_ca if cacertfile is set, and otherwise verify_none."
		}
	}
	return keys
}

// TLS builds a client configuration from the keys of TLSKeys. If ServerName is empty, the dialer must set it.
func TLS(cfg *config.Config, prefix string) (*tls.Config, error) {
	c := &tls.Config{
		ServerName:         cfg.String(prefix + ".server_name_indication"),
		InsecureSkipVerify: cfg.String(prefix+".verify") != "verify_peer",
	}
	ca := cfg.Path(prefix + ".cacertfile")
	if ca != "" {
		var err error
		if c.RootCAs, err = certfile.LoadPool(ca); err != nil {
			return nil, fmt.Errorf("%s.cacertfile: %w", prefix, err)
		}
	}
	if verify := cfg.String(prefix + ".verify"); c.RootCAs != nil && verify == "" || verify == "verify_ca" {
		c.VerifyConnection = func(s tls.ConnectionState) error {
			_, err := verifyChain(c.RootCAs, s.PeerCertificates)
			return err
		}
	}
	cert, key := cfg.Path(prefix+".certfile"), cfg.Path(prefix+".keyfile")
	if cert == "" && key == "" {
		return c, nil
	}
	load := func() (*tls.Certificate, error) {
		pairs, err := certfile.LoadPairs(cert, key, ca)
		if err == nil && len(pairs) > 1 {
			err = fmt.Errorf("%s has %d certificates with a private key; keep only the one for this server", cert, len(pairs))
		}
		if err != nil {
			return nil, fmt.Errorf("client certificate of %s: %w", prefix, err)
		}
		return &pairs[0], nil
	}
	if cert == "" || key == "" {
		return nil, errors.New(prefix + ".certfile and " + prefix + ".keyfile must be set together")
	}
	if _, err := load(); err != nil {
		return nil, err
	}
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return load() }
	return c, nil
}

// AuthTLS is [TLS] for an authentication plugin. Its server decides who gets in, so only a stated value, or the defaults of EMQ and EMQX,
// can skip a part of the check.
func AuthTLS(cfg *config.Config, prefix string) (*tls.Config, error) {
	c, err := TLS(cfg, prefix)
	if err == nil && cfg.String(prefix+".verify") == "" && !cfg.HasOriginalDefaults() {
		c.InsecureSkipVerify, c.VerifyConnection = false, nil
	}
	return c, err
}

// AcceptCommonName makes c verify the server's chain and name as OpenSSL does: a certificate without DNS names may have the host name, but
// not an IP address, as its common name.
func AcceptCommonName(c *tls.Config, host string) {
	host = cmp.Or(c.ServerName, host)
	c.InsecureSkipVerify = true // the following replaces Go's check
	c.VerifyConnection = func(s tls.ConnectionState) error {
		chains, err := verifyChain(c.RootCAs, s.PeerCertificates)
		if err != nil {
			return err
		}
		leaf := *s.PeerCertificates[0]
		limitsNames := func(ca *x509.Certificate) bool { return len(ca.PermittedDNSDomains)+len(ca.ExcludedDNSDomains) > 0 }
		if len(leaf.DNSNames) == 0 && !slices.ContainsFunc(chains[0], limitsNames) { // Go has not checked the common name against such limits
			leaf.DNSNames = []string{leaf.Subject.CommonName}
		}
		if err := leaf.VerifyHostname(host); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
		}
		return nil
	}
}

// verifyChain verifies a certificate chain without checking the host name. Existing EMQ configurations often address a
// server by a name that its certificate lacks.
func verifyChain(roots *x509.CertPool, chain []*x509.Certificate) ([][]*x509.Certificate, error) {
	o := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	for _, c := range chain[1:] {
		o.Intermediates.AddCert(c)
	}
	verified, err := chain[0].Verify(o)
	if err != nil {
		return nil, &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
	}
	return verified, nil
}
