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

// A copy in the registry could outlast the connection, and replace the status of the client's next one when this node fails.
func TestRegistryGetsNoWillOfUnclaimedConnection(t *testing.T) {
	for _, isClaimed := range []bool{true, false} {
		testkit.Bubble(t, func(t *testing.T) {
			w, registry := newWorld(t), newBooks()
			registry.zero = !isClaimed
			w.e.SetHomes(desk{registry, "a"})
			w.e.FollowCluster(func() engine.ClusterView { return engine.ClusterView{Incarnation: 1, Confirmed: true} }, stallTimeout)
			w.connect(packet.V5, "c", clean, func(c *packet.Connect) { c.Will = &packet.Will{Topic: "status", Retain: true} })
			synctest.Wait()
			var hasWill []bool
			w.e.ClaimsFrom("", func(_ string, _ engine.Fence, p engine.Presence, _ bool) bool {
				hasWill = append(hasWill, p.Will != nil)
				return true
			})
			if len(hasWill) != 1 || hasWill[0] != isClaimed {
				t.Errorf("claimed %v: the sessions have wills %v", isClaimed, hasWill)
			}
		})
	}
}
