package replica

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// scenario runs a test on a simulated cluster.
func scenario(t *testing.T, nodes int, test func(t *testing.T, c *cluster)) {
	testkit.Bubble(t, func(t *testing.T) { test(t, newCluster(t, nodes, 1)) })
}

func wantErr(t testing.TB, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func voters(s Status) (nodes []string) {
	for _, c := range s.Copies {
		if c.Voter {
			nodes = append(nodes, c.Node)
		}
	}
	return nodes
}

func TestOneCopyStaysPlain(t *testing.T) {
	scenario(t, 1, func(t *testing.T, c *cluster) {
		c.startAll()
		q := c.run(c.lead("a"))
		wantErr(t, "set copies", q.SetCopies(testHome, []string{"a"}), nil)
		c.commit(q, 100, 100)
		c.stop("a")
		if _, err := c.disks["a"].List(copiesDir); err == nil || q.Home() != "" || q.Term() != 0 {
			t.Fatalf("home %q, term %d, directory of copies: %v", q.Home(), q.Term(), err)
		}
		for _, path := range c.disks["a"].segments(ownDir) {
			if data, _ := c.disks["a"].ReadFile(path); data[8] != 2 {
				t.Fatalf("%s has format %d", path, data[8])
			}
		}
	})
}

func TestConvertUnderLoad(t *testing.T) {
	for _, durability := range []store.Durability{store.Fsync, store.Interval, store.Off} {
		scenario(t, 3, func(t *testing.T, c *cluster) {
			c.options.Durability = durability
			c.startAll()
			q := c.run(c.lead("a"))
			c.commit(q, 500, 400)
			wantErr(t, "set copies", q.SetCopies(testHome, c.ids), nil)
			n := uint64(500)
			for ; !c.status("a").Settled; n++ {
				c.commit(q, 1, 400)
				wantErr(t, "during the conversion", q.Err(), nil)
			}
			c.commit(q, 1, 401)
			c.destroy("a")
			c.expect(c.run(c.adopt("b")), n-399, n+1)
		})
	}
}

func TestConversionResumesAfterPowerLoss(t *testing.T) {
	for step := range 30 {
		scenario(t, 3, func(t *testing.T, c *cluster) {
			c.startAll()
			q := c.run(c.lead("a"))
			c.commit(q, 150, 150)
			wantErr(t, "set copies", q.SetCopies(testHome, c.ids), nil)
			time.Sleep(time.Duration(step) * 150 * time.Microsecond)
			c.powerLoss("a")
			c.start("a")
			q = c.run(c.lead("a"))
			c.expect(q, 1, 150)
			c.place(q, c.ids...)
			c.destroy("a")
			c.expect(c.run(c.adopt("c")), 1, 150)
		})
	}
}

func TestConversionWaitsForAWritableDisk(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		c.startAll()
		q := c.run(c.lead("a"))
		c.disks["a"].set(func(d *disk) { d.fail = syscall.EIO })
		q.publish(1, 10)
		wantErr(t, "set copies", q.SetCopies(testHome, c.ids), syscall.EIO)
		c.disks["a"].set(func(d *disk) { d.fail = nil })
		c.commit(q, 1, 10)
		c.place(q, c.ids...)
		c.destroy("a")
		c.expect(c.run(c.adopt("b")), 1, 2)
	})
}

func TestNoQuorum(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		c.isolate("b", true)
		time.Sleep(10 * heartbeat)
		c.commit(q, 5, 100)
		wantErr(t, "with one follower", q.Err(), nil)
		c.isolate("c", true)
		p := q.publish(1, 100)
		time.Sleep(2 * heartbeat)
		wantErr(t, "after two heartbeats", q.Err(), nil)
		time.Sleep(3 * heartbeat / 2)
		wantErr(t, "after three heartbeats", q.Err(), engine.ErrNoQuorum)
		time.Sleep(20 * heartbeat)
		if q.Committed() >= p || q.Refused() != 0 || c.status("a").Quorum {
			t.Fatalf("committed %d, refused %d, staged %d%s", q.Committed(), q.Refused(), p, c.describe())
		}
		c.isolate("b", false)
		c.await("recovery", func() bool { return q.Err() == nil && q.Committed() >= p })
		wantErr(t, "cause", q.Cause(), nil)
		for _, id := range []string{"c", "b", "a"} {
			c.stop(id) // the last one has no quorum, which is not an error
		}
	})
}

