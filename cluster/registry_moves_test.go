package cluster

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// putUnreported gives the node a persistent session whose report is still on its way.
func (m *room) putUnreported(id string, f engine.Fence) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sessions[id] = &fakeSession{f: f, durable: true}
}

func (m *room) wantHolder(t *testing.T, id, want string) {
	t.Helper()
	if c, err := m.reg.Claim(within(t), id, true); err != nil || c.Holder != want || c.Lost {
		t.Errorf("got %+v, %v, want the holder %s", c, err, want)
	}
}

// TestUnreportedMove checks that a session is found after its previous home has stopped pointing to it.
func TestUnreportedMove(t *testing.T) {
	remove := func(h *hall) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.gone["a"] = true
	}
	for name, change := range map[string]func(h *hall, b, c *room){
		"the old home restarts": func(h *hall, b, c *room) { h.mark(h.open("a", nil), b, c) },
		"the old home is retired": func(h *hall, b, c *room) {
			remove(h)
			h.mark(b, c)
		},
		"the old home is removed while it is down": func(h *hall, b, c *room) {
			h.mark(b, c)
			h.settled(b, c)
			remove(h)
			b.reg.forgetRemovedNodes()
		},
	} {
		t.Run(name, func(t *testing.T) {
			h, n := three(t)
			id := ownedBy(n[0].reg, "b", "")
			c, err := n[0].connect(within(t), id, true, nil)
			testkit.Must(t, err)
			h.settled(n...)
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
	for name, presume := range map[string]func(h *hall, n []*room, id string){
		"its own unfinished move": func(_ *hall, n []*room, id string) {
			n[1].reg.mergeMoved(n[1].reg.view.Load(), "c", HomeMoved{id, f, "a"})
		},
		"an unsettled claim of a failed node": func(h *hall, n []*room, id string) {
			_, err := n[0].reg.Claim(within(h.t), id, true)
			testkit.Must(h.t, err)
			h.mark(n[1:]...)
			h.settled(n[1:]...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			h, n := three(t)
			id := ownedBy(n[0].reg, "b", "")
			presume(h, n, id)
			n[2].putUnreported(id, f)
			n[1].reg.pullAgain("c")
			h.settled(n[1:]...)
			if !n[2].has(id) {
				t.Error("the session was discarded")
			}
			n[1].wantHolder(t, id, "c")
		})
	}
}

// TestEqualFencesDiscardNothing has the old home of a session report the fence of its move, as release 0.4.0 can, and then stop.
func TestEqualFencesDiscardNothing(t *testing.T) {
	h, n := three(t)
	id, f := ownedBy(n[0].reg, "a", "b"), engine.Fence{Epoch: 1, Count: 1}
	n[2].putUnreported(id, f)
	n[0].reg.Renew(id, f, engine.Presence{})
	h.settled(n...)
	h.kill(n[0])
	h.mark(n[1:]...)
	h.settled(n[1:]...)
	if !n[2].has(id) {
		t.Error("the session was discarded")
	}
	n[1].wantHolder(t, id, "c")
}

func TestClaimIsLostWithItsOwner(t *testing.T) {
	h, n := three(t)
	kept, lost := ownedBy(n[0].reg, "b", ""), ownedBy(n[0].reg, "c", "")
	f := engine.Fence{Epoch: 1, Count: 1}
	for _, up := range [][]*room{n[:2], n} { // the owner does not remember the claim when it returns
		h.mark(up...)
		h.settled(up...)
		if !n[0].reg.IsClaimValid(kept, f) {
			t.Error("a claim is lost although its owner has not changed")
		}
		if n[0].reg.IsClaimValid(lost, f) {
			t.Error("a claim is valid although its owner was down")
		}
	}
}

// A session moves to the owner of its shard, which fails before it has told the backup owner. The old home's stub has ended by then.
func TestMoveToOwnerThatDies(t *testing.T) {
	for _, backup := range []string{"b", "c"} {
		h, n := three(t)
		h.settled(n...)
		id, ctx := ownedBy(n[0].reg, "a", backup), within(t)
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
}
