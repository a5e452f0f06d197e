package engine_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The node is no longer cut off, but only the claim shows whether another node has an earlier session of the client.
func TestDeletionOfUnclaimedSessionFails(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		w, registry := newWorld(t), newBooks()
		registry.zero = true
		w.e.SetHomes(desk{registry, "a"})
		w.e.FollowCluster(func() engine.ClusterView { return engine.ClusterView{Incarnation: 1, Confirmed: true} }, stallTimeout)
		w.connect(packet.V5, "c", clean)
		synctest.Wait()
		if err := w.e.DropSession("c"); !errors.Is(err, engine.ErrNoQuorum) {
			t.Errorf("got %v, want %v", err, engine.ErrNoQuorum)
		}
		if _, exists := w.e.Session("c"); exists {
			t.Error("the session on this node has not ended")
		}
	})
}
