package registry

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A client moves from node to node. Each claim names the previous home, and one session remains.
func TestClaimNamesThePreviousHome(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		for _, owner := range n {
			id := ownedBy(n[0].reg, owner.id, "")
			last := engine.Fence{}
			for i := range 12 {
				at, before := n[i%3], n[(i+2)%3]
				c, err := at.connect(ctx, id, i%2 == 0, nil)
				if err != nil {
					t.Fatal(err)
				}
				want := before.id
				if i == 0 {
					want = ""
				}
				if c.Holder != want || c.Lost || i > 0 && c.Held != last || !last.Before(c.Fence) {
					t.Fatalf("claim %d of a shard of %s: got %+v, want holder %q with fence %v", i, owner.id, c, want, last)
				}
				last = c.Fence
			}
			if c, err := n[2].connect(ctx, id, false, nil); err != nil || c.Holder != "" {
				t.Errorf("a claim by the node that has the client: got %+v, %v", c, err)
			}
			n[2].end(id)
			h.awaitSettled(n...)
			if c, err := n[0].connect(ctx, id, false, nil); err != nil || c.Holder != "" {
				t.Errorf("a claim after the session has ended: got %+v, %v", c, err)
			}
			h.awaitSettled(n...)
			// The owner and, where it is the home, the keeper know it: nobody else.
			known := 0
			for _, m := range n {
				sh := &m.reg.shards[shardOf(id)]
				sh.mu.Lock()
				known += len(sh.entries)
				sh.mu.Unlock()
			}
			if want := 1 + len("x")*map[bool]int{true: 1, false: 0}[owner == n[0]]; known != want {
				t.Errorf("shard of %s, home %s: %d entries, want %d", owner.id, n[0].id, known, want)
			}
		}
	})
}

// A client connects to all nodes at once. No claim is granted while another is unsettled.
func TestClaimsAreSerialized(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		var inside [5]atomic.Int32
		var wg sync.WaitGroup
		for w := range 24 {
			wg.Go(func() {
				rng := rand.New(rand.NewPCG(uint64(w), 1))
				for range 30 {
					k, m := rng.IntN(len(inside)), n[rng.IntN(3)]
					id := fmt.Sprint("c", k)
					c, err := m.reg.Claim(ctx, id, true)
					if err != nil {
						t.Error(err)
						return
					}
					if inside[k].Add(1) != 1 {
						t.Error("two claims at a time")
					}
					inside[k].Add(-1)
					m.reg.Settle(id, c.Fence, rng.IntN(2) == 0, engine.Presence{})
				}
			})
		}
		wg.Wait()
		h.awaitSettled(n...)
	})
}

// After a claim has expired, the next one is granted, and settling the first changes nothing.
func TestUnsettledClaimExpires(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		id := ownedBy(n[0].reg, "c", "")
		first, err := n[0].reg.Claim(ctx, id, true)
		if err != nil {
			t.Fatal(err)
		}
		// The caller gives up while its second question is on the way: the error names what the first was answered.
		short, giveUp := context.WithCancel(ctx)
		defer giveUp()
		var questions atomic.Int32
		returned := make(chan struct{})
		h.onClaim.Store(new(func() {
			if questions.Add(1) == 2 {
				giveUp()
				<-returned
			}
		}))
		c, err := n[1].reg.Claim(short, id, true)
		close(returned)
		if !errors.Is(err, errBusy) {
			t.Fatalf("a claim while another is not settled: got %+v, %v", c, err)
		}
		h.skew.Store(int64(claimExpiry))
		second, err := n[1].connect(ctx, id, true, nil)
		if err != nil || !first.Fence.Before(second.Fence) {
			t.Fatalf("after the lapse: got %+v, %v", second, err)
		}
		n[0].mu.Lock()
		n[0].sessions[id] = &fakeSession{f: first.Fence}
		n[0].mu.Unlock()
		n[0].reg.Settle(id, first.Fence, true, engine.Presence{})
		h.poll("the late one is told to give it up", func() bool { return !n[0].has(id) })
		if !n[1].has(id) {
			t.Error("the later claim has lost its session")
		}
	})
}

