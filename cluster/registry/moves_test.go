package registry

import (
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// putUnreported gives the node a persistent session whose report is still on its way.
func (m *fakeNode) putUnreported(id string, f engine.Fence) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sessions[id] = &fakeSession{f: f, durable: true}
}

func (m *fakeNode) wantHolder(t *testing.T, id, want string) {
	t.Helper()
	if c, err := m.reg.Claim(testContext(t), id, true); err != nil || c.Holder != want || c.Lost {
		t.Errorf("got %+v, %v, want the holder %s", c, err, want)
	}
}

// TestUnreportedMove checks that a session is found after its previous home has stopped pointing to it.
func TestUnreportedMove(t *testing.T) {
	remove := func(h *fakeCluster) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.gone["a"] = true
	}
	for name, change := range map[string]func(h *fakeCluster, b, c *fakeNode){
		"the old home restarts": func(h *fakeCluster, b, c *fakeNode) { h.mark(h.open("a", nil), b, c) },
		"the old home is retired": func(h *fakeCluster, b, c *fakeNode) {
			remove(h)
			h.mark(b, c)
		},
		"the old home is removed while it is down": func(h *fakeCluster, b, c *fakeNode) {
			h.mark(b, c)
			h.awaitSettled(b, c)
			remove(h)
			b.reg.forgetRemovedNodes()
		},
	} {
		testkit.RunBubble(t, name, func(t *testing.T) {
			h, n := startThreeNodes(t)
			id := ownedBy(n[0].reg, "b", "")
			c, err := n[0].connect(testContext(t), id, true, nil)
			testkit.Must(t, err)
			h.awaitSettled(n...)
			h.kill(n[0])
			n[2].putUnreported(id, engine.Fence{Epoch: c.Fence.Epoch, Count: c.Fence.Count + 1})
			change(h, n[1], n[2])
			n[1].wantHolder(t, id, "c")
		})
	}
}

// TestPresumedEntryDiscardsNothing pulls a session whose fence is not above the fence of an entry that was only presumed.
func TestPresumedEntryDiscardsNothing(t *testing.T) {
	f := engine.Fence{Epoch: 1, Count: 1}
	for name, presume := range map[string]func(h *fakeCluster, n []*fakeNode, id string){
		"its own unfinished move": func(_ *fakeCluster, n []*fakeNode, id string) {
			n[1].reg.mergeMoved(n[1].reg.view.Load(), "c", Move{id, f, "a"})
		},
		"an unsettled claim of a failed node": func(h *fakeCluster, n []*fakeNode, id string) {
			_, err := n[0].reg.Claim(testContext(h.t), id, true)
			testkit.Must(h.t, err)
			h.mark(n[1:]...)
			h.awaitSettled(n[1:]...)
		},
	} {
		testkit.RunBubble(t, name, func(t *testing.T) {
			h, n := startThreeNodes(t)
			id := ownedBy(n[0].reg, "b", "")
			presume(h, n, id)
			n[2].putUnreported(id, f)
			n[1].reg.pullAgain("c")
			h.awaitSettled(n[1:]...)
			if !n[2].has(id) {
				t.Error("the session was discarded")
			}
			n[1].wantHolder(t, id, "c")
		})
	}
}

// TestEqualFencesDiscardNothing has the old home of a session report the fence of its move, as release 0.4.0 can, and then stop.
func TestEqualFencesDiscardNothing(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		id, f := ownedBy(n[0].reg, "a", "b"), engine.Fence{Epoch: 1, Count: 1}
		n[2].putUnreported(id, f)
		n[0].reg.Renew(id, f, engine.Presence{})
		h.awaitSettled(n...)
		h.kill(n[0])
		h.mark(n[1:]...)
		h.awaitSettled(n[1:]...)
		if !n[2].has(id) {
			t.Error("the session was discarded")
		}
		n[1].wantHolder(t, id, "c")
	})
}

func TestClaimIsLostWithItsOwner(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		kept, lost := ownedBy(n[0].reg, "b", ""), ownedBy(n[0].reg, "c", "")
		f := engine.Fence{Epoch: 1, Count: 1}
		for _, up := range [][]*fakeNode{n[:2], n} { // the owner does not remember the claim when it returns
			h.mark(up...)
			h.awaitSettled(up...)
			if !n[0].reg.IsClaimValid(kept, f) {
				t.Error("a claim is lost although its owner has not changed")
			}
			if n[0].reg.IsClaimValid(lost, f) {
				t.Error("a claim is valid although its owner was down")
			}
		}
	})
}