func TestHolding(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		c.hold.Store(int64(40 * heartbeat))
		for _, x := range []struct {
			gap          time.Duration
			holding, err error
		}{{40, ErrNoQuorum, nil}, {50, nil, ErrNoQuorum}, {10, ErrNoQuorum, nil}} {
			c.isolate("a", true)
			p := q.publish(1, 100)
			time.Sleep(x.gap * heartbeat)
			wantErr(t, "holding", q.Holding(), x.holding)
			wantErr(t, "err", q.Err(), x.err)
			c.isolate("a", false)
			c.await("recovery", func() bool { return q.Holding() == nil && q.Err() == nil && q.Committed() >= p })
		}
	})
}

func TestLeaderAndFollowersSyncInParallel(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		c.options.SegmentSize = 1 << 20
		q := c.replicated(3)
		for _, d := range c.disks {
			d.set(func(d *disk) { d.delay = 20 * time.Millisecond })
		}
		start := time.Now()
		c.commit(q, 10, 100)
		if took := time.Since(start); took > 10*25*time.Millisecond {
			t.Fatalf("10 commits took %v with syncs of 20ms", took)
		}
		c.disks["a"].set(func(d *disk) { d.delay = 10 * time.Second })
		start = time.Now()
		c.commit(q, 10, 100)
		if took := time.Since(start); took > 10*25*time.Millisecond {
			t.Fatalf("10 commits took %v while the leader's disk hung", took)
		}
		c.disks["a"].set(func(d *disk) { d.delay = 0 })
	})
}

func TestOwnPauseIsNoLossOfQuorum(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		g := c.node("a").group(testHome)
		wantErr(t, "tick", g.do(func() {
			g.now = g.now.Add(10 * heartbeat)
			g.tick()
			wantErr(t, "quorum", q.quorumErr, nil)
		}), nil)
	})
}

func TestHungDisksAreReported(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		for _, id := range []string{"b", "c"} {
			c.disks[id].set(func(d *disk) { d.delay = 30 * heartbeat })
		}
		p := q.publish(1, 1)
		c.await("the error", func() bool { return q.Err() != nil })
		wantErr(t, "err", q.Err(), errStalled)
		c.await("recovery", func() bool { return q.Err() == nil && q.Committed() >= p })
	})
}

func TestSlowCopyBuffersUpToItsLimit(t *testing.T) {
	const limit = 8 << 10
	for _, unwritten := range []int64{0, limit} {
		scenario(t, 3, func(t *testing.T, c *cluster) {
			q := c.replicated(3)
			c.stop("c")
			c.unwritten = unwritten
			slow := c.start("c")
			c.commit(q, 1, 1)
			time.Sleep(5 * heartbeat)
			c.disks["c"].set(func(d *disk) { d.delay = 30 * heartbeat })
			c.commit(q, 300, 1) // about 50 KB
			time.Sleep(5 * heartbeat)
			g := slow.group(testHome)
			var buffered uint64
			wantErr(t, "read", g.do(func() { buffered = uint64(g.log.Staged() - g.log.Written()) }), nil)
			if isLimited := buffered <= 2*limit; isLimited != (unwritten > 0) {
				t.Errorf("with the limit %d, the copy buffers %d bytes", unwritten, buffered)
			}
			c.disks["c"].set(func(d *disk) { d.delay = 0 })
			c.stop("b")
			c.commit(q, 1, 1) // the slow copy has caught up
		})
	}
}

func TestReturningCopyIsNotBlamed(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		c.stop("b")
		c.stop("c")
		p := q.publish(1, 1)
		time.Sleep(2 * stallAfter * heartbeat)
		c.start("b")
		c.disks["b"].set(func(d *disk) { d.delay = heartbeat })
		c.await("the commit", func() bool {
			if errors.Is(q.Err(), errStalled) {
				t.Fatal(q.Err())
			}
			return q.Committed() >= p
		})
	})
}

func TestOwnerWithAShortLogIsHandedTheLeadership(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		c.disks["a"].set(func(d *disk) { d.fail = syscall.EIO })
		c.commit(q, 20, 100)
		wantErr(t, "own disk", q.Err(), syscall.EIO)
		if q.Refused() != 0 {
			t.Fatalf("refused %d", q.Refused())
		}
		c.powerLoss("a")
		c.start("a")
		again := c.run(c.lead("a"))
		c.expect(again, 1, 20)
		if again.Term() <= q.Term() {
			t.Fatalf("term %d after %d", again.Term(), q.Term())
		}
	})
}

