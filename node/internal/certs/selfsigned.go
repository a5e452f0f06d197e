package certs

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
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
)

// useSelfSigned points t at the node's self-signed certificates: one with an ECDSA key, which is small and fast,
// and one with an RSA key for older devices that support nothing else.
func (s Source) useSelfSigned(t *transport.TLS) error {
	t.CertFile, t.KeyFile = filepath.Join(s.Dir, "cert.pem"), filepath.Join(s.Dir, "key.pem")
	if err := ensureSelfSigned(t.CertFile, t.KeyFile, s.Host, newECDSA); err != nil {
		return fmt.Errorf("create a self-signed certificate: %w", err)
	}
	t.Fallback = s.loadRSA
	return nil
}

// loadRSA returns the self-signed RSA certificate, and creates it if necessary. It is not created at startup, because an RSA key
// takes more CPU time than the rest of a start, and few nodes ever need one.
func (s Source) loadRSA() (pairs []tls.Certificate) {
	certFile, keyFile := filepath.Join(s.Dir, "cert-rsa.pem"), filepath.Join(s.Dir, "key-rsa.pem")
	err := ensureSelfSigned(certFile, keyFile, s.Host, newRSA)
	if err == nil {
		pairs, err = certfile.LoadPairs(certFile, keyFile, "")
	}
	if err != nil { // the operator may have mounted a read-only directory with cert.pem and key.pem
		s.Log.Warn("cannot use an RSA certificate for older devices: fix the cause and reload the certificates", "err", err)
	}
	return pairs
}

func newECDSA() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }
func newRSA() (crypto.Signer, error)   { return rsa.GenerateKey(rand.Reader, 2048) }

const selfSignedName = "Lacewing self-signed"

// releaseYear is the earliest plausible year. A board without a clock battery starts in 1970,
// and its certificate must still be valid after the clock has been set.
const releaseYear = 2026

// isExpiredSelfSigned reports whether a file has an expired certificate that the node made.
// An operator's certificate in the same place is never replaced.
func isExpiredSelfSigned(certFile string) bool {
	chain, err := certfile.LoadAuthorities(certFile)
	return err == nil && chain[0].Issuer.CommonName == selfSignedName && time.Now().After(chain[0].NotAfter)
}

// creating keeps two listeners from writing the key of one pair and the certificate of another.
var creating sync.Mutex

// ensureSelfSigned creates a private key and a certificate for this machine, unless a valid pair exists. The
// certificate provides encryption for trials. Clients that verify the server need one from a CA.
func ensureSelfSigned(certFile, keyFile, host string, newKey func() (crypto.Signer, error)) error {
	creating.Lock()
	defer creating.Unlock()
	if checkReadable(certFile) == nil && checkReadable(keyFile) == nil && !isExpiredSelfSigned(certFile) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(certFile), 0o700); err != nil {
		return err
	}
	key, err := newKey()
	if err != nil {
		return err
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return err
	}
	name, _ := os.Hostname() // on error, the loopback names suffice
	t := &x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{CommonName: selfSignedName, Organization: []string{"Lacewing"}},
		NotBefore:    time.Now().Add(-time.Hour),
		NotAfter:     time.Date(max(time.Now().Year(), releaseYear)+10, time.December, 31, 0, 0, 0, 0, time.UTC),
		KeyUsage:     x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment, // the latter is for RSA key exchange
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
		return err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	if err := atomicfile.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600); err != nil {
		return err
	}
	return atomicfile.WriteFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), 0o644)
}
