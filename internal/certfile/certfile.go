// Package certfile loads certificates, private keys and CA files for every TLS server and
// client of the broker.
//
// The loaders of the standard library skip PEM blocks that they cannot read, so a truncated
// chain loads without an error. This package loads a file completely or returns an error that
// names the cause. It accepts PEM (see [Blocks]) and DER, and a chain in any order.
package certfile

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// LoadPair loads a certificate with its chain and its private key. Intermediate certificates
// that certFile lacks are taken from caFile, which may be "".
func LoadPair(certFile, keyFile, caFile string) (tls.Certificate, error) {
	certs, err := load("certificate file", certFile, parseBundle)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := load("key file", keyFile, ParseKey)
	if err != nil {
		return tls.Certificate{}, err
	}
	var authorities []*x509.Certificate
	if caFile != "" {
		if authorities, err = load("CA file", caFile, ParseCertificates); err != nil {
			return tls.Certificate{}, err
		}
	}
	pair, err := certs.pair(key, authorities)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("certificate file %s and key file %s: %w", certFile, keyFile, err)
	}
	return pair, nil
}

// ParsePair is LoadPair for the contents of the two files.
func ParsePair(cert, key []byte) (tls.Certificate, error) {
	certs, err := parseBundle(cert)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("certificate file: %w", err)
	}
	signer, err := ParseKey(key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("key file: %w", err)
	}
	return certs.pair(signer, nil)
}

// LoadPool loads the certificate authorities of a CA file.
func LoadPool(caFile string) (*x509.CertPool, error) {
	certs, err := LoadAuthorities(caFile)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	for _, c := range certs {
		pool.AddCert(c)
	}
	return pool, nil
}

// LoadAuthorities returns the certificates of a CA file.
func LoadAuthorities(caFile string) ([]*x509.Certificate, error) {
	return load("CA file", caFile, ParseCertificates)
}

// ParseCertificates returns the certificates of a file in their order, at least one. It leaves
// out intact certificates that crypto/x509 does not support, such as those on a Brainpool
// curve: one of them must not make a whole CA bundle unusable.
func ParseCertificates(data []byte) ([]*x509.Certificate, error) {
	b, err := parseBundle(data)
	return b.certs, err
}

// ParseKey returns the first private key of a file.
func ParseKey(data []byte) (crypto.Signer, error) {
	blocks, err := Blocks(data)
	if err != nil {
		return nil, err
	}
	if len(blocks) == 0 {
		if key, err := parseDERKey(data); err == nil {
			return key, nil
		}
		return nil, explainBinary(data, "private key")
	}
	for _, b := range blocks {
		switch {
		case !strings.HasSuffix(b.Type, "PRIVATE KEY"):
		case strings.Contains(b.Type+b.Headers["Proc-Type"], "ENCRYPTED"):
			return nil, errEncrypted
		case b.Type == "OPENSSH PRIVATE KEY":
			return nil, errors.New("contains an OpenSSH key; convert it with: ssh-keygen -p -m PKCS8 -f FILE")
		default:
			return parseDERKey(b.Bytes)
		}
	}
	return nil, explainBlocks(blocks, "private key")
}

func parseDERKey(der []byte) (crypto.Signer, error) {
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key, nil
	}
	key, _ := x509.ParsePKCS8PrivateKey(der) // its error would describe only one of the three formats
	if signer, ok := key.(crypto.Signer); ok {
		return signer, nil
	}
	return nil, errors.New("the private key is damaged or of an unsupported type; use RSA, ECDSA on a NIST curve, or Ed25519")
}

// bundle is the certificates of one file.
type bundle struct {
	certs       []*x509.Certificate
	unsupported [][]byte // intact, but rejected by crypto/x509
	reason      error    // why the first of those was rejected
}

func parseBundle(data []byte) (bundle, error) {
	blocks, err := Blocks(data)
	if err != nil {
		return bundle{}, err
	}
	if len(blocks) == 0 {
		certs, err := x509.ParseCertificates(data)
		if err != nil || len(certs) == 0 {
			return bundle{}, explainBinary(data, "certificate")
		}
		return bundle{certs: certs}, nil
	}
	var b bundle
	for i, block := range blocks {
		if block.Type != "CERTIFICATE" {
			continue
		}
		switch cert, err := x509.ParseCertificate(block.Bytes); {
		case err == nil:
			b.certs = append(b.certs, cert)
		case !isSequence(block.Bytes):
			return bundle{}, fmt.Errorf("the certificate in PEM block %d is damaged or truncated", i+1)
		default:
			b.unsupported = append(b.unsupported, block.Bytes)
			if b.reason == nil {
				b.reason = fmt.Errorf("the certificate in PEM block %d is not supported: %w", i+1, err)
			}
		}
	}
	switch {
	case len(b.certs) > 0:
		return b, nil
	case b.reason != nil:
		return bundle{}, b.reason
	}
	return bundle{}, explainBlocks(blocks, "certificate")
}

// pair finds the certificate that belongs to key and puts its chain in order.
func (b bundle) pair(key crypto.Signer, authorities []*x509.Certificate) (tls.Certificate, error) {
	leaf := slices.IndexFunc(b.certs, func(c *x509.Certificate) bool {
		public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return ok && public.Equal(key.Public())
	})
	if leaf < 0 {
		return tls.Certificate{}, errors.Join(errors.New("the private key does not match the certificate"), b.reason)
	}
	pair := tls.Certificate{PrivateKey: key, Leaf: b.certs[leaf]}
	for _, c := range buildChain(pair.Leaf, b.certs, authorities) {
		pair.Certificate = append(pair.Certificate, c.Raw)
	}
	pair.Certificate = append(pair.Certificate, b.unsupported...)
	return pair, nil
}

// load reads and parses a file. Its errors name the file.
func load[T any](what, name string, parse func([]byte) (T, error)) (v T, err error) {
	data, err := os.ReadFile(name)
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathErr.Err
	}
	if err == nil {
		v, err = parse(data)
	}
	if err != nil {
		return v, fmt.Errorf("%s %s: %w", what, name, err)
	}
	return v, nil
}
