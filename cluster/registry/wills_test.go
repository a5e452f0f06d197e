package registry

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// silentCalls never answers BeginMove.
type silentCalls struct{ Calls }

func (silentCalls) BeginMove(ctx context.Context, _ string, _ engine.MoveRequest) (engine.MoveState, error) {
	<-ctx.Done()
	return engine.MoveState{}, ctx.Err()
}

func TestMoveGivesUpNodeThatIsMarkedDown(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		r := &Registry{o: Options{Calls: silentCalls{}, Home: n[0].reg.o.Home}}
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
		h, n := startThreeNodes(t)
		ctx := testContext(t)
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
		h, n := startThreeNodes(t)
		_, err := n[2].connect(testContext(t), ownedBy(n[0].reg, "c", "a"), false, &engine.StoredWill{Message: engine.Message{Payload: []byte("will")}})
		testkit.Must(t, err)
		time.Sleep(time.Second)
		h.mark(n[0], n[1])
		n[2].reg.applyLiveness(n[0].reg.o.Liveness())
		if time.Sleep(5 * time.Second); h.wills.of("will") != 1 {
			t.Errorf("the will was published %d times", h.wills.of("will"))
		}
	})
}

// TestWillsArePublishedOnce kills nodes with wills, also together with the owner of their clients, and brings them back: each will is published once.
func TestWillsArePublishedOnce(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		texts := []string{}
		enter := func(m *fakeNode, durable bool, delay uint32) {
			for i := range 100 {
				text := fmt.Sprint(m.id, durable, delay, "-", i)
				texts = append(texts, text)
				if _, err := m.connect(ctx, text, durable, will(text, delay)); err != nil {
					t.Fatal(err)
				}
			}
		}
		enter(n[2], true, 0)
		enter(n[2], false, 0)
		enter(n[2], true, 1)
		moved, ended := "moved", "ended"
		for _, id := range []string{moved, ended} {
			if _, err := n[2].connect(ctx, id, true, will(id, 0)); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := n[0].connect(ctx, moved, true, will(moved+"-a", 0)); err != nil {
			t.Fatal(err)
		}
		n[2].end(ended)
		h.awaitSettled(n...)
		h.kill(n[2])
		h.mark(n[0], n[1])
		h.awaitSettled(n[0], n[1])
		back := h.open("c", n[2]) // before the delay of some is over
		h.mark(n[0], n[1], back)
		all := func(want int) func() bool {
			return func() bool {
				for _, text := range texts {
					if h.wills.of(text) < want {
						return false
					}
				}
				return true
			}
		}
		h.poll("all wills", all(1))
		h.awaitSettled(n[0], n[1], back)
		h.awaitWillDecisions(back)
		for _, text := range texts {
			if got := h.wills.of(text); got != 1 {
				t.Fatalf("%s: %d times", text, got)
			}
		}
		for _, text := range []string{moved, moved + "-a", ended} {
			if got := h.wills.of(text); got != 0 {
				t.Errorf("%s: %d times", text, got)
			}
		}
	})
}

// A node crashes between a CONNACK and its report. The announced will is published once, even if the session is restored or the
// node returns before it is marked down. The will of a rejected client is not published.
func TestAnnouncedWillSurvivesACrash(t *testing.T) {
	for _, down := range []bool{true, false} {
		testkit.RunBubble(t, fmt.Sprint("marked down=", down), func(t *testing.T) { testAnnouncedWill(t, down) })
	}
}

func testAnnouncedWill(t *testing.T, down bool) {
	h, n := startThreeNodes(t)
	ctx := testContext(t)
	want := map[string]int{}
	dead := &fakeNode{sessions: map[string]*fakeSession{}}
	for _, owner := range []string{"a", "b", "c"} {
		for i, kind := range []string{"announced", "stored", "let in", "gone", "left"} {
			id := ""
			for j := 0; id == "" || n[0].reg.view.Load().owner(shardOf(id)) != owner; j++ {
				id = fmt.Sprint(kind, i, j)
			}
			c, err := n[0].reg.Claim(ctx, id, true)
			if err != nil {
				t.Fatal(err)
			}
			w := will(id, 0)
			p := engine.Presence{Will: w}
			n[0].reg.Announce(ctx, id, c.Fence, p)
			want[id] = 1
			switch kind {
			case "stored":
				dead.sessions[id] = &fakeSession{f: c.Fence, p: p, durable: true}
			case "let in":
				n[0].reg.Settle(id, c.Fence, true, p)
			case "gone":
				n[0].reg.Settle(id, c.Fence, true, p)
				n[0].reg.Forget(id, c.Fence)
				want[id] = 0
			case "left":
				n[0].reg.Settle(id, c.Fence, false, engine.Presence{})
				want[id] = 0
			}
		}
	}
	n[0].reg.Flush(ctx)
	if ctx.Err() != nil {
		t.Fatal("the others were not told")
	}
	h.kill(n[0])
	published := func() bool {
		for id, count := range want {
			if h.wills.of(id) < count {
				return false
			}
		}
		return true
	}
	if down {
		h.mark(n[1:]...)
		h.awaitSettled(n[1:]...)
		h.poll("the wills", published)
	}
	back := h.open("a", dead)
	h.mark(n[1], n[2], back)
	h.awaitSettled(n[1], n[2], back)
	h.poll("the wills", published)
	back.mu.Lock()
	for id, s := range back.sessions {
		if s.held != nil {
			t.Errorf("the will of %s is held for ever", id)
		}
	}
	back.mu.Unlock()
	for id, count := range want {
		if got := h.wills.of(id); got != count {
			t.Errorf("the will of %s was published %d times, want %d", id, got, count)
		}
	}
}

