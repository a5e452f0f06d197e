package engine_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// heldRules is an ACL source that allows everything. Its first lookups, as many as it holds, wait for its answer.
type heldRules struct {
	answer chan struct{}
	mu     sync.Mutex
	holds  int
}

// holdLookups adds such a source to e. The lookups end with the test.
func holdLookups(t *testing.T, e *engine.Engine, n int) (answer func()) {
	r := &heldRules{answer: make(chan struct{}), holds: n}
	e.AddTopicSource("held", 0, r)
	answer = sync.OnceFunc(func() {
		close(r.answer)
		synctest.Wait()
	})
	t.Cleanup(answer)
	return answer
}

func (r *heldRules) OnFailure() engine.Verdict { return engine.Deny }

func (r *heldRules) AskTopic(ctx context.Context, _ *engine.ClientInfo, _ engine.Action, _ string) (engine.Verdict, error) {
	r.mu.Lock()
	r.holds--
	held := r.holds >= 0
	r.mu.Unlock()
	if held {
		select {
		case <-r.answer:
		case <-ctx.Done():
			return engine.Deny, ctx.Err()
		}
	}
	return engine.Allow, nil
}

// published records the payloads that an engine publishes, in order.
type published struct {
	mu       sync.Mutex
	payloads []string
}

func (p *published) watch(e *engine.Engine) {
	e.AddHooks("published", engine.Hooks{Publish: func(m *engine.Message) (bool, packet.ReasonCode) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.payloads = append(p.payloads, string(m.Payload))
		return false, packet.Success
	}})
}

func (p *published) want(t *testing.T, want ...string) {
	t.Helper()
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Equal(p.payloads, want) {
		t.Fatalf("published %q, want %q", p.payloads, want)
	}
}

func willSays(text string, delay uint32) func(*packet.Connect) {
	return func(c *packet.Connect) {
		c.Will = &packet.Will{Topic: "status", Payload: []byte(text), QoS: 1, Delay: delay}
	}
}

// waitingWills are the ways in which the will "gone" of the client "c" becomes due.
var waitingWills = map[string]func(w *world){
	"clean session":      func(w *world) { w.connect(packet.V5, "c", clean, willSays("gone", 0)).hangUp() },
	"persistent session": func(w *world) { w.connect(packet.V5, "c", willSays("gone", 0)).hangUp() },
	"after its delay": func(w *world) {
		w.connect(packet.V5, "c", willSays("gone", 1)).hangUp()
		w.pass(2 * time.Second)
	},
	"the session ends before the delay": func(w *world) {
		w.connect(packet.V5, "c", willSays("gone", 60), func(c *packet.Connect) { c.SessionExpiry = 1 }).hangUp()
		w.pass(2 * time.Second)
	},
	"the session ends during the lookup": func(w *world) {
		w.connect(packet.V5, "c", willSays("gone", 0), func(c *packet.Connect) { c.SessionExpiry = 1 }).hangUp()
		w.pass(2 * time.Second)
	},
	"the client returns during the lookup": func(w *world) {
		w.connect(packet.V5, "c", willSays("gone", 0)).hangUp()
		w.connect(packet.V5, "c").hangUp()
	},
	"takeover": func(w *world) {
		w.connect(packet.V5, "c", willSays("gone", 0))
		w.commit()
		w.connect(packet.V5, "c").hangUp()
	},
	"the registry has kept it": func(w *world) {
		w.e.PublishWill("c", engine.StoredWill{Message: engine.Message{Topic: "status", Payload: []byte("gone")}, Author: &engine.ClientInfo{ClientID: "c"}})
	},
}

func forEachWaitingWill(t *testing.T, test func(t *testing.T, w *world, got *published, answer func())) {
	for name, leave := range waitingWills {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				w, got := newWorld(t), new(published)
				got.watch(w.e)
				answer := holdLookups(t, w.e, 1)
				leave(w)
				got.want(t)
				w.commit()
				test(t, w, got, answer)
			})
		})
	}
}