func TestEachEngineHasItsOwnTerm(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		_, err := c.node("a").Own()
		wantErr(t, "second journal", err, store.ErrInUse)
		q.publish(1, 10)
		wantErr(t, "close", q.close(), nil)
		wantErr(t, "cause", q.Cause(), ErrClosed)
		again := c.run(c.lead("a"))
		c.expect(again, 1, 1)
		if again.Term() <= q.Term() {
			t.Fatalf("term %d after %d", again.Term(), q.Term())
		}
	})
}

func TestStartWithoutQuorum(t *testing.T) {
	for _, behind := range []bool{false, true} {
		scenario(t, 3, func(t *testing.T, c *cluster) {
			q := c.replicated(3)
			c.commit(q, 5, 100)
			time.Sleep(heartbeat)
			if behind {
				c.disks["a"].set(func(d *disk) { d.fail = syscall.EIO })
			}
			c.commit(q, 5, 100)
			time.Sleep(heartbeat)
			for _, id := range c.ids {
				c.powerLoss(id)
			}
			j, err := c.start("a").Own()
			ctx, cancel := timeout(10)
			defer cancel()
			wantErr(t, "lead", j.Lead(ctx), context.DeadlineExceeded)
			q = c.run(j, err)
			wantErr(t, "err", q.Err(), engine.ErrNoQuorum)
			p := q.publish(1, 100)
			c.start("b")
			if err := j.Lead(t.Context()); !behind {
				c.await("commit", func() bool { return err == nil && q.Committed() >= p && q.Err() == nil })
				c.expect(q, 1, 11)
				return
			}
			wantErr(t, "cause", q.Cause(), ErrDeposed)
			_ = q.close()
			if q.Committed() >= p {
				t.Fatal("an engine has committed on top of a short log")
			}
			c.expect(c.run(c.lead("a")), 1, 10)
		})
	}
}

func TestAdoptTwice(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		_, err := c.adopt("b")
		wantErr(t, "adoption from a live host", err, ErrHosted)
		c.isolate("c", true)
		c.commit(q, 300, 20) // c falls behind the base of the log
		c.destroy("a")
		c.reset("c")
		c.isolate("c", false)
		guest := c.run(c.adopt("c"))
		c.expect(guest, 281, 300)
		c.start("a")
		c.place(guest, c.ids...)
		c.commit(guest, 10, 20)
		c.destroy("c")
		second := c.run(c.adopt("a"))
		c.expect(second, 291, 310)
		if s := c.status("a"); second.Term() <= guest.Term() || guest.Term() <= q.Term() || s.Host != "a" || !s.Adopted || s.Own {
			t.Fatalf("terms %d, %d, %d%s", q.Term(), guest.Term(), second.Term(), c.describe())
		}
		wantErr(t, "drop in use", c.node("a").Drop(testHome), store.ErrInUse)
		wantErr(t, "close", second.close(), nil)
		for _, id := range []string{"a", "b"} {
			wantErr(t, "drop", c.node(id).Drop(testHome), nil)
			if names, _ := c.disks[id].List(copiesDir); len(names)+len(c.node(id).Status()) > 0 {
				t.Fatalf("%s still has %q%s", id, names, c.describe())
			}
		}
		_, err = c.adopt("b")
		wantErr(t, "adoption after the drop", err, ErrNoCopy)
	})
}

// A removed node keeps its vote for the journals that others lead, and loses the followers of its own.
func TestDisconnect(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		c.commit(c.replicated(3), 5, 20)
		for _, row := range []struct {
			node, other string
			members     []string
			stays       bool
		}{{"a", "c", []string{"a", "b"}, true}, {"b", "a", c.ids, true}, {"b", "a", []string{"b", "c"}, false}} {
			g := c.node(row.node).group(testHome)
			var before, after *link
			_ = g.do(func() { before = g.peer(row.other).link() })
			c.node(row.node).DisconnectAllBut(row.members)
			_ = g.do(func() { after = g.peer(row.other).link() })
			if before == nil || (after == before) != row.stays {
				t.Errorf("%+v: the connection was %p, and is now %p", row, before, after)
			}
		}
	})
}

