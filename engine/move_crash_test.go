package engine_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The nodes of a moveScene.
const (
	oldHome   = 0
	newHome   = 1
	thirdNode = 2
	nextHome  = 3 // only in a chained move
)

// moveScene stops a session move at a chosen point. It runs in a synctest bubble.
type moveScene struct {
	*testCluster
	client     *movingClient
	publishers []*movingClient
	at         map[*movingClient]int
	stalled    [nextHome + 2]atomic.Bool // nodes whose stores commit nothing
}

// newMoveScene returns a cluster with publishers on the old home and on the third node. The client is on the old home
// and has deliveries that wait for PUBCOMP, deliveries that wait for PUBREC, and a queued one.
func newMoveScene(t *testing.T, nodes int, change ...func(*testCluster)) *moveScene {
	c := &moveScene{testCluster: newTestCluster(t, nodes, change...)}
	c.client, c.publishers = c.movingClient("s"), []*movingClient{c.movingClient("p"), c.movingClient("q")}
	c.at = map[*movingClient]int{c.client: oldHome, c.publishers[0]: thirdNode, c.publishers[1]: oldHome}
	for _, r := range c.guests {
		if !r.enter(c.at[r]) {
			t.Fatalf("%s: CONNACK %v", r.id, r.code)
		}
	}
	c.client.subscribe(c.share+"from/p", 2)
	c.client.subscribe(c.share+"from/q", 2)
	c.quiesce()
	c.publish()
	c.client.work()
	c.publish()
	c.publishers[0].publish()
	c.run()
	return c
}

// run lets the cluster work until only stalled stores and muted links hold it up. The client reads nothing.
func (c *moveScene) run() {
	for idle := 0; idle < 3; idle++ {
		time.Sleep(time.Millisecond) // on the bubble's clock; a move polls at this interval
		synctest.Wait()
		for i, w := range c.nodes {
			if c.engines[i] != nil && !c.stalled[i].Load() {
				if w.m.Staged() > w.m.Committed() {
					idle = 0
				}
				w.commit()
				synctest.Wait()
			}
			for j := range c.nodes {
				if c.carry(i, j, 1<<20) {
					idle = 0
				}
			}
		}
		for _, p := range c.publishers {
			p.work()
		}
	}
}

// read lets the client receive and acknowledge messages until no more arrive.
func (c *moveScene) read() {
	for before := -1; before < len(c.client.got); {
		before = len(c.client.got)
		for range 3 {
			c.client.work()
			c.run()
		}
	}
}

// publish sends one message from each publisher.
func (c *moveScene) publish() {
	for _, p := range c.publishers {
		p.publish()
	}
	c.run()
}

// moveTo connects the client to a node.
func (c *moveScene) moveTo(node int) {
	c.at[c.client] = node
	c.client.ask(node)
	c.run()
}

// stallFromStart begins the move while the store of a node commits nothing.
func (c *moveScene) stallFromStart(node int) {
	c.stalled[node].Store(true)
	c.moveTo(newHome)
}

// stallFromCommit begins the move, and stalls the store of a node just before CommitMove.
func (c *moveScene) stallFromCommit(node int) {
	c.intercept(func(_ string, call func() (engine.MoveResult, error)) (engine.MoveResult, error) {
		c.stalled[node].Store(true)
		return call()
	})
	c.moveTo(newHome)
}

// loseRequest begins a move whose CommitMove does not reach the old home.
func (c *moveScene) loseRequest(int) {
	c.intercept(func(string, func() (engine.MoveResult, error)) (engine.MoveResult, error) {
		return engine.MoveResult{}, errors.New("request lost")
	})
	c.moveTo(newHome)
}

// loseReply begins a move in which the new home does not learn that CommitMove succeeded.
func (c *moveScene) loseReply(int) {
	c.intercept(func(_ string, call func() (engine.MoveResult, error)) (engine.MoveResult, error) {
		_, err := call()
		return engine.MoveResult{}, errors.Join(err, errors.New("reply lost"))
	})
	c.moveTo(newHome)
}

// holdBack moves the session while a message and the marker of the third node are stuck on their way to the old home.
// The later messages are held back on the new home.
func (c *moveScene) holdBack(int) {
	c.mute[[2]int{thirdNode, oldHome}] = true
	c.publish()
	c.moveTo(newHome)
	c.publish()
	c.client.work()
	c.run()
}