func TestNewOwnerPullsBeforeItGrants(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		ids := map[string]engine.Fence{}
		for i := range 300 {
			id := fmt.Sprint("x", i)
			c, err := n[i%2].connect(ctx, id, true, nil)
			if err != nil {
				t.Fatal(err)
			}
			ids[id] = c.Fence
		}
		h.kill(n[2])
		h.mark(n[0], n[1])
		for id, f := range ids {
			at := n[0]
			if n[0].has(id) {
				at = n[1]
			}
			c, err := at.reg.Claim(ctx, id, true)
			if err != nil {
				t.Fatal(err)
			}
			if c.Holder == "" || c.Holder == at.id || c.Lost || c.Held != f || !f.Before(c.Fence) {
				t.Fatalf("%s: got %+v, want the other node with %v", id, c, f)
			}
			at.reg.Settle(id, c.Fence, false, engine.Presence{})
		}
		// The third node is back, and owns a part of the shards again.
		n[2] = h.open("c", nil)
		h.mark(n...)
		for id, f := range ids {
			c, err := n[2].reg.Claim(ctx, id, true)
			if err != nil || c.Held != f {
				t.Fatalf("%s, after the node is back: got %+v, %v, want %v", id, c, err, f)
			}
			n[2].reg.Settle(id, c.Fence, false, engine.Presence{})
		}
		h.awaitSettled(n...)
	})
}

// Claims in a newly owned shard wait for a node that is cut off until it is marked down, and not for a fixed time.
func TestShardWait(t *testing.T) { testkit.Bubble(t, testShardWait) }

func testShardWait(t *testing.T) {
	h, n := startThreeNodes(t)
	ctx := testContext(t)
	id := ownedBy(n[0].reg, "c", "a")
	if _, err := n[1].connect(ctx, id, true, nil); err != nil {
		t.Fatal(err)
	}
	h.awaitSettled(n...)
	h.kill(n[2])
	h.mu.Lock()
	h.cut[[2]string{"a", "b"}] = true
	h.mu.Unlock()
	h.mark(n[0], n[1])
	short, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if c, err := n[0].reg.Claim(short, id, true); err == nil {
		t.Fatalf("a claim was granted before the other node was asked: %+v", c)
	}
	h.mark(n[0])
	c, err := n[0].reg.Claim(ctx, id, true)
	if err != nil || c.Holder != "b" || !c.Lost || c.Held != (engine.Fence{}) {
		t.Fatalf("a claim after the wait: got %+v, %v, want b, lost, without a fence: nobody knows what it has", c, err)
	}
	n[0].reg.Settle(id, c.Fence, true, engine.Presence{})
	h.mu.Lock()
	h.cut[[2]string{"a", "b"}] = false
	h.mu.Unlock()
	h.mark(n[0], n[1])
	h.poll("the session that was not known is discarded", func() bool { return !n[1].has(id) })
}

// The claim reports the home as lost. When that node returns, its session is discarded.
func TestClaimNamesAHomeThatIsDown(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		ids := []string{ownedBy(n[0].reg, "a", ""), ownedBy(n[0].reg, "b", ""), ownedBy(n[0].reg, "c", "a"), ownedBy(n[0].reg, "c", "b")}
		for _, id := range ids {
			if _, err := n[2].connect(ctx, id, true, nil); err != nil {
				t.Fatal(err)
			}
		}
		h.awaitSettled(n...)
		h.kill(n[2])
		h.mark(n[0], n[1])
		for _, id := range ids {
			c, err := n[0].connect(ctx, id, true, nil)
			if err != nil || c.Holder != "c" || !c.Lost {
				t.Fatalf("%s: got %+v, %v, want c, lost", id, c, err)
			}
		}
		back := h.open("c", n[2])
		h.mark(n[0], n[1], back)
		for _, id := range ids {
			h.poll("the orphan is discarded", func() bool { return !back.has(id) })
			if !n[0].has(id) {
				t.Errorf("%s: the new session is gone", id)
			}
		}
		h.awaitSettled(n[0], n[1], back)
	})
}