func TestPausedOwnerReturns(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		c.commit(q, 5, 100)
		c.isolate("a", true)
		c.reset("a")
		p := q.publish(1, 100)
		guest := c.run(c.adopt("b"))
		c.commit(guest, 3, 100)
		c.isolate("a", false)
		<-q.Done()
		wantErr(t, "cause", q.Cause(), ErrAdopted)
		wantErr(t, "error", q.Err(), engine.ErrSuperseded)
		_ = q.close()
		if q.Committed() >= p || q.Refused() != 0 {
			t.Fatalf("committed %d, refused %d, staged %d", q.Committed(), q.Refused(), p)
		}
		_, err := c.lead("a")
		wantErr(t, "lead", err, ErrAdopted)
		wantErr(t, "disown", c.node("a").Disown(), nil)
		fresh := c.run(c.lead("a"))
		c.expect(fresh, 1, 0)
		if err := fresh.SetCopies(testHome, c.ids); err == nil {
			t.Fatal("the home ID was used again")
		}
		// The disowned copy still votes, and its conflicting end is replaced.
		c.destroy("c")
		c.commit(guest, 1, 100)
		wantErr(t, "guest", guest.Cause(), nil)
		c.powerLoss("b")
		c.start("b")
		last := c.run(c.adopt("a"))
		c.expect(last, 1, 9)
		if last.items[5].author != guest.name {
			t.Fatalf("message 6 is from %s", last.items[5].author)
		}
	})
}

func TestRemovedOwnerLearnsOfTheAdoption(t *testing.T) {
	scenario(t, 4, func(t *testing.T, c *cluster) {
		c.replicated(3)
		c.powerLoss("a")
		guest := c.run(c.adopt("b"))
		c.place(guest, "b", "c", "d")
		if got := voters(c.status("b")); !slices.Equal(got, []string{"b", "c", "d"}) {
			t.Fatalf("voters %q", got)
		}
		c.start("a")
		_, err := c.lead("a")
		wantErr(t, "lead", err, ErrAdopted)
		c.commit(guest, 1, 1)
	})
}

func TestTwoOfFiveAreLost(t *testing.T) {
	scenario(t, 5, func(t *testing.T, c *cluster) {
		q := c.replicated(5)
		c.isolate("d", true)
		c.isolate("e", true)
		c.commit(q, 50, 100)
		c.destroy("a")
		c.destroy("b")
		for _, id := range []string{"d", "e"} {
			c.reset(id)
			c.isolate(id, false)
		}
		c.expect(c.run(c.adopt("e")), 1, 50)
	})
}

func TestLostCopyReturnsWithANewID(t *testing.T) {
	for name, lose := range map[string]func(c *cluster, earlier *disk){
		"wiped": func(c *cluster, _ *disk) { c.wipe("b") },
		"damaged": func(c *cluster, _ *disk) {
			d := c.disks["b"]
			d.names[d.segments(copyOfHome)[0]].data[200] ^= 1
		},
		"restored from a backup": func(c *cluster, earlier *disk) { c.disks["b"] = earlier },
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, 3, func(t *testing.T, c *cluster) {
				q := c.replicated(3)
				old, earlier := c.node("b").group(testHome).Copy, c.disks["b"].image()
				c.commit(q, 100, 100)
				c.stop("b")
				lose(c, earlier)
				c.start("b")
				c.await("replacement", func() bool {
					g := c.node("b").group(testHome)
					return g != nil && g.Copy != old && c.status("b").Role == Follower && c.status("a").Settled
				})
				if s := c.status("a"); len(s.Copies) != 3 {
					t.Fatal(c.describe())
				}
				c.destroy("a")
				c.expect(c.run(c.adopt("b")), 1, 100)
			})
		})
	}
}

func TestWipedCopiesAreNoQuorum(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		c.isolate("c", true)
		c.commit(q, 5, 100)
		c.destroy("b")
		c.start("b")
		p := q.publish(1, 100)
		time.Sleep(20 * heartbeat)
		if q.Committed() >= p {
			t.Fatal("an empty copy has counted as the old voter")
		}
		_, err := c.adopt("b")
		wantErr(t, "adoption by the empty copy", err, ErrNotVoter)
	})
}