// release continues after holdBack while the store of a node commits nothing. The client reads what it is sent.
func (c *moveScene) release(node int) {
	c.holdBack(node)
	c.read()
	c.stalled[node].Store(true)
	clear(c.mute)
	c.run()
	c.client.work()
}

// chain moves the session twice before the third node makes its first cut. The stub in the middle then holds messages
// back, and forwards them while its store commits nothing.
func (c *moveScene) chain(node int) {
	c.cut(thirdNode, newHome)
	c.mute[[2]int{thirdNode, oldHome}] = true
	c.publish()
	c.moveTo(newHome)
	c.moveTo(nextHome)
	c.mute[[2]int{nextHome, thirdNode}] = true // delays the request for the second cut
	c.connect(thirdNode, newHome)
	c.run()
	c.publish()
	c.publish()
	c.stalled[node].Store(true)
	delete(c.mute, [2]int{thirdNode, oldHome})
	c.run()
}

// restart crashes a node, whose store keeps that many uncommitted records, and starts it again. Messages are published
// before its links are back.
func (c *moveScene) restart(node, records int) {
	c.crash(node, records)
	synctest.Wait()
	c.intercept(nil)
	c.stalled[node].Store(false)
	clear(c.mute)
	c.begin(node)
	c.pass(time.Second) // an uncommitted arrival asks its old home once per second
	c.run()
	for _, p := range c.publishers {
		if c.at[p] == node {
			p.enter(node)
		}
	}
	c.publish()
	for other := range c.nodes {
		if other != node {
			c.connect(node, other)
		}
	}
}

// awaitCompletion waits until no node has an arrival or a stub.
func (c *moveScene) awaitCompletion() {
	c.t.Helper()
	for range 20 {
		c.pass(150 * time.Millisecond)
		c.run()
		pending := 0
		for _, e := range c.engines {
			if e != nil {
				arrivals, stubs := e.Moves()
				pending += arrivals + stubs
			}
		}
		if pending == 0 {
			return
		}
	}
	c.t.Fatal("the move does not complete")
}

// commitPrefix commits some staged records of a stalled node, and delivers the output that was waiting for them.
func (c *moveScene) commitPrefix(node, records int) {
	w := c.nodes[node]
	if err := w.m.Commit(w.m.Crash(records).Staged()); err != nil {
		c.t.Fatal(err)
	}
	w.pass(0)
	c.run()
	c.client.work()
}

// verify checks that the client has one session and has received every message once and in order.
func (c *moveScene) verify() {
	c.t.Helper()
	c.run()
	if s := c.client; !s.enter(c.at[s]) || !s.present {
		c.t.Fatalf("CONNACK %v, session present %v", s.code, s.present)
	}
	c.publish()
	c.awaitCompletion()
	c.read()
	for _, p := range c.publishers {
		c.client.all(p)
	}
	c.homes(c.at)
}

// TestMoveCrashPoints covers the table of crash points in design/MOVE.md. Where the node has staged records, it crashes with each
// prefix of them: once before the node knows that the prefix is on disk, and once after it has acted on that.
func TestMoveCrashPoints(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	restartAtEveryPoint(t)
}

func restartAtEveryPoint(t *testing.T) {
	crashAtEveryPoint(t, func(c *moveScene, node, records int) {
		c.restart(node, records)
		c.verify()
	})
}