// A cluster restarts without one node. Claims name that node as a possible home until its sessions have been pulled.
func TestShardIsUnsureAboutAMissingNode(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		away, here := ownedBy(n[0].reg, "a", "b"), ownedBy(n[0].reg, "b", "a")
		for i, id := range []string{away, here} {
			if _, err := n[2-i].connect(ctx, id, true, nil); err != nil {
				t.Fatal(err)
			}
		}
		h.awaitSettled(n...)
		a, b := h.restartWithoutLast(n)
		cl, err := a.reg.Claim(ctx, here, true)
		if err != nil || cl.Holder != "b" || cl.Lost {
			t.Fatalf("a client of a node that is back: got %+v, %v, want b", cl, err)
		}
		a.reg.Settle(here, cl.Fence, false, engine.Presence{})
		for _, m := range []*fakeNode{a, b} {
			c, err := m.reg.Claim(ctx, away, true)
			if err != nil || c.Holder != "c" || !c.Lost || c.Held != (engine.Fence{}) {
				t.Fatalf("a client of a node that is not: got %+v, %v, want c, lost, without a fence", c, err)
			}
			m.reg.Settle(away, c.Fence, false, engine.Presence{})
		}
		if s := a.reg.Stats(); s.Unsure == 0 {
			t.Error("no shard is unsure although a node has not told what it has")
		}
		c := h.open("c", n[2])
		h.mark(a, b, c)
		h.awaitSettled(a, b, c)
		cl, err = a.reg.Claim(ctx, away, true)
		if err != nil || cl.Holder != "c" || cl.Lost || !c.has(away) {
			t.Fatalf("when it is back: got %+v, %v, want c", cl, err)
		}
		for _, m := range []*fakeNode{a, b, c} {
			if s := m.reg.Stats(); s.Unsure > 0 {
				t.Errorf("%s: %d shards are unsure although all nodes have told what they have", m.id, s.Unsure)
			}
		}
	})
}

func TestRemovalOfANodeEndsUnsureShards(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		h.kill(n[2])
		h.kill(n[0])
		a := h.open("a", n[0])
		h.mark(a, n[1])
		h.awaitSettled(a, n[1])
		id := ownedBy(a.reg, "a", "")
		if c, err := a.reg.Claim(ctx, id, true); err != nil || c.Holder != "c" || !c.Lost {
			t.Fatalf("got %+v, %v, want c, lost", c, err)
		}
		h.mu.Lock()
		h.gone["c"] = true
		h.mu.Unlock()
		a.reg.forgetRemovedNodes()
		h.poll("no shard is unsure", func() bool { return a.reg.Stats().Unsure == 0 })
	})
}

// The node may have created the session before it crashed, so the session counts as lost instead of unknown.
func TestClaimOfACrashedNodeBecomesAnEntry(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		id := ownedBy(n[0].reg, "a", "")
		f, err := n[2].reg.Claim(ctx, id, true)
		if err != nil {
			t.Fatal(err)
		}
		h.kill(n[2])
		h.mark(n[0], n[1])
		h.awaitSettled(n[0], n[1])
		f.Fence.Epoch = 0 // the entry is only presumed
		if c, err := n[1].reg.Claim(ctx, id, true); err != nil || c.Holder != "c" || !c.Lost || c.Held != f.Fence {
			t.Fatalf("got %+v, %v, want c, lost, with fence %v", c, err, f.Fence)
		}
	})
}

// A pull of several pages lists each session and each move once, in order.
func TestPullPages(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h := newFakeCluster(t)
		a, b := h.open("a", nil), h.open("b", nil)
		a.mu.Lock()
		a.moved = map[string]Move{}
		for i := range 2*rowsPerPage + 10 {
			id := fmt.Sprintf("p%05d", i)
			if i%3 > 0 || i < rowsPerPage+100 {
				a.moved[id] = Move{id, engine.Fence{Epoch: 1, Count: uint64(i)}, "b"}
			}
			if i%2 > 0 {
				a.sessions[id] = &fakeSession{f: engine.Fence{Epoch: 1, Count: uint64(i)}}
			}
		}
		a.mu.Unlock()
		h.mark(a, b)
		h.awaitSettled(a, b)
		var all ShardSet
		for n := range shardCount {
			all.add(n)
		}
		var rows, moved []string
		pages := 0
		for from := ""; ; pages++ {
			p, err := a.reg.ServePull("b", h.liveness.Epoch, all, from)
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range p.Rows {
				rows = append(rows, r.ClientID)
			}
			for _, m := range p.Moved {
				moved = append(moved, m.ClientID)
			}
			if from = p.Next; from == "" {
				break
			}
		}
		if want := slices.Sorted(maps.Keys(a.sessions)); !slices.Equal(rows, want) {
			t.Errorf("%d clients were told, want %d, each once and in order", len(rows), len(want))
		}
		if want := slices.Sorted(maps.Keys(a.moved)); !slices.Equal(moved, want) {
			t.Errorf("%d that have moved were told, want %d, each once and in order", len(moved), len(want))
		}
		if pages == 0 {
			t.Error("one page had all of it: the test shows nothing")
		}
	})
}