func TestDamagedOwnJournal(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		c.commit(c.replicated(3), 100, 100)
		c.stop("a")
		d := c.disks["a"]
		d.names[d.segments(ownDir)[0]].data[200] ^= 1
		if _, err := c.start("a").Own(); !isDamage(err) {
			t.Fatalf("got %v", err)
		}
		wantErr(t, "disown", c.node("a").Disown(), nil)
		c.expect(c.run(c.lead("a")), 1, 0)
		guest := c.run(c.adopt("b"))
		c.expect(guest, 1, 100)
		c.place(guest, c.ids...)
	})
}

func TestCleaningDoesNotWaitForAFollower(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		c.stop("c")
		c.commit(q, 2000, 10)
		small := func(id string) bool { s := c.status(id); return s.Complete && s.Bytes < 6*c.options.SegmentSize }
		c.await("cleaning", func() bool { return small("a") && small("b") })
		if s := c.status("a").Copies[2]; s.Active || s.Lag < 2000 || s.LagBytes == 0 {
			t.Fatalf("got %+v", s)
		}
		c.start("c")
		c.await("catching up", func() bool { s := c.status("a").Copies[2]; return s.Current && s.Lag == 0 && small("c") })
		c.destroy("a")
		c.expect(c.run(c.adopt("c")), 1991, 2000)
	})
}

func TestFollowerIsFedFromFiles(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		c.options.SegmentSize = 4 << 20
		q := c.replicated(3)
		c.stop("c")
		for i := range 100 {
			q.publish(100<<10+i%50/49*(3<<20), 1000) // two of them exceed a message and the store's window
			c.commit(q, 1, 1000)
		}
		c.start("c")
		c.await("catching up", func() bool { return c.status("a").Copies[2].Lag == 0 })
		c.destroy("a")
		c.expect(c.run(c.adopt("c")), 1, 200)
	})
}

func TestShrinkAndGrow(t *testing.T) {
	scenario(t, 5, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		for _, nodes := range [][]string{c.ids, {"a", "d", "e"}, {"a"}, {"a", "b", "c"}} {
			c.commit(q, 50, 20)
			c.place(q, nodes...)
			if got := voters(c.status("a")); !slices.Equal(got, nodes) {
				t.Fatalf("voters %q, want %q", got, nodes)
			}
		}
		for _, id := range c.ids { // the followers must remember that they are voters
			c.powerLoss(id)
		}
		c.start("b")
		c.start("c")
		c.expect(c.run(c.adopt("c")), 181, 200)
	})
}

func TestSizeLimit(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		c.options.SegmentSize, c.options.MaxBytes = 0, store.MinMaxBytes
		q := c.replicated(3)
		for q.Err() == nil {
			q.publish(4000, 1000)
			c.commit(q, 1, 1000)
		}
		wantErr(t, "full", q.Err(), engine.ErrStoreFull)
		if q.Warning() == nil {
			t.Error("no warning")
		}
		c.commit(q, 1, 1)
		c.await("cleaning", func() bool { return q.Err() == nil && q.Warning() == nil })
	})
}

// A follower that cannot write lacks 1 MB of entries and a page file of that size.
func TestFailingFollowerGetsFewResends(t *testing.T) {
	for name, fault := range map[string]func(*disk){
		"full":    func(d *disk) { d.taken = d.size },
		"failing": func(d *disk) { d.fail = syscall.EIO },
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, 3, func(t *testing.T, c *cluster) {
				for _, d := range c.disks {
					d.size = 64 << 20
				}
				c.options.SegmentSize = 64 << 10
				q := c.replicated(3)
				c.disks["c"].set(fault)
				for range 100 {
					q.publish(10<<10, 1e6)
					c.commit(q, 1, 1e6)
				}
				_, err := q.WritePageFile(t.Context(), make([]byte, 1<<20))
				wantErr(t, "write a page file", err, nil)
				time.Sleep(10 * heartbeat)
				received := func() int {
					c.mu.Lock()
					defer c.mu.Unlock()
					return c.received["c"]
				}
				before := received()
				time.Sleep(10 * time.Second)
				if rate := (received() - before) / 10; rate > 20e3 {
					t.Errorf("the follower gets %d bytes per second", rate)
				}
				c.disks["c"].set(func(d *disk) { d.taken, d.fail = 0, nil })
				time.Sleep(20 * heartbeat)
				if k := c.status("a").Copies[2]; !k.Current || len(c.disks["c"].pageFiles()) != 1 {
					t.Errorf("the follower has not caught up: %+v", k)
				}
			})
		})
	}
}

