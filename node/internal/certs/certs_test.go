package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestOnlyTheNodesOwnExpiredCertificateIsReplaced(t *testing.T) {
	for name, replaced := range map[string]bool{SelfSignedName: true, "the operator's": false} {
		log := slog.New(slog.DiscardHandler)
		s := Source{Dir: t.TempDir(), Log: log, Always: log}
		template := testkit.LeafTemplate(name)
		template.NotBefore, template.NotAfter = time.Unix(0, 0), time.Unix(0, 0).AddDate(10, 0, 0)
		testkit.SelfSigned(t, template).Write(t, s.Dir)
		files, err := s.Resolve("listener.ssl.external", config.TLS{})
		testkit.Must(t, err)
		pair, err := tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
		testkit.Must(t, err)
		if pair.Leaf.NotAfter.After(time.Now()) != replaced {
			t.Errorf("%s: the certificate expires on %s", name, pair.Leaf.NotAfter)
		}
	}
}

// serveSelfSigned starts a TLS server with the certificates of s, and returns a function that connects to it.
func serveSelfSigned(t *testing.T, s Source, settings config.TLS) (_ *Bundle, handshake func(*tls.Config) (*x509.Certificate, error)) {
	files, err := s.Resolve("listener.ssl.external", settings)
	testkit.Must(t, err)
	bundle, err := Load(files)
	testkit.Must(t, err)
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	var server sync.WaitGroup
	t.Cleanup(func() { socket.Close(); server.Wait() })
	server.Go(func() {
		l := bundle.Listener(socket)
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			_ = c.(*tls.Conn).Handshake() // the client reports a failure
			c.Close()
		}
	})
	return bundle, func(client *tls.Config) (*x509.Certificate, error) {
		client = client.Clone()
		client.InsecureSkipVerify = true
		c, err := tls.Dial("tcp", socket.Addr().String(), client)
		if err != nil {
			return nil, err
		}
		defer c.Close()
		return c.ConnectionState().PeerCertificates[0], nil
	}
}

var rsaOnly = &tls.Config{MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256}}

func TestRSACertificateIsCreatedOnDemand(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	s := Source{Dir: t.TempDir(), Log: log, Always: log}
	_, ordinary := serveSelfSigned(t, s, config.TLS{})
	_, restricted := serveSelfSigned(t, s, config.TLS{Versions: []string{"tlsv1.2"}, Ciphers: []string{"ECDHE-RSA-AES128-GCM-SHA256"}})
	_, err := ordinary(&tls.Config{ServerName: "another.example"})
	testkit.Must(t, err)
	if _, err := os.Stat(filepath.Join(s.Dir, "key-rsa.pem")); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("looking for an RSA key that nobody has needed: got %v, want %v", err, fs.ErrNotExist)
	}

	var certs [2]*x509.Certificate
	var errs [2]error
	var clients sync.WaitGroup
	clients.Go(func() { certs[0], errs[0] = ordinary(rsaOnly) })
	clients.Go(func() { certs[1], errs[1] = restricted(&tls.Config{}) })
	clients.Wait()
	testkit.Must(t, errors.Join(errs[:]...))
	if certs[0].PublicKeyAlgorithm != x509.RSA || !certs[0].Equal(certs[1]) {
		t.Errorf("got the certificates %v and %v, want the same RSA certificate", certs[0].SerialNumber, certs[1].SerialNumber)
	}
	if cert, err := ordinary(&tls.Config{}); err != nil || cert.PublicKeyAlgorithm != x509.ECDSA {
		t.Errorf("a later client does not get the ECDSA certificate (error: %v)", err)
	}
}

func TestDamagedRSAFilesLeaveECDSA(t *testing.T) {
	var output testkit.Log
	log := slog.New(slog.NewTextHandler(&output, nil))
	s := Source{Dir: t.TempDir(), Log: log, Always: log}
	_, handshake := serveSelfSigned(t, s, config.TLS{})
	_, err := handshake(rsaOnly)
	testkit.Must(t, err)
	warnings := 0
	for _, name := range []string{"key-rsa.pem", "cert-rsa.pem"} {
		file := filepath.Join(s.Dir, name)
		whole, err := os.ReadFile(file)
		testkit.Must(t, err)
		for _, size := range []int{1, len(whole) / 2} { // an empty file is replaced
			testkit.WriteFile(t, file, whole[:size])
			_, handshake := serveSelfSigned(t, s, config.TLS{})
			_, err := handshake(&tls.Config{})
			if warnings++; err != nil || strings.Count(output.String(), "cannot use the RSA certificate") != warnings {
				t.Errorf("%s with %d bytes: got %v and the log %s", name, size, err, &output)
			}
		}
		testkit.WriteFile(t, file, whole)
	}
}

