package node

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/certfile"
)

// tlsVersions turns the names of TLS versions into the lowest and the highest;
// 0 is left to the library.
func tlsVersions(names []string) (low, high uint16) {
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

func readable(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	return f.Close()
}

// Small and quick for those who know it, and what older devices have alone.
func newECDSA() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }
func newRSA() (crypto.Signer, error)   { return rsa.GenerateKey(rand.Reader, 2048) }

const selfSignedName = "Lacewing self-signed"

// releaseYear is the earliest plausible year. A board without a clock battery starts in 1970,
// and its certificate must still be valid after the clock has been set.
const releaseYear = 2026

// isExpiredSelfSigned reports whether a file has an expired certificate that the node made.
// An operator's certificate in the same place is never replaced.
func isExpiredSelfSigned(certFile string) bool {
	certs, err := certfile.LoadAuthorities(certFile)
	return err == nil && certs[0].Issuer.CommonName == selfSignedName && time.Now().After(certs[0].NotAfter)
}

// ensureSelfSigned makes a private key and a certificate for this machine where
// there is none yet, or its own has expired. It is good for encryption and for trying things out; clients
// that check the server need a certificate of the operator's.
func ensureSelfSigned(certFile, keyFile, host string, newKey func() (crypto.Signer, error)) error {
	if readable(certFile) == nil && readable(keyFile) == nil && !isExpiredSelfSigned(certFile) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(certFile), 0o700); err != nil {
		return fmt.Errorf("self-signed certificate: %w", err)
	}
	key, err := newKey()
	if err != nil {
		return fmt.Errorf("self-signed certificate: %w", err)
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return fmt.Errorf("self-signed certificate: %w", err)
	}
	name, _ := os.Hostname() // without one the loopback names do
	t := &x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{CommonName: selfSignedName, Organization: []string{"Lacewing"}},
		NotBefore:    time.Now().Add(-time.Hour),
		NotAfter:     time.Date(max(time.Now().Year(), releaseYear)+10, time.December, 31, 0, 0, 0, 0, time.UTC),
		KeyUsage:     x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment, // the latter for keys exchanged by RSA
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		DNSNames:     []string{"localhost"},
		IPAddresses:  []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback},
	}
	for _, h := range []string{name, host} {
		if ip := net.ParseIP(h); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else if h != "" {
			t.DNSNames = append(t.DNSNames, h)
		}
	}
	cert, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return fmt.Errorf("self-signed certificate: %w", err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return fmt.Errorf("self-signed certificate: %w", err)
	}
	if err := writeFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600); err != nil {
		return fmt.Errorf("self-signed certificate: %w", err)
	}
	if err := writeFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), 0o644); err != nil {
		return fmt.Errorf("self-signed certificate: %w", err)
	}
	return nil
}
