package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
)

// useSelfSigned points t at the node's self-signed certificates: one with an ECDSA key, which is small and fast,
// and one with an RSA key for older devices that support nothing else. The RSA key is created on demand, because it
// takes more CPU time than the rest of a start, and few nodes ever need it.
func (s Source) useSelfSigned(t *transport.TLS) error {
	t.CertFile, t.KeyFile = filepath.Join(s.Dir, "cert.pem"), filepath.Join(s.Dir, "key.pem")
	if err := s.ensureSelfSigned(t.CertFile, t.KeyFile, newECDSA); err != nil {
		if _, isSystem := errors.AsType[*fs.PathError](err); !isSystem {
			err = s.adviseRepair(err)
		}
		return fmt.Errorf("create a self-signed certificate: %w", err)
	}
	if _, err := certfile.LoadPairs(t.CertFile, t.KeyFile, ""); err != nil {
		if !errors.Is(err, fs.ErrPermission) {
			err = s.adviseRepair(err)
		}
		return configError("the default TLS certificate cannot be used", err)
	}
	files := transport.KeyPair{CertFile: filepath.Join(s.Dir, "cert-rsa.pem"), KeyFile: filepath.Join(s.Dir, "key-rsa.pem")}
	create := func() bool {
		err := s.ensureSelfSigned(files.CertFile, files.KeyFile, newRSA)
		if err != nil { // not fatal: the operator may have mounted a read-only directory with cert.pem and key.pem
			s.Log.Warn("cannot create an RSA certificate for older devices", "err", err)
		} else if _, err = certfile.LoadPairs(files.CertFile, files.KeyFile, ""); err != nil {
			s.Log.Warn("cannot use the RSA certificate for older devices: delete both files and restart the node to get a new one",
				"certificate", files.CertFile, "key", files.KeyFile, "err", err)
		}
		return err == nil
	}
	if _, err := os.Lstat(files.CertFile); errors.Is(err, fs.ErrNotExist) || create() { // an existing certificate may have to be renewed
		t.OnDemand = &transport.OnDemand{KeyPair: files, Create: create}
	}
	return nil
}

func (s Source) adviseRepair(err error) error {
	return fmt.Errorf(`%w; to get a new self-signed one, run "lacewing ctl store repair --data-dir %s"`, err, shell.Quote(filepath.Dir(s.Dir)))
}

func newECDSA() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }
func newRSA() (crypto.Signer, error)   { return rsa.GenerateKey(rand.Reader, 2048) }

// SelfSignedName is the subject and the issuer of those certificates.
const SelfSignedName = "Lacewing self-signed"

// releaseYear is the earliest plausible year. A board without a clock battery starts in 1970,
// and its certificate must still be valid after the clock has been set.
const releaseYear = 2026

// isBlank reports whether a file is missing or empty, so that writing it destroys nothing. A dangling symbolic link is neither,
// because its volume may not be mounted yet.
func isBlank(name string) bool {
	info, err := os.Lstat(name)
	return errors.Is(err, fs.ErrNotExist) || (err == nil && info.Mode().IsRegular() && info.Size() == 0)
}

// reasonToReplace says why an earlier certificate must be replaced, or returns "". Only a certificate that the node made
// is ever replaced. The listener reports files that are unreadable or damaged.
func reasonToReplace(certFile, keyFile string) string {
	switch chain, err := certfile.LoadAuthorities(certFile); {
	case isBlank(certFile) && !isBlank(keyFile):
		return "its file is missing or empty"
	case err != nil || chain[0].Issuer.CommonName != SelfSignedName:
		return ""
	case isBlank(keyFile):
		return "its key file is missing or empty"
	case time.Now().After(chain[0].NotAfter):
		return "it has expired"
	}
	return ""
}

// creating keeps two listeners from writing the key of one pair and the certificate of another.
var creating sync.Mutex

// ensureSelfSigned creates a certificate if there is none, or if it has to be replaced.
func (s Source) ensureSelfSigned(certFile, keyFile string, newKey func() (crypto.Signer, error)) error {
	creating.Lock()
	defer creating.Unlock()
	reason := reasonToReplace(certFile, keyFile)
	if reason == "" && !isBlank(certFile) {
		return nil
	}
	key, err := ensureKey(keyFile, newKey)
	if err != nil {
		return err
	}
	if err := writeSelfSigned(certFile, s.Host, key); err != nil {
		return err
	}
	if reason == "" {
		s.Log.Info("self-signed certificate created", "file", certFile)
	} else {
		s.Log.Warn("self-signed certificate replaced: clients that trust the old one need the new file", "file", certFile, "reason", reason)
	}
	return nil
}

// ensureKey loads a private key, or creates it if there is none. A key is never overwritten, because it may be the
// operator's only copy.
func ensureKey(keyFile string, newKey func() (crypto.Signer, error)) (crypto.Signer, error) {
	if !isBlank(keyFile) {
		keys, err := certfile.LoadKeys(keyFile)
		if err != nil {
			return nil, err
		}
		return keys[0], nil
	}
	if err := os.MkdirAll(filepath.Dir(keyFile), 0o700); err != nil {
		return nil, err
	}
	key, err := newKey()
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return key, atomicfile.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600)
}

// writeSelfSigned creates a certificate for this machine. It provides encryption for trials. Clients that verify the
// server need one from a CA.
func writeSelfSigned(certFile, host string, key crypto.Signer) error {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return err
	}
	name, _ := os.Hostname() // on error, the loopback names suffice
	t := &x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{CommonName: SelfSignedName, Organization: []string{"Lacewing"}},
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
		} else if h != "" && !strings.ContainsFunc(h, func(c rune) bool { return c > unicode.MaxASCII }) { // X.509 allows only ASCII
			t.DNSNames = append(t.DNSNames, h)
		}
	}
	cert, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return err
	}
	return atomicfile.WriteFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), 0o644)
}