func TestFailureToCreateTheRSACertificateIsLogged(t *testing.T) {
	var output testkit.Log
	log := slog.New(slog.NewTextHandler(&output, nil))
	s := Source{Dir: t.TempDir(), Log: log, Always: log}
	testkit.Must(t, os.Mkdir(filepath.Join(s.Dir, "key-rsa.pem"), 0o700)) // not even root can replace that with a file
	_, handshake := serveSelfSigned(t, s, config.TLS{})
	for range 2 {
		if _, err := handshake(rsaOnly); err == nil {
			t.Error("a client that needs RSA has connected")
		}
	}
	if _, err := handshake(&tls.Config{}); err != nil {
		t.Errorf("a client that supports ECDSA: %v", err)
	}
	if n := strings.Count(output.String(), "cannot create an RSA certificate"); n != 1 {
		t.Errorf("got %d warnings, want 1:\n%s", n, &output)
	}
}

func TestReloadRejectsADamagedRSACertificate(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	s := Source{Dir: t.TempDir(), Log: log, Always: log}
	bundle, handshake := serveSelfSigned(t, s, config.TLS{})
	_, err := handshake(rsaOnly)
	testkit.Must(t, err)
	testkit.Must(t, os.Truncate(filepath.Join(s.Dir, "cert-rsa.pem"), 300))
	if err := bundle.Reload(); err == nil {
		t.Error("the reload has succeeded")
	}
	if _, err := handshake(rsaOnly); err != nil {
		t.Errorf("the previous certificate is no longer in use: %v", err)
	}
}

func TestOnlyTheNodesOwnCertificateIsReplacedWithoutItsKey(t *testing.T) {
	for name, want := range map[string]bool{SelfSignedName: true, "the operator's": false} {
		var output testkit.Log
		log := slog.New(slog.NewTextHandler(&output, nil))
		s := Source{Dir: t.TempDir(), Log: log, Always: log}
		old := testkit.SelfSigned(t, testkit.LeafTemplate(name))
		certFile, keyFile := old.Write(t, s.Dir)
		testkit.Must(t, os.Remove(keyFile))
		_, failure := s.Resolve("listener.ssl.external", config.TLS{})
		now, err := os.ReadFile(certFile)
		testkit.Must(t, err)
		replaced, logged := !bytes.Equal(now, old.PEM()), strings.Contains(output.String(), "certificate replaced")
		if replaced != want || logged != want || (failure == nil) != want {
			t.Errorf("%s: replaced %t, logged %t, error %v", name, replaced, logged, failure)
		}
	}
}

func TestKeyWithoutACertificateIsNeverOverwritten(t *testing.T) {
	for name, damaged := range map[string]bool{"intact": false, "damaged": true} {
		t.Run(name, func(t *testing.T) {
			var output testkit.Log
			log := slog.New(slog.NewTextHandler(&output, nil))
			s := Source{Dir: t.TempDir(), Log: log, Always: log}
			certFile, keyFile := testkit.SelfSigned(t, testkit.LeafTemplate("the operator's")).Write(t, s.Dir)
			testkit.Must(t, os.Remove(certFile))
			if damaged {
				testkit.Must(t, os.Truncate(keyFile, 100))
			}
			before, err := os.ReadFile(keyFile)
			testkit.Must(t, err)

			_, err = s.Resolve("listener.ssl.external", config.TLS{})
			if err == nil {
				_, err = tls.LoadX509KeyPair(certFile, keyFile)
			}
			if (err != nil) != damaged || damaged && !strings.Contains(err.Error(), keyFile) {
				t.Errorf("got the error %v, want one that names the key file only if that is damaged", err)
			}
			if logged := strings.Contains(output.String(), "certificate replaced"); logged == damaged {
				t.Errorf("want a warning only if the certificate is replaced, got:\n%s", &output)
			}
			if after, err := os.ReadFile(keyFile); err != nil || !bytes.Equal(after, before) {
				t.Errorf("the key file has changed (error: %v)", err)
			}
		})
	}
}

func TestDanglingLinksAreNotReplaced(t *testing.T) {
	for _, name := range []string{"cert.pem", "key.pem"} {
		log := slog.New(slog.DiscardHandler)
		s := Source{Dir: t.TempDir(), Log: log, Always: log}
		link := filepath.Join(s.Dir, name)
		testkit.Must(t, os.Symlink("unmounted/"+name, link))
		if _, err := s.Resolve("listener.ssl.external", config.TLS{}); err == nil || !strings.Contains(err.Error(), link) {
			t.Errorf("got the error %v, want one that names %s", err, link)
		}
		if _, err := os.Readlink(link); err != nil {
			t.Errorf("the link was replaced: %v", err)
		}
	}
}