func TestNewOwnerLearnsOfAHomeThatIsDown(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h := newFakeCluster(t)
		a, b, c := h.open("a", nil), h.open("b", nil), h.open("c", nil)
		h.mark(a, b)
		h.awaitSettled(a, b)
		ctx := testContext(t)
		ids := map[string]bool{}
		for i := range 200 {
			id := fmt.Sprint("l", i)
			ids[id] = true
			if _, err := b.connect(ctx, id, true, will(id, 3600)); err != nil {
				t.Fatal(err)
			}
		}
		h.awaitSettled(a, b)
		h.kill(b)
		h.mark(a)
		h.awaitSettled(a)
		h.mark(a, c)
		h.awaitSettled(a, c)
		h.poll("both have the wills of their shards", func() bool {
			return a.reg.Stats().Waiting+c.reg.Stats().Waiting == 200 && c.reg.Stats().Waiting > 0
		})
		for id := range ids {
			if cl, err := c.connect(ctx, id, true, nil); err != nil || !cl.Lost {
				t.Fatalf("%s: got %+v, %v", id, cl, err)
			}
		}
		h.awaitSettled(a, c)
		if s := a.reg.Stats().Waiting + c.reg.Stats().Waiting; s != 0 {
			t.Errorf("%d wills wait although their clients are back", s)
		}
	})
}

func TestNewerSessionSurvivesAPartition(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		for i := range 60 {
			if _, err := n[2].connect(ctx, fmt.Sprint("s", i), true, nil); err != nil {
				t.Fatal(err)
			}
		}
		h.awaitSettled(n...)
		h.isolate("c", true)
		n[2].alone.Store(true)
		h.mark(n[0], n[1])
		if _, err := n[2].connect(ctx, "s-new", true, nil); !errors.Is(err, errMinority) {
			t.Errorf("a client with a session that stays, without a quorum: got %v", err)
		}
		if c, err := n[2].connect(ctx, "s-clean", false, nil); err != nil || c != (engine.Claim{}) {
			t.Errorf("a clean client without a quorum: got %+v, %v", c, err)
		}
		for i := range 30 {
			if c, err := n[i%2].connect(ctx, fmt.Sprint("s", i), true, nil); err != nil || !c.Lost {
				t.Fatalf("s%d: got %+v, %v", i, c, err)
			}
		}
		if _, err := n[0].connect(ctx, "s-clean", false, nil); err != nil {
			t.Fatal(err)
		}
		n[2].alone.Store(false)
		h.isolate("c", false)
		h.mark(n...)
		h.poll("clients that went to the other side are gone here", func() bool {
			for i := range 30 {
				if n[2].has(fmt.Sprint("s", i)) {
					return false
				}
			}
			return !n[2].has("s-clean")
		})
		for i := range 60 {
			count := 0
			for _, m := range n {
				if m.has(fmt.Sprint("s", i)) {
					count++
				}
			}
			if count != 1 {
				t.Errorf("s%d: %d sessions", i, count)
			}
		}
		if !n[0].has("s-clean") {
			t.Error("the clean client of the majority is gone")
		}
		h.awaitSettled(n...)
	})
}