// crashAtEveryPoint has crash end a node at each crash point of a move, with that many uncommitted records.
func crashAtEveryPoint(t *testing.T, crash func(c *moveScene, node, records int), change ...func(*testCluster)) {
	for _, point := range []struct {
		name            string
		nodes, crashes  int
		reach           func(c *moveScene, crashes int)
		arrivals, stubs int  // on the node that crashes
		staged          bool // it has uncommitted records
	}{
		{"old home in BeginMove", 3, oldHome, (*moveScene).stallFromStart, 0, 0, true},
		{"old home before CommitMove", 3, oldHome, (*moveScene).loseRequest, 0, 0, false},
		{"old home in CommitMove", 3, oldHome, (*moveScene).stallFromCommit, 0, 1, true},
		{"old home after CommitMove", 3, oldHome, (*moveScene).loseReply, 0, 1, false},
		{"old home before the last marker", 3, oldHome, (*moveScene).holdBack, 0, 1, false},
		{"old home at the last marker", 3, oldHome, (*moveScene).release, 0, 0, true},
		{"new home in install", 3, newHome, (*moveScene).stallFromStart, 1, 0, true},
		{"new home before CommitMove", 3, newHome, (*moveScene).loseRequest, 1, 0, false},
		{"new home before the reply", 3, newHome, (*moveScene).loseReply, 1, 0, false},
		{"new home after the reply", 3, newHome, (*moveScene).stallFromCommit, 1, 0, true},
		{"new home while holding back", 3, newHome, (*moveScene).holdBack, 1, 0, false},
		{"new home while releasing", 3, newHome, (*moveScene).release, 0, 0, true},
		{"third node in its cut", 3, thirdNode, (*moveScene).stallFromCommit, 0, 0, true},
		{"third node after its cut", 3, thirdNode, (*moveScene).holdBack, 0, 0, false},
		{"middle of a chain", 4, newHome, (*moveScene).chain, 0, 1, true},
	} {
		t.Run(point.name, func(t *testing.T) {
			for records, last := 0, false; !last && !t.Failed(); records = nextPrefix(records) {
				for _, committed := range []bool{false, true} {
					if committed && records == 0 {
						continue
					}
					testkit.Bubble(t, func(t *testing.T) {
						defer func() {
							if t.Failed() {
								t.Logf("crashed with %d records, committed %v", records, committed)
							}
						}()
						c := newMoveScene(t, point.nodes, change...)
						point.reach(c, point.crashes)
						w := c.nodes[point.crashes]
						arrivals, stubs := w.e.Moves()
						stubs -= min(w.e.Backlog().Stats().Lent, 1) // a loan counts as a stub
						staged := w.m.Staged() > w.m.Committed()
						if arrivals != point.arrivals || stubs != point.stubs || staged != point.staged {
							t.Fatalf("crash point not reached: %d arrivals, %d stubs, staged records %v", arrivals, stubs, staged)
						}
						last = w.m.Crash(records).Staged() == w.m.Staged()
						if committed {
							c.commitPrefix(point.crashes, records)
							crash(c, point.crashes, 0)
						} else {
							crash(c, point.crashes, records)
						}
					})
				}
			}
		})
	}
}

// A held-back QoS 2 message is not sent before the record that releases it is committed.
func TestReleaseWaitsForCommit(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newMoveScene(t, 3)
		c.mute[[2]int{thirdNode, oldHome}] = true
		c.moveTo(newHome)
		c.publish()
		c.read()
		before := len(c.client.got)
		c.stalled[newHome].Store(true)
		clear(c.mute)
		c.read()
		if got := c.client.got[before:]; len(got) > 0 {
			t.Errorf("got %q before the commit", got)
		}
		c.stalled[newHome].Store(false)
		c.read()
		if len(c.client.got) == before {
			t.Error("no message was held back")
		}
	})
}

// With replication, messages are held back without a limit, so a long wait has to be visible.
func TestLongHoldBackIsLogged(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newMoveScene(t, 3, replicated)
		c.mute[[2]int{thirdNode, oldHome}] = true
		c.moveTo(newHome)
		c.cut(thirdNode, oldHome)
		c.publish()
		c.wait(20 * time.Second)
		c.nodes[newHome].expectWarning("held back", false)
		c.wait(15 * time.Second)
		c.nodes[newHome].expectWarning("held back", true)
		clear(c.mute)
		c.connect(thirdNode, oldHome)
		c.verify()
	})
}

// When a node is removed from the cluster, the other nodes stop waiting for it and their parts of the move end.
func TestMoveEndsWhenNodeIsRemoved(t *testing.T) {
	for name, removed := range map[string]int{"old home": oldHome, "new home": newHome, "third node": thirdNode} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				c := newMoveScene(t, 3)
				c.holdBack(removed)
				c.crash(removed, 0)
				for i, w := range c.nodes {
					if i != removed {
						w.e.DropLink(fmt.Sprint("n", removed))
					}
				}
				clear(c.mute)
				c.awaitCompletion()
				if removed == newHome {
					return
				}
				p := c.publishers[0]
				c.read()
				if got := c.client.from(p.id); got[len(got)-1] != fmt.Sprint(p.id, ":", p.next) {
					t.Errorf("got %q, want the held-back message at the end", got)
				}
			})
		})
	}
}