// restartAndWatch crashes w, and returns what the next engine publishes. That engine must report no connection as lost.
func restartAndWatch(t *testing.T, w *world) *published {
	t.Helper()
	got := new(published)
	events := w.crashAndWatch(got.watch)
	w.pass(time.Second)
	w.commit()
	if lost := events.sorted(); len(lost) > 0 {
		t.Errorf("reported %q, although the connection had ended before the crash", lost)
	}
	return got
}

func TestWaitingWillSurvivesCrash(t *testing.T) {
	forEachWaitingWill(t, func(t *testing.T, w *world, _ *published, _ func()) {
		w.m.Clean() // a compaction must keep it too
		w.commit()
		w.e.Halt()
		restartAndWatch(t, w).want(t, "gone")
		restartAndWatch(t, w).want(t)
	})
}

func TestWaitingWillSurvivesShutdown(t *testing.T) {
	forEachWaitingWill(t, func(t *testing.T, w *world, got *published, _ func()) {
		if err := w.e.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		got.want(t)
		if err := w.m.CommitAll(); err != nil {
			t.Fatal(err)
		}
		restartAndWatch(t, w).want(t, "gone")
	})
}

func TestPublishedWillLeavesNoRecord(t *testing.T) {
	forEachWaitingWill(t, func(t *testing.T, w *world, got *published, answer func()) {
		answer()
		got.want(t, "gone")
		w.pass(time.Second)
		w.commit()
		got.want(t, "gone")
		restartAndWatch(t, w).want(t)
	})
}

// The client's later messages and wills are allowed at once, and still follow the will.
func TestWaitingWillIsNotOvertaken(t *testing.T) {
	forEachWaitingWill(t, func(t *testing.T, w *world, got *published, answer func()) {
		w.connect(packet.V5, "c", clean, willSays("gone again", 0)).hangUp()
		c := w.connect(packet.V5, "c", clean)
		c.want("CONNACK 0x0 false")
		c.say(pub("status", "back", 2, 1), pub("status", "still here", 0, 0))
		w.connect(packet.V5, "other", clean).say(pub("status", "other", 0, 0))
		got.want(t, "other")
		answer()
		got.want(t, "other", "gone", "gone again", "back", "still here")
		w.commit()
		c.want("PUBREC #1 0x10")
	})
}

// A will that is dropped must not hold its client back any longer.
func TestDroppedWillReleasesClient(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		w, got := newWorld(t), new(published)
		got.watch(w.e)
		holdLookups(t, w.e, 1)
		w.connect(packet.V5, "c", clean, willSays("gone", 0)).hangUp()
		w.connect(packet.V5, "c", clean).say(pub("status", "back", 0, 0))
		got.want(t)
		w.pass(engine.DefaultAuthLimits().Timeout + time.Second)
		got.want(t, "back")
		w.connect(packet.V5, "c", clean).hangUp()
		w.commit()
		restartAndWatch(t, w).want(t)
	})
}

func TestWaitingWillsAreLimited(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		w, got := newWorld(t), new(published)
		got.watch(w.e)
		answer := holdLookups(t, w.e, 1)
		var want []string
		for i := range 70 {
			w.connect(packet.V5, "c", clean, willSays(fmt.Sprint(i), 0)).hangUp()
			synctest.Wait()
			want = append(want, fmt.Sprint(i))
		}
		if n := w.e.Metrics()[engine.MessagesDropped]; n != 6 {
			t.Errorf("%d wills were dropped, want 6", n)
		}
		answer()
		got.want(t, want[:64]...)
	})
}