// An isolated owner grants no claim, whatever its liveness table says.
func TestStaleOwner(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		id := ownedBy(n[0].reg, "c", "")
		h.isolate("c", true)
		h.mark(n[0], n[1])
		short, cancel := context.WithTimeout(testContext(t), 200*time.Millisecond)
		defer cancel()
		if c, err := n[2].reg.Claim(short, id, true); !errors.Is(err, errNoLease) {
			t.Errorf("got %+v, %v, want %v", c, err, errNoLease)
		}
		if _, err := n[2].reg.ServeClaims("a", 1, []Claim{{id, "t"}}); !errors.Is(err, ErrUnavailable) {
			t.Errorf("got %v, want %v", err, ErrUnavailable)
		}
		if _, err := n[0].reg.ServeClaims("c", 2, []Claim{{id, "t"}}); !errors.Is(err, ErrUnavailable) {
			t.Errorf("a node that is marked down: got %v, want %v", err, ErrUnavailable)
		}
	})
}

// TestRepeatedClaim repeats a claim whose answer was lost: it is granted once.
func TestRepeatedClaim(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		_, n := startThreeNodes(t)
		id := ownedBy(n[0].reg, "c", "")
		var got [2]Grant
		for i := range got {
			g, err := n[2].reg.ServeClaims("a", 1, []Claim{{id, "t"}})
			if err != nil {
				t.Fatal(err)
			}
			got[i] = g[0]
		}
		if got[0] != got[1] || got[0].State != Granted {
			t.Errorf("got %+v and %+v", got[0], got[1])
		}
		g, err := n[2].reg.ServeClaims("a", 1, []Claim{{id, "another"}})
		if err != nil || g[0].State != Busy {
			t.Errorf("another claim: got %+v, %v", g, err)
		}
	})
}

// A node that leaves keeps its clients. It and the remaining nodes forget each other's entries.
func TestNodeThatLeavesIsForgotten(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		for i := range 60 {
			id := fmt.Sprint("l", i)
			if _, err := n[i%3].connect(ctx, id, true, will(id, 0)); err != nil {
				t.Fatal(err)
			}
		}
		h.awaitSettled(n...)
		h.mu.Lock()
		h.gone["c"] = true
		h.frozen["c"] = raftstore.Liveness{}
		h.mu.Unlock()
		h.mark(n[0], n[1])
		h.awaitSettled(n[0], n[1])
		h.poll("the node knows nobody", func() bool { s := n[2].reg.Stats(); return s.Epoch == 0 && s.Entries == 0 && s.Outbox == 0 })
		if c, err := n[2].reg.Claim(ctx, "l0", true); err != nil || c != (engine.Claim{}) {
			t.Errorf("a claim of a node that is alone: got %+v, %v", c, err)
		}
		for i := range 60 {
			c, err := n[0].reg.Claim(ctx, fmt.Sprint("l", i), true)
			if err != nil || c.Lost || (c.Holder == "") != (i%3 != 1) {
				t.Fatalf("l%d: got %+v, %v", i, c, err)
			}
			n[0].reg.Settle(fmt.Sprint("l", i), c.Fence, false, engine.Presence{})
			if got := h.wills.of(fmt.Sprint("l", i)); got != 0 {
				t.Errorf("l%d: will %d times", i, got)
			}
		}
	})
}

func TestOutboxOverflowCausesAPull(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		id := ownedBy(n[0].reg, "c", "")
		h.mu.Lock()
		h.cut[[2]string{"a", "c"}] = true
		h.mu.Unlock()
		b := n[0].reg.outboxFor("c")
		n[0].mu.Lock()
		n[0].sessions[id] = &fakeSession{f: engine.Fence{Epoch: 1, Count: 5}}
		n[0].mu.Unlock()
		n[0].reg.Renew(id, engine.Fence{Epoch: 1, Count: 5}, engine.Presence{})
		b.mu.Lock()
		clear(b.reports)
		b.resync = true
		b.mu.Unlock()
		h.mu.Lock()
		h.cut[[2]string{"a", "c"}] = false
		h.mu.Unlock()
		wake(b.wakeReports)
		h.poll("the owner knows the client", func() bool {
			c, err := n[1].reg.Claim(ctx, id, true)
			if err != nil {
				t.Fatal(err)
			}
			n[1].reg.Settle(id, c.Fence, false, engine.Presence{})
			return c.Holder == "a"
		})
	})
}

