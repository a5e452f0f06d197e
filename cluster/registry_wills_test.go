package cluster

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// silentCalls never answers BeginMove.
type silentCalls struct{ HomeCalls }

func (silentCalls) BeginMove(ctx context.Context, _ string, _ engine.MoveRequest) (engine.MoveState, error) {
	<-ctx.Done()
	return engine.MoveState{}, ctx.Err()
}

func TestMoveGivesUpNodeThatIsMarkedDown(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := three(t)
		r := &Registry{o: RegistryOptions{Calls: silentCalls{}, Home: n[0].reg.o.Home}}
		r.view.Store(n[0].reg.view.Load())
		result := make(chan error, 1)
		go func() {
			_, err := r.BeginMove(t.Context(), "c", engine.MoveRequest{})
			result <- err
		}()
		if time.Sleep(time.Second); len(result) > 0 {
			t.Fatalf("the call ended while the node was up: %v", <-result)
		}
		h.kill(n[2])
		down := *r.view.Load()
		down.up = nil
		r.view.Store(&down)
		h.mark(n[0], n[1])
		if synctest.Wait(); len(result) == 0 {
			t.Fatal("the call still waits")
		}
	})
}

// A client that returns as soon as its node is marked down finds its will published, and its old connection reported.
func TestWillAndEventPrecedeTheNextClaim(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := three(t)
		ctx := within(t)
		withWill, without := ownedBy(n[0].reg, "a", ""), ownedBy(n[0].reg, "b", "")
		for id, w := range map[string]*engine.StoredWill{withWill: {Message: engine.Message{Payload: []byte("will")}, Delay: 60}, without: nil} {
			c, err := n[2].reg.Claim(ctx, id, false)
			testkit.Must(t, err)
			n[2].reg.Settle(id, c.Fence, true, engine.Presence{Will: w, Transient: true})
		}
		time.Sleep(time.Second)
		h.kill(n[2])
		h.mark(n[0], n[1])
		for _, id := range []string{withWill, without} {
			_, err := n[1].connect(ctx, id, false, nil)
			testkit.Must(t, err)
			if got := h.wills.of("disconnected " + id); got != 1 {
				t.Errorf("%s was reported %d times", id, got)
			}
		}
		if got := h.wills.of("will"); got != 1 { // the session has ended, so the delay does not count
			t.Errorf("the will was published %d times", got)
		}
	})
}

// A node that was only paused learns that it was marked down. It does not publish the wills of its own clients, even if it owns their shard.
func TestPausedOwnerLeavesItsWillsToTheBackupOwner(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := three(t)
		_, err := n[2].connect(within(t), ownedBy(n[0].reg, "c", "a"), false, &engine.StoredWill{Message: engine.Message{Payload: []byte("will")}})
		testkit.Must(t, err)
		time.Sleep(time.Second)
		h.mark(n[0], n[1])
		n[2].reg.applyLiveness(n[0].reg.o.Liveness())
		if time.Sleep(5 * time.Second); h.wills.of("will") != 1 {
			t.Errorf("the will was published %d times", h.wills.of("will"))
		}
	})
}
