//go:build linux && integration

package cluster

import (
	"errors"
	"net"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestRollbackWithStoredListeners confirms what the upgrade page says about the release before runtime listeners.
func TestRollbackWithStoredListeners(t *testing.T) {
	testkit.SkipInMergeCheck(t)
	n, plant := testkit.NewNodes(t, "rollback", 1)[0], testkit.Address(t)
	start := func() {
		n.Start(t)
		testkit.Must(t, n.Process.Await(func() error { return n.Get("/readyz", nil) }))
	}
	start()
	testkit.Run(t, n.Ctl("config", "set", "listener.tcp.external=off",
		"listener.tcp.plant="+plant, "listener.tcp.plant.zone=plant", "zone.plant.allow_anonymous=false"))
	testkit.Must(t, n.Process.Stop())

	n.Program = beforeListeners.build(t)
	start()
	if _, err := testclient.Open(plant, packet.Connect{CleanStart: true}); !errors.Is(err, packet.NotAuthorized) {
		t.Errorf("an anonymous client of the stored listener: got %v, want a refusal", err)
	}
	if _, err := net.Dial("tcp", n.MQTT); err == nil {
		t.Error("the listener that was turned off is open")
	}
	if n.Ctl("config", "set", "listener.tcp.plant", "off").Run() == nil {
		t.Error("the previous release has set the key of a listener")
	}
	testkit.Must(t, n.Process.Stop())

	busy, err := net.Listen("tcp", plant)
	testkit.Must(t, err)
	defer busy.Close()
	n.Start(t)
	if code, err := n.Process.Wait(); code == 0 || err != nil {
		t.Errorf("with a busy port: got the exit code %d and %v, want a failed start", code, err)
	}
}
