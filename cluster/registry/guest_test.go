package registry

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// TestClaimAwaitsGuest checks that no persistent client gets an empty session while a replicated home is down, even if the
// home failed before it had reported the session.
func TestClaimAwaitsGuest(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		h.rows.Store("a", raftstore.Home{ID: "a", Owner: "a", Copies: []raftstore.Copy{{Node: "a", Voter: true}, {Node: "b", Voter: true}}})
		reported, unreported := ownedBy(n[0].reg, "a", ""), ownedBy(n[0].reg, "b", "")
		if _, err := n[0].connect(ctx, reported, true, nil); err != nil {
			t.Fatal(err)
		}
		h.awaitSettled(n...)
		n[0].mu.Lock()
		n[0].sessions[unreported] = &fakeSession{f: engine.Fence{Epoch: 1, Count: 1}, durable: true}
		n[0].mu.Unlock()
		h.kill(n[0])
		h.mark(n[1], n[2])
		h.awaitSettled(n[1], n[2])

		for _, id := range []string{reported, unreported} {
			short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			c, err := n[2].reg.Claim(short, id, true)
			cancel()
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("%s before the adoption: got %+v, %v, want a claim that waits", id, c, err)
			}
		}
		if _, err := n[2].connect(ctx, "clean", false, nil); err != nil {
			t.Fatalf("a clean client has to wait: %v", err)
		}

		guest := h.open("a", n[0])
		guest.guest = true
		h.mark(guest, n[1], n[2])
		for _, id := range []string{reported, unreported} {
			if c, err := n[2].reg.Claim(ctx, id, true); err != nil || c.Holder != "a" || c.Lost {
				t.Errorf("%s after the adoption: got %+v, %v, want the guest as the holder", id, c, err)
			}
		}
		for shard, top := range n[2].reg.view.Load().top {
			if top[0] == "a" || top[1] == "a" {
				t.Fatalf("the guest is responsible for shard %d", shard)
			}
		}
	})
}

// A clean start has replaced a session, and its home fails before it has reported that. The home's journal may have a will.
func TestUnsettledClaimAwaitsGuest(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		h.rows.Store("a", raftstore.Home{ID: "a", Owner: "a", Copies: []raftstore.Copy{{Node: "a", Voter: true}, {Node: "b", Voter: true}}})
		id := ownedBy(n[0].reg, "b", "")
		_, err := n[2].connect(ctx, id, false, nil)
		testkit.Must(t, err)
		h.awaitSettled(n...)
		unsettled, err := n[0].reg.Claim(ctx, id, false)
		testkit.Must(t, err)
		n[0].putUnreported(id, unsettled.Fence)
		h.kill(n[0])
		h.mark(n[1], n[2])

		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if c, err := n[2].reg.Claim(short, id, false); !errors.Is(err, errBusy) {
			t.Fatalf("before the adoption: got %+v, %v, want a claim that waits", c, err)
		}
		guest := h.open("a", n[0])
		guest.guest = true
		h.mark(guest, n[1], n[2])
		n[2].wantHolder(t, id, "a")
		if lapsed := n[1].reg.Stats().Lapsed; lapsed != 0 {
			t.Errorf("%d claims have expired, want none", lapsed)
		}
	})
}

// TestNewClientsOutwaitAStalledAdoption checks that only the known clients of a crashed home wait for it without a limit.
func TestNewClientsOutwaitAStalledAdoption(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		h.rows.Store("a", raftstore.Home{ID: "a", Owner: "a", Copies: []raftstore.Copy{{Node: "a", Voter: true}, {Node: "b", Voter: true}}})
		known, unrelated := ownedBy(n[0].reg, "a", ""), ownedBy(n[0].reg, "b", "")
		if _, err := n[0].connect(ctx, known, true, nil); err != nil {
			t.Fatal(err)
		}
		h.awaitSettled(n...)
		h.kill(n[0])
		h.mark(n[1], n[2])
		h.awaitSettled(n[1], n[2])
		h.skew.Store(int64(DoubtTimeout + time.Second))

		if c, err := n[2].reg.Claim(ctx, unrelated, true); err != nil || c.Holder != "" {
			t.Errorf("a new client: got %+v, %v, want a claim without a holder", c, err)
		}
		short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		if c, err := n[2].reg.Claim(short, known, true); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a client of the home: got %+v, %v, want a claim that waits", c, err)
		}
	})
}

// TestClientListEndsTheWait restarts the survivors, which then know nothing about the clients of the crashed home.
func TestClientListEndsTheWait(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		h.rows.Store("a", raftstore.Home{ID: "a", Owner: "a", Copies: []raftstore.Copy{{Node: "a", Voter: true}, {Node: "b", Voter: true}}})
		for _, m := range n {
			h.kill(m)
		}
		b, c := h.open("b", n[1]), h.open("c", n[2])
		h.mark(b, c)
		h.awaitSettled(b, c)
		h.skew.Store(int64(DoubtTimeout + time.Second))
		waits := func(id string) bool {
			short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			defer cancel()
			_, err := c.reg.Claim(short, id, true)
			return errors.Is(err, context.DeadlineExceeded)
		}
		if !waits("unknown") {
			t.Error("a client does not wait although it may have a session in the home")
		}
		h.listed.Store(new("known"))
		if got, err := c.reg.Claim(ctx, "new", true); err != nil || got.Holder != "" {
			t.Errorf("a new client: got %+v, %v, want a claim without a holder", got, err)
		}
		if !waits("known") {
			t.Error("a client of the home does not wait")
		}
	})
}
