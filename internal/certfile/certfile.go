// Package certfile loads certificates, private keys and CA files for every TLS server and
// client of the broker.
//
// The loaders of the standard library skip PEM blocks that they cannot read, so a truncated
// chain loads without an error. This package loads a file completely or returns an error that
// names the cause. It accepts any mix of PEM (see [Blocks]) and DER, and a chain in any order.
package certfile

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
)

// LoadPairs loads one or more certificates, each with its chain and its private key, in the order of certFile.
// Intermediate certificates that certFile lacks are taken from caFile, which may be "".
func LoadPairs(certFile, keyFile, caFile string) ([]tls.Certificate, error) {
	certs, err := load("certificate file", certFile, parseBundle)
	if err != nil {
		return nil, err
	}
	keys, err := LoadKeys(keyFile)
	if err != nil {
		return nil, err
	}
	var authorities []*x509.Certificate
	if caFile != "" {
		if authorities, err = LoadAuthorities(caFile); err != nil {
			return nil, err
		}
	}
	pairs, err := certs.pairs(keys, authorities)
	if err != nil {
		return nil, fmt.Errorf("certificate file %s and key file %s: %w", certFile, keyFile, err)
	}
	return pairs, nil
}

// LoadKeys loads the private keys of a file, at least one.
func LoadKeys(keyFile string) ([]crypto.Signer, error) {
	return load("key file", keyFile, parseKeys)
}

// ParsePairs is LoadPairs for the contents of the two files.
func ParsePairs(cert, key []byte) ([]tls.Certificate, error) {
	certs, err := parseBundle(cert)
	if err != nil {
		return nil, fmt.Errorf("certificate file: %w", err)
	}
	keys, err := parseKeys(key)
	if err != nil {
		return nil, fmt.Errorf("key file: %w", err)
	}
	return certs.pairs(keys, nil)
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

// Unused describes the parts of a CA file that LoadAuthorities leaves out.
type Unused struct {
	CRLs        bool  // the file contains revocation lists
	Unsupported error // why its first unsupported certificate cannot be used, or nil
}

// UnusedParts returns what LoadAuthorities leaves out of a CA file. It returns nothing for a file that cannot be loaded.
func UnusedParts(caFile string) Unused {
	b, _ := load("CA file", caFile, parseBundle) // LoadAuthorities reports the error
	return Unused{CRLs: b.hasCRL, Unsupported: b.reason}
}

// parseKeys returns the private keys of a file, at least one.
func parseKeys(data []byte) (keys []crypto.Signer, err error) {
	blocks, err := parts(data, "private key")
	if err != nil {
		return nil, err
	}
	for _, b := range blocks {
		switch {
		case !strings.HasSuffix(b.Type, typeKey):
			continue
		case strings.Contains(b.Type+b.Headers["Proc-Type"], "ENCRYPTED"):
			return nil, errEncrypted
		case b.Type == "OPENSSH PRIVATE KEY":
			return nil, errors.New("it contains an OpenSSH key; convert it with: ssh-keygen -p -m PKCS8 -f FILE")
		}
		key, err := parseDERKey(b.Bytes)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, explainBlocks(blocks, "private key")
	}
	return keys, nil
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
	hasCRL      bool
}

func parseBundle(data []byte) (bundle, error) {
	blocks, err := parts(data, "certificate")
	if err != nil {
		return bundle{}, err
	}
	var b bundle
	for i, block := range blocks {
		b.hasCRL = b.hasCRL || block.Type == typeCRL
		if block.Type != typeCertificate {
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