// The wills of one client's connections keep their order when another engine has to publish them.
func TestWaitingWillsKeepTheirOrderAfterCrash(t *testing.T) {
	recoveries := map[string]func(c *moveScene){
		"adoption": func(c *moveScene) {
			c.lose(lostNode, 0, firstHost)
			c.adopt(lostNode)
			c.retire(lostNode, heirNode)
		},
		"restart": func(c *moveScene) {
			c.nodes[lostNode].prepare = func(*engine.Engine) { c.begin(lostNode) }
			c.crash(lostNode, 0)
			c.back(lostNode)
		},
	}
	sessions := map[string]func(*packet.Connect){"clean sessions": clean, "persistent session": func(*packet.Connect) {}}
	for recovery, recoverFrom := range recoveries {
		for session, option := range sessions {
			t.Run(recovery+", "+session, func(t *testing.T) {
				testkit.Bubble(t, func(t *testing.T) {
					c := newScene(t, 3, replicated)
					heir := c.join("heir", heirNode)
					heir.anyOrder = true // it is checked below
					heir.subscribe("status", 1)
					holdLookups(t, c.nodes[lostNode].e, 1)
					want := []string{"a", "b", "c", "d", "e", "f"}
					for i, text := range want {
						x := c.join("x", lostNode, option, willSays(text, 0))
						if i%2 == 0 { // the other connections end with a takeover or the crash
							x.giveUp()
						}
						c.wait(100*time.Millisecond, heir)
					}
					heir.expect()
					recoverFrom(c)
					c.wait(5*time.Second, heir)
					if !slices.Equal(heir.got, want) {
						t.Errorf("got the wills %q, want %q", heir.got, want)
					}
				})
			})
		}
	}
}

// A waiting will is published once, at whichever record its node is lost: while the will changes its record, or while it is published.
func TestWaitingWillSurvivesLossOfNode(t *testing.T) {
	sessions := map[string][]func(*packet.Connect){
		"clean session":      {clean, namedWill(0)},
		"persistent session": {namedWill(0)},
		"session that ends":  {namedWill(0), func(c *packet.Connect) { c.SessionExpiry = 1 }},
	}
	for name, options := range sessions {
		for _, answered := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, answered %v", name, answered), func(t *testing.T) {
				eachPrefix(t, func(t *testing.T, records int) (last bool) {
					c := newScene(t, 3, replicated)
					heir := c.join("heir", heirNode)
					heir.subscribe("wills", 2)
					x, home := c.join("x", lostNode, options...), c.nodes[lostNode]
					answer := holdLookups(t, home.e, 1)
					c.stalled[lostNode].Store(!answered)
					x.giveUp()
					home.pass(1500 * time.Millisecond)
					synctest.Wait()
					if answered {
						c.wait(time.Second, heir)
						heir.expect()
						c.stalled[lostNode].Store(true)
						answer()
					}
					last = home.isLastPrefix(records)
					c.lose(lostNode, records, firstHost)
					c.adopt(lostNode)
					c.retire(lostNode, heirNode)
					c.wait(3*time.Second, heir)
					heir.expect("x")
					return last
				})
			})
		}
	}
}

// A will that has moved with its session gets the fence of the next connection. A restart must not take it for that connection's will.
func TestMovedWillThatWaitsSurvivesCrash(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newScene(t, 3, replicated)
		heir := c.join("heir", firstHost)
		heir.subscribe("status", 1)
		const newHome = 2
		holdLookups(t, c.nodes[lostNode].e, 0) // so that the will has an author to look up
		holdLookups(t, c.nodes[newHome].e, 1)
		c.join("x", lostNode, willSays("a", 0))
		c.lose(lostNode, 0, firstHost)
		c.adopt(lostNode)
		c.join("x", newHome, willSays("b", 0))
		c.wait(time.Second, heir)
		heir.expect()
		c.nodes[newHome].prepare = func(*engine.Engine) { c.begin(newHome) }
		c.crash(newHome, 0)
		c.back(newHome)
		c.wait(5*time.Second, heir)
		heir.expect("a", "b")
	})
}

// A client that resumes its session on another node must not overtake its will there.
func TestWaitingWillDelaysMove(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newScene(t, 3)
		heir := c.join("heir", heirNode)
		heir.subscribe("wills", 2)
		x := c.join("x", 0, namedWill(0))
		answer := holdLookups(t, c.nodes[0].e, 1)
		x.giveUp()
		if x.enter(1) || x.code != packet.ServerUnavailable {
			t.Fatalf("CONNACK %v while the will is waiting, want a request to retry", x.code)
		}
		answer()
		c.resume(x, 1)
		c.wait(time.Second, heir)
		heir.expect("x")
	})
}