// A session moves to the owner of its shard, which fails before it has told the backup owner. The old home's stub has ended by then.
func TestMoveToOwnerThatDies(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		for _, backup := range []string{"b", "c"} {
			h, n := startThreeNodes(t)
			h.awaitSettled(n...)
			id, ctx := ownedBy(n[0].reg, "a", backup), testContext(t)
			c, err := n[0].reg.Claim(ctx, id, true)
			if err != nil {
				t.Fatal(err)
			}
			n[1].reg.Moved(id, c.Fence, "a")
			n[1].reg.Flush(ctx)
			h.kill(n[0])
			h.mark(n[1], n[2])
			if c, err := n[2].reg.Claim(ctx, id, true); err != nil || c.Holder != "a" || !c.Lost {
				t.Errorf("backup owner %s: got %+v, %v, want the lost holder a", backup, c, err)
			}
		}
	})
}

// The new home crashes before it reports its sessions, but the old home has reported the moves. After its restart, the new home
// may not know whether a move was committed, and then names the old home.
func TestMoveToANodeThatCrashes(t *testing.T) {
	for _, unsure := range []bool{false, true} {
		testkit.RunBubble(t, fmt.Sprint("unsure=", unsure), func(t *testing.T) {
			h, n := startThreeNodes(t)
			ctx := testContext(t)
			var ids []string
			for _, owner := range []string{"a", "b", "c"} {
				ids = append(ids, ownedBy(n[0].reg, owner, ""))
				if _, err := n[0].connect(ctx, ids[len(ids)-1], true, nil); err != nil {
					t.Fatal(err)
				}
			}
			h.awaitSettled(n...)
			moved, known := map[string]Move{}, map[string]Move{}
			for _, id := range ids {
				c, err := n[2].reg.Claim(ctx, id, true)
				if err != nil || c.Holder != "a" {
					t.Fatalf("got %+v, %v", c, err)
				}
				n[0].Discard(id, c.Fence)
				n[0].reg.Moved(id, c.Fence, "c")
				moved[id] = Move{id, c.Fence, "c"}
				if unsure {
					known[id] = Move{id, c.Fence, "a"}
					continue
				}
				n[2].mu.Lock()
				n[2].sessions[id] = &fakeSession{f: c.Fence, durable: true}
				n[2].mu.Unlock()
			}
			h.kill(n[2])
			back := h.open("c", n[2]) // at once: it was never marked down
			back.mu.Lock()
			back.moved = known
			back.mu.Unlock()
			h.mark(n[0], n[1], back)
			want := "c"
			if unsure {
				want = "a"
			}
			for id, m := range moved {
				c, err := n[1].reg.Claim(ctx, id, true)
				if unsure {
					m.Fence.Epoch = 0 // the entry is only presumed
				}
				if err != nil || c.Holder != want || c.Lost || c.Held != m.Fence {
					t.Errorf("%s, owner %s: got %+v, %v, want %s with fence %v", id, n[1].reg.view.Load().owner(shardOf(id)), c, err, want, m.Fence)
				}
			}
		})
	}
}

// A restarted node reports where its sessions have moved, whether their new home is up, does not have them yet, or is down.
func TestRestartedNodeReportsEarlierMoves(t *testing.T) {
	for _, down := range []bool{false, true} {
		testkit.RunBubble(t, fmt.Sprint("down=", down), func(t *testing.T) {
			h, n := startThreeNodes(t)
			ctx := testContext(t)
			for _, owner := range []string{"a", "b", "c"} {
				if _, err := n[0].connect(ctx, ownedBy(n[0].reg, owner, ""), true, nil); err != nil {
					t.Fatal(err)
				}
			}
			h.awaitSettled(n...)
			ids := map[string]engine.Fence{}
			n[0].moved = map[string]Move{}
			for id, s := range n[0].sessions {
				to := engine.Fence{Epoch: s.f.Epoch, Count: s.f.Count + 1}
				ids[id], n[0].moved[id] = to, Move{id, to, "c"}
			}
			clear(n[0].sessions)
			left := n[0].moved
			h.kill(n[0])
			rest := n[1:]
			if down {
				h.kill(n[2])
				rest = n[1:2]
			}
			h.mark(rest...)
			h.awaitSettled(rest...)
			back := h.open("a", n[0])
			back.mu.Lock()
			back.moved = left
			back.mu.Unlock()
			h.mark(append([]*fakeNode{back}, rest...)...)
			h.awaitSettled(append([]*fakeNode{back}, rest...)...)
			for id, f := range ids {
				c, err := n[1].reg.Claim(ctx, id, true)
				f.Epoch = 0 // the entry is only presumed
				if err != nil || c.Holder != "c" || c.Held != f || c.Lost != down {
					t.Errorf("%s, owner %s: got %+v, %v, want c with fence %v, lost: %v", id, n[1].reg.view.Load().owner(shardOf(id)), c, err, f, down)
				}
			}
		})
	}
}
