package certs

import (
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestSelfSignedWithUnicodeHostName(t *testing.T) {
	key, err := newECDSA()
	testkit.Must(t, err)
	testkit.Must(t, writeSelfSigned(filepath.Join(t.TempDir(), "cert.pem"), "büro-pi", key))
}