// No entry survives the restart, so each node publishes its own wills.
func TestWillsAfterARestartOfAllNodes(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		for i := range 90 {
			text := fmt.Sprint("w", i)
			if _, err := n[i%3].connect(ctx, text, true, will(text, 0)); err != nil {
				t.Fatal(err)
			}
		}
		h.awaitSettled(n...)
		a, b := h.restartWithoutLast(n)
		c := h.open("c", n[2])
		h.mark(a, b, c)
		h.poll("all wills", func() bool {
			for i := range 90 {
				if h.wills.of(fmt.Sprint("w", i)) == 0 {
					return false
				}
			}
			return true
		})
		h.awaitSettled(a, b, c)
		for i := range 90 {
			if got := h.wills.of(fmt.Sprint("w", i)); got != 1 {
				t.Fatalf("w%d: %d times", i, got)
			}
		}
	})
}

// A node restarts before it is marked down. Its clean sessions have ended, and their wills are published.
func TestQuickRestart(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		for i := range 60 {
			text := fmt.Sprint("q", i)
			if _, err := n[2].connect(ctx, text, i%2 == 0, will(text, 0)); err != nil {
				t.Fatal(err)
			}
		}
		h.awaitSettled(n...)
		h.kill(n[2])
		back := h.open("c", n[2])
		h.mark(n[0], n[1], back)
		h.awaitSettled(n[0], n[1], back)
		for i := range 60 {
			h.poll("the will", func() bool { return h.wills.of(fmt.Sprint("q", i)) > 0 })
			c, err := n[0].reg.Claim(ctx, fmt.Sprint("q", i), true)
			if err != nil {
				t.Fatal(err)
			}
			want := ""
			if i%2 == 0 {
				want = "c"
			}
			if c.Holder != want || c.Lost {
				t.Errorf("q%d: got %+v, want holder %q", i, c, want)
			}
			n[0].reg.Settle(fmt.Sprint("q", i), c.Fence, false, engine.Presence{})
			if got := h.wills.of(fmt.Sprint("q", i)); got != 1 {
				t.Errorf("q%d: will %d times", i, got)
			}
		}
	})
}

// A node crashes before it has stored that its clients have reconnected. It remains their home, and the wills of the earlier
// connections are dropped.
func TestRestartWithAnEarlierFence(t *testing.T) {
	for _, down := range []bool{true, false} {
		testkit.RunBubble(t, fmt.Sprint("marked down=", down), func(t *testing.T) {
			h, n := startThreeNodes(t)
			ctx := testContext(t)
			before := map[string]*fakeSession{}
			for i := range 60 {
				id := fmt.Sprint("s", i)
				if _, err := n[2].connect(ctx, id, true, will(id+" before", 0)); err != nil {
					t.Fatal(err)
				}
				before[id] = n[2].sessions[id]
				if _, err := n[2].connect(ctx, id, true, will(id, 0)); err != nil {
					t.Fatal(err)
				}
			}
			h.awaitSettled(n...)
			h.kill(n[2])
			n[2].sessions = before
			if down {
				h.mark(n[0], n[1])
				h.awaitSettled(n[0], n[1])
			}
			back := h.open("c", n[2])
			h.mark(n[0], n[1], back)
			h.awaitSettled(n[0], n[1], back)
			for id, s := range before {
				c, err := n[0].reg.Claim(ctx, id, true)
				if err != nil {
					t.Fatal(err)
				}
				if c.Holder != "c" || c.Lost || c.Held != s.f {
					t.Errorf("%s: got %+v, want holder \"c\" with fence %v", id, c, s.f)
				}
				n[0].reg.Settle(id, c.Fence, false, engine.Presence{})
				h.poll("the will of "+id, func() bool { return h.wills.of(id) > 0 })
			}
			h.awaitWillDecisions(back)
			for id := range before {
				if last, first := h.wills.of(id), h.wills.of(id+" before"); last != 1 || first != 0 {
					t.Errorf("%s: its will came %d times and that of the connection before %d times", id, last, first)
				}
			}
		})
	}
}

// The old home owns the shard, so the copy of the will is on the backup owner, which the new home does not report to.
func TestWillOfMovedSessionDoesNotFollowCrashOfOldHome(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx, id := testContext(t), ownedBy(n[0].reg, "a", "")
		first, err := n[0].reg.Claim(ctx, id, true)
		testkit.Must(t, err)
		n[0].reg.Settle(id, first.Fence, true, engine.Presence{Will: &engine.StoredWill{Message: engine.Message{Payload: []byte("will")}, Delay: 3}})
		time.Sleep(time.Second)
		second, err := n[1].reg.Claim(ctx, id, true)
		testkit.Must(t, err)
		n[0].reg.Moved(id, second.Fence, "b")
		n[1].reg.Settle(id, second.Fence, true, engine.Presence{})
		time.Sleep(time.Second)
		h.kill(n[0])
		h.mark(n[1], n[2])
		time.Sleep(time.Minute)
		if got := h.wills.of("will"); got != 0 {
			t.Errorf("the canceled will was published %d times", got)
		}
	})
}