// The old home has listed the nodes, and the third one is removed before the stub exists. A backup keeps that window open.
func TestMoveEndsWhenNodeIsRemovedDuringItsCommit(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newMoveScene(t, 3, replicated)
		var hold *engine.BackupHold
		c.intercept(func(_ string, call func() (engine.MoveResult, error)) (res engine.MoveResult, err error) {
			if hold, err = c.nodes[oldHome].e.HoldForBackup(); err != nil {
				return res, err
			}
			return call()
		})
		c.moveTo(newHome)
		c.crash(thirdNode, 0)
		for _, node := range []int{oldHome, newHome} {
			c.nodes[node].e.DropLink(fmt.Sprint("n", thirdNode))
		}
		hold.Release()
		c.awaitCompletion()
		if _, sessions := c.nodes[newHome].e.Sessions(0, 0); sessions != 1 {
			t.Errorf("the new home has %d sessions, want 1", sessions)
		}
	})
}

// A crash can preserve the end of a removed node's link session without the changes of the moves that follow it.
func TestMoveEndsWhenRemovalOfNodeIsInterrupted(t *testing.T) {
	for _, homes := range [][2]int{{oldHome, newHome}, {newHome, oldHome}} {
		eachPrefix(t, func(t *testing.T, records int) bool {
			c, crashed, removed := newMoveScene(t, 3, replicated), homes[0], fmt.Sprint("n", thirdNode)
			c.cut(thirdNode, oldHome)
			c.cut(thirdNode, newHome)
			c.moveTo(newHome)
			c.crash(thirdNode, 0)
			c.stalled[crashed].Store(true)
			c.nodes[crashed].e.DropLink(removed)
			isLast := c.nodes[crashed].isLastPrefix(records)
			c.crash(crashed, records)
			c.stalled[crashed].Store(false)
			c.back(crashed)
			for _, node := range homes {
				c.nodes[node].e.DropLink(removed)
			}
			c.awaitCompletion()
			return isLast
		})
	}
}

// One link can be reset while the others stay intact, for example if only one of its nodes could store the link session.
func TestMoveCompletesAfterLinkRestart(t *testing.T) {
	for name, other := range map[string]int{"new home": newHome, "old home": oldHome} {
		t.Run("between the third node and the "+name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				c := newMoveScene(t, 3, replicated)
				c.cut(thirdNode, other)
				c.moveTo(newHome)
				if _, stubs := c.nodes[oldHome].e.Moves(); stubs != 1 {
					t.Fatalf("%d stubs wait for the third node, want 1", stubs)
				}
				if other == newHome { // these messages are on their way through the stub
					c.mute[[2]int{thirdNode, oldHome}] = true
					c.publish()
				}
				c.connectAs(thirdNode, other, false)
				c.run()
				c.publish()
				clear(c.mute)
				c.verify()
			})
		})
	}
}

// The two ends of a new link open at different times. A third node that has not opened its end cannot send its marker to the
// old home, so the move must not begin yet.
func TestMoveWaitsForBothEndsOfNewLink(t *testing.T) {
	for name, hasOldLink := range map[string]bool{"a new node": false, "a link that is replaced": true} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				c := newScene(t, 3, replicated)
				c.client, c.publishers = c.join("s", oldHome), []*movingClient{c.join("p", newHome)}
				c.client.subscribe("from/p", 2)
				c.run()
				c.cut(oldHome, thirdNode)
				if !hasOldLink {
					c.nodes[thirdNode].e.DropLink(fmt.Sprint("n", oldHome))
				}
				c.openEnd(oldHome, thirdNode, "new", false)
				c.moveTo(newHome)
				c.publish()
				c.openEnd(thirdNode, oldHome, "new", false)
				c.client.await()
				c.verify()
			})
		})
	}
}

// A share group's message goes to only one node, so an abandoned copy of a member must pass it on.
func TestAbandonedArrivalKeepsSharedMessages(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newScene(t, 3)
		c.client, c.publishers = c.join("s", oldHome), []*movingClient{c.join("p", thirdNode)}
		c.client.f.say(sub("$share/g/from/p", 2))
		c.run()
		c.loseRequest(newHome)
		var want []string
		c.cut(thirdNode, oldHome)
		for n := range 20 {
			c.publish()
			want = append(want, fmt.Sprint("p:", n+1))
		}
		c.connect(thirdNode, oldHome)
		c.publishers = nil
		c.restart(newHome, 0) // the old home refuses to commit a restored arrival
		c.awaitCompletion()
		c.resume(c.client, oldHome)
		c.read()
		c.client.expect(want...)
	})
}