func TestFullDisks(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	fill := func(c *cluster, ids ...string) {
		for _, id := range ids {
			c.disks[id].set(func(d *disk) { d.taken = d.size })
		}
	}
	setUp := func(c *cluster) *queue {
		for _, d := range c.disks {
			d.size = 64 << 20
		}
		c.options.SegmentSize = 64 << 10
		return c.replicated(3)
	}
	for name, full := range map[string][]string{"leader": {"a"}, "both followers": {"b", "c"}, "all": {"a", "b", "c"}} {
		t.Run(name, func(t *testing.T) {
			scenario(t, 3, func(t *testing.T, c *cluster) {
				q := setUp(c)
				c.commit(q, 1000, 1e6)
				fill(c, full...)
				for q.Err() == nil {
					c.commit(q, 1, 1e6)
				}
				wantErr(t, "full", q.Err(), engine.ErrStoreFull)
				c.commit(q, 1, 1) // removals go into the reserve
				for _, id := range full {
					c.disks[id].set(func(d *disk) { d.taken = 0 })
				}
				c.await("space", func() bool { return q.Err() == nil })
				c.commit(q, 1000, 1)
			})
		})
	}
	t.Run("all, until messages are removed", func(t *testing.T) {
		scenario(t, 3, func(t *testing.T, c *cluster) {
			q := setUp(c)
			c.commit(q, 1000, 1e6)
			for _, d := range c.disks {
				d.set(func(d *disk) { d.taken = d.free() })
			}
			for q.Err() == nil {
				c.commit(q, 1, 1e6)
			}
			c.commit(q, 1, 1)
			c.await("cleaning", func() bool { return q.Err() == nil })
		})
	})
	t.Run("all, and cleaning needs the last spares", func(t *testing.T) {
		scenario(t, 3, func(t *testing.T, c *cluster) {
			q := setUp(c)
			q.live.Add(1 << 30) // nothing is cleaned for now
			q.publish(40<<10, 1)
			garbage := func() {
				p := q.PutSession(1, &engine.StoredSession{ClientID: "client", Expiry: 1, Seq: 1, Username: string(make([]byte, 1000)), HasUsername: true})
				q.Want(p)
				c.await("commit", func() bool { return q.Committed() >= p })
			}
			for range 100 {
				garbage()
			}
			for _, d := range c.disks {
				d.set(func(d *disk) { d.taken = d.free() })
			}
			for files := len(c.disks["b"].segments(copyOfHome)); len(c.disks["b"].segments(copyOfHome)) == files; {
				garbage()
			}
			for range 40 { // most of the first spare
				garbage()
			}
			q.live.Add(-1 << 30)
			c.await("cleaning", func() bool { return q.Stats().Rewrites > 40<<10 && !errors.Is(q.Err(), ErrNoQuorum) })
		})
	})
	t.Run("one follower starts anew", func(t *testing.T) {
		scenario(t, 3, func(t *testing.T, c *cluster) {
			q := setUp(c)
			c.disks["c"].set(func(d *disk) { d.taken = d.free() })
			for c.status("a").Copies[2].Active {
				c.commit(q, 1, 1e6)
			}
			wantErr(t, "the others", q.Err(), nil)
			c.commit(q, 1500, 1)
			c.await("a snapshot", func() bool { return c.status("a").Copies[2].Current })
		})
	})
}

func TestForce(t *testing.T) {
	for _, survivor := range []string{"a", "b"} {
		scenario(t, 3, func(t *testing.T, c *cluster) {
			q := c.replicated(3)
			c.commit(q, 200, 20)
			wantErr(t, "force in use", c.node("a").Force(testHome), store.ErrInUse)
			time.Sleep(heartbeat)
			for _, id := range c.ids {
				c.powerLoss(id)
			}
			wantErr(t, "force", c.start(survivor).Force(testHome), nil)
			open := c.adopt
			if survivor == "a" {
				open = c.lead
			}
			forced := c.run(open(survivor))
			c.expect(forced, 181, 200)
			c.commit(forced, 1, 20)
			c.startAll()
			if survivor == "b" {
				c.isolate("c", true)
				_, err := c.lead("a")
				wantErr(t, "the old owner", err, ErrAdopted)
				wantErr(t, "disown", c.node("a").Disown(), nil)
				c.isolate("c", false)
			}
			c.place(forced, c.ids...)
			c.destroy(survivor)
			c.expect(c.run(c.adopt("c")), 182, 201)
		})
	}
}
