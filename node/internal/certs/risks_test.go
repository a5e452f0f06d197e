package certs

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/risk"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestShortRSAKeyIsARisk(t *testing.T) {
	files := config.TLS{CertFile: filepath.Join(t.TempDir(), "cert.pem"), KeyFile: filepath.Join(t.TempDir(), "key.pem")}
	newKey := func() (crypto.Signer, error) { return rsa.GenerateKey(rand.Reader, 1024) }
	testkit.Must(t, Source{Log: slog.New(slog.DiscardHandler)}.ensureSelfSigned(files.CertFile, files.KeyFile, newKey))
	if got := FindRisks("listener.ssl.a", files); len(got) != 1 || got[0].Kind != risk.WeakKey {
		t.Errorf("got %v, want the risk of a weak key", got)
	}
}
