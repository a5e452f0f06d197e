package testkit

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"path/filepath"
	"testing"
	"time"
)

// Cert is an X.509 certificate with its private key.
type Cert struct {
	*x509.Certificate
	Key *ecdsa.PrivateKey
}

// NewCA returns a self-signed certificate authority.
func NewCA(t testing.TB) *Cert {
	t.Helper()
	return SelfSigned(t, CATemplate("test CA"))
}

// CATemplate describes a root or intermediate certificate authority.
func CATemplate(name string) x509.Certificate {
	return x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
}

// LeafTemplate describes a certificate that both a client and a server on the loopback interface can use.
func LeafTemplate(name string) x509.Certificate {
	return x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
}

// SelfSigned makes a certificate that its own key signs. Unless the template sets NotAfter, the certificate is valid
// from an hour ago for a year.
func SelfSigned(t testing.TB, template x509.Certificate) *Cert {
	t.Helper()
	return issue(t, template, nil)
}

// Issue makes a certificate that c signs. Its validity is as for [SelfSigned].
func (c *Cert) Issue(t testing.TB, template x509.Certificate) *Cert {
	t.Helper()
	return issue(t, template, c)
}

func issue(t testing.TB, template x509.Certificate, issuer *Cert) *Cert {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	Must(t, err)
	if template.NotAfter.IsZero() {
		template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
	}
	if issuer == nil {
		issuer = &Cert{&template, key}
	}
	der, err := x509.CreateCertificate(rand.Reader, &template, issuer.Certificate, key.Public(), issuer.Key)
	Must(t, err)
	cert, err := x509.ParseCertificate(der)
	Must(t, err)
	return &Cert{cert, key}
}

// PEM returns the certificate in PEM format.
func (c *Cert) PEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
}

// KeyPEM returns the private key in PEM-encoded PKCS #8 format.
func (c *Cert) KeyPEM() []byte {
	der, err := x509.MarshalPKCS8PrivateKey(c.Key)
	if err != nil {
		panic(err) // a P-256 key can always be encoded
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

// TLS returns the certificate for [tls.Config.Certificates].
func (c *Cert) TLS() []tls.Certificate {
	return []tls.Certificate{{Certificate: [][]byte{c.Raw}, PrivateKey: c.Key, Leaf: c.Certificate}}
}

// Pool returns a pool that trusts only this certificate.
func (c *Cert) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(c.Certificate)
	return pool
}

// Write writes cert.pem and key.pem into dir and returns their paths.
func (c *Cert) Write(t testing.TB, dir string) (certFile, keyFile string) {
	t.Helper()
	return WriteFile(t, filepath.Join(dir, "cert.pem"), c.PEM()), WriteFile(t, filepath.Join(dir, "key.pem"), c.KeyPEM())
}

// Certificates returns a new directory with ca.pem, and with cert.pem and key.pem that this CA issued for 127.0.0.1.
func Certificates(t testing.TB) string {
	t.Helper()
	dir, ca := t.TempDir(), NewCA(t)
	WriteFile(t, filepath.Join(dir, "ca.pem"), ca.PEM())
	ca.Issue(t, LeafTemplate("127.0.0.1")).Write(t, dir)
	return dir
}