// TestMinorityPolicies has clients connect to a node without a quorum under each policy.
func TestMinorityPolicies(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		h.isolate("c", true)
		n[2].alone.Store(true)
		for _, tc := range []struct {
			policy         string
			durable, clean error
		}{
			{RefusePersistent, errMinority, nil},
			{RefuseAll, errMinority, errMinority},
			{AllowAll, nil, nil},
		} {
			n[2].reg.o.Minority = tc.policy
			for durable, want := range map[bool]error{true: tc.durable, false: tc.clean} {
				c, err := n[2].reg.Claim(testContext(t), "client", durable)
				if !errors.Is(err, want) || (want == nil) != (err == nil) || c != (engine.Claim{}) {
					t.Errorf("%s, durable %v: got %+v, %v, want %v", tc.policy, durable, c, err, want)
				}
			}
		}
		if s := n[2].reg.Stats(); s.Alone != 3 || s.Refused != 3 {
			t.Errorf("counted: %d served, %d refused, want 3 each", s.Alone, s.Refused)
		}
	})
}

// A claim stops waiting for an owner that is marked down, and goes to the new owner at once.
func TestClaimLeavesOwner(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h := newFakeCluster(t)
		h.silent = make(chan string, 1)
		a, b := h.open("a", nil), h.open("b", nil)
		h.mark(a, b)
		h.awaitSettled(a, b)
		id := ownedBy(a.reg, "b", "")
		claimed := make(chan error, 1)
		go func() {
			_, err := a.reg.Claim(t.Context(), id, true)
			claimed <- err
		}()
		if got := <-h.silent; got != "b" {
			t.Fatalf("%s was asked, want b", got)
		}
		h.mark(a)
		select {
		case err := <-claimed:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(testkit.Timeout):
			t.Error("it waits for the node that is down")
		}
		h.kill(b) // its last call ends
	})
}

// The backup owner knows all clients of the owner, so a client without a session does not wait for a dead owner. A
// persistent session that was announced is known even if its node dies before it reports anything else.
func TestBackupOwnerKnowsTheClientsOfADeadOwner(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		announced, unknown, transient := ownedBy(n[0].reg, "c", "a"), ownedBy(n[0].reg, "c", "b"), ownedBy(n[0].reg, "a", "b")
		claim, err := n[2].reg.Claim(ctx, transient, true)
		testkit.Must(t, err)
		n[2].reg.Settle(transient, claim.Fence, true, engine.Presence{Transient: true})
		n[2].reg.Flush(ctx)
		claim, err = n[2].reg.Claim(ctx, announced, true)
		testkit.Must(t, err)
		n[2].reg.Announce(ctx, announced, claim.Fence, engine.Presence{})
		h.kill(n[2])
		h.mark(n[0], n[1])
		for id, waits := range map[string]bool{announced: true, unknown: false, transient: false} {
			var got engine.Claim
			testkit.Eventually(t, "the node is marked down", func() bool { return n[0].reg.Stats().Epoch > claim.Fence.Epoch })
			if got, err = n[0].reg.Claim(ctx, id, true); err != nil || got.Lost != waits {
				t.Errorf("%s: got %+v (%v), want Lost to be %v", id, got, err, waits)
			}
		}
	})
}

// A claim waits for the clients of a node that has just come up, instead of naming that node as a lost home.
func TestClaimWaitsForAnUnsureNodeThatIsUp(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		a, b := h.restartWithoutLast(n)
		c := h.open("c", n[2])
		release := make(chan struct{})
		defer close(release)
		h.onPull.Store(new(func(by, of string, _ uint64) {
			if by == "a" && of == "c" {
				<-release
			}
		}))
		h.skew.Store(int64(time.Hour))
		before := a.reg.Stats().Epoch
		h.mark(a, b, c)
		testkit.Eventually(t, "the node is marked up", func() bool { return a.reg.Stats().Epoch > before })
		v := a.reg.appliedView()
		h.skew.Store(0) // so that the wait cannot expire on a slow machine
		if g := a.reg.grant(v, "b", Claim{ClientID: ownedBy(a.reg, "a", "b"), Token: "t"}); g.State != Busy {
			t.Errorf("got %+v, want a busy shard", g)
		}
	})
}
