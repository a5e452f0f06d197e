package websocket_test

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// selfSigned writes a certificate for 127.0.0.1 and its key.
func selfSigned(t *testing.T) (certFile, keyFile string) {
	t.Helper()
	return testkit.SelfSigned(t, testkit.LeafTemplate("")).Write(t, t.TempDir())
}
