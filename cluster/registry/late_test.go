package registry

import (
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The tests here hold one step up while others go on, as a busy machine does.

// take gives the node a session under a fence, and says so.
func (m *fakeNode) take(id string, f engine.Fence) {
	m.mu.Lock()
	m.sessions[id] = &fakeSession{f: f}
	m.mu.Unlock()
	m.reg.Settle(id, f, true, engine.Presence{})
}

// markAndHold marks these nodes up, and holds the first between its new view and its shards: until release, or the end of the test.
func (h *fakeCluster) markAndHold(up ...*fakeNode) (release func()) {
	held, free := make(chan struct{}), make(chan struct{})
	hold := sync.OnceFunc(func() { close(held) })
	h.onNewView.Store(new(func(node string) {
		if node == up[0].id {
			hold()
			<-free
		}
	}))
	release = sync.OnceFunc(func() { close(free) })
	h.t.Cleanup(release)
	h.mark(up...)
	<-held
	return release
}

// A holder makes a session by a claim that an earlier owner has granted, after the next claimer has taken the one before.
func TestLateSessionOfHolder(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		holder, claimer, ctx := n[0], n[1], testContext(t)
		id := ownedBy(holder.reg, "c", "")
		first, err := holder.connect(ctx, id, true, nil)
		if err != nil {
			t.Fatal(err)
		}
		h.awaitSettled(n...)
		last, err := claimer.reg.Claim(ctx, id, true)
		if err != nil {
			t.Fatal(err)
		}
		holder.Discard(id, last.Fence)
		holder.take(id, engine.Fence{Epoch: first.Fence.Epoch, Count: first.Fence.Count + 1})
		holder.reg.Flush(ctx)
		claimer.take(id, last.Fence)
		h.poll("the late session is discarded", func() bool { return !holder.has(id) })
	})
}

// The end of an earlier session is reported while a new owner asks for the clients of that node.
func TestLateReportBesidePull(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		home, next, ctx := n[0], n[2], testContext(t)
		id := ownedBy(home.reg, "b", "c")
		had, err := home.connect(ctx, id, true, nil)
		if err != nil {
			t.Fatal(err)
		}
		h.awaitSettled(n...)
		late := Report{Kind: ReportEnded, ClientID: id, Fence: engine.Fence{Epoch: had.Fence.Epoch, Count: had.Fence.Count - 1}}
		h.onPull.Store(new(func(by, of string, _ uint64) {
			if by == next.id && of == home.id {
				next.reg.applyReport(home.id, late)
			}
		}))
		h.kill(n[1])
		h.mark(home, next)
		h.awaitSettled(home, next)
		if c, err := next.reg.Claim(ctx, id, true); err != nil || c.Holder != home.id || c.Held != had.Fence {
			t.Errorf("got %+v, %v, want the session %v at %s", c, err, had.Fence, home.id)
		}
	})
}

// A pull must not use a new liveness table before the shards do. A node that has skipped an epoch forgets its entries at that
// moment, and would treat the earlier answer as complete.
func TestPullWaitsForShards(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		slow, other := n[0], n[1]
		h.mu.Lock()
		h.cut[[2]string{slow.id, other.id}] = true // it asks again and again
		h.mu.Unlock()
		h.kill(n[2])
		asked := make(chan uint64, 1000)
		h.onPull.Store(new(func(by, of string, epoch uint64) {
			if by == slow.id && of == other.id {
				select {
				case asked <- epoch:
				default: // nobody listens any more
				}
			}
		}))
		h.mark(slow, other)
		before := <-asked

		h.markAndHold(slow, other)
		for enough := time.After(5 * retryPause); ; {
			select {
			case epoch := <-asked:
				if epoch != before {
					t.Fatalf("it asks under epoch %d, which its shards do not have", epoch)
				}
			case <-enough:
				return
			}
		}
	})
}

// The report of a session still waits for an owner that has died, when the next one hears of its end.
func TestEndedSessionStaysEnded(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		home, next := n[0], n[2]
		id := ownedBy(home.reg, "b", "c")
		h.kill(n[1])
		home.take(id, engine.Fence{Epoch: 1, Count: 1})
		release := h.markAndHold(home, next)
		home.end(id)
		h.poll("the end is reported", func() bool { return home.reg.outboxFor(next.id).pending() == 0 })
		h.awaitSettled(next)
		release()
		home.reg.appliedView()
		h.awaitSettled(home, next)
		if got := next.reg.Stats().Entries; got != 0 {
			t.Errorf("the owner knows %d clients, want none", got)
		}
	})
}

func TestOutboxEndsWithItsNode(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		r := n[0].reg
		kept, ended := r.outboxFor("b"), r.outboxFor("c")
		h.kill(n[2])
		h.mark(n[0], n[1])
		h.awaitSettled(n[0], n[1])
		r.forgetRemovedNodes()
		if r.outboxFor("c") != ended {
			t.Fatal("the outbox for a member that is down has been dropped")
		}
		h.mu.Lock()
		h.gone["c"] = true
		h.mu.Unlock()
		h.poll("the outbox for the removed node is dropped", func() bool {
			r.forgetRemovedNodes()
			return r.outboxFor("c") != ended
		})
		if r.outboxFor("b") != kept {
			t.Error("the outbox for a running member has been dropped")
		}
	})
}
