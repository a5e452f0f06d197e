package replica

import (
	"bytes"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/store"
)

// flip changes one bit of the oldest segment in a directory, at the given offset.
func (d *disk) flip(dir string, off int) {
	path := d.segments(dir)[0]
	d.set(func(d *disk) {
		f := d.names[path]
		f.data[off] ^= 1
		if off < len(f.synced) {
			f.synced[off] = f.data[off]
		}
	})
}

func (c *cluster) copyID(id string) uint64 {
	if g := c.node(id).group(testHome); g != nil {
		return g.Copy
	}
	return 0
}

func TestDamagedCopiesAreReplacedInTurn(t *testing.T) {
	for name, off := range map[string]int{"header": 20, "group": 200} {
		t.Run(name, func(t *testing.T) {
			scenario(t, 3, func(t *testing.T, c *cluster) {
				q := c.replicated(3)
				c.commit(q, 100, 100)
				b, other := c.copyID("b"), c.copyID("c")
				c.disks["b"].flip(copyOfHome, off)
				c.disks["c"].flip(copyOfHome, off)
				c.await("replacement", func() bool {
					wantErr(t, "during the repair", q.Err(), nil)
					return !slices.Contains([]uint64{0, b}, c.copyID("b")) && !slices.Contains([]uint64{0, other}, c.copyID("c")) &&
						c.status("a").Settled && c.status("b").Role == Follower && c.status("c").Role == Follower
				})
				c.destroy("a")
				c.expect(c.run(c.adopt("b")), 1, 100)
			})
		})
	}
}

// A disk that damages files tends to fail too, so the first attempt to set the copy aside may not succeed.
func TestDamagedCopyIsReplacedAfterItsDiskRecovers(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		c.commit(c.replicated(3), 100, 100)
		damaged := c.copyID("b")
		c.disks["b"].flip(copyOfHome, 200)
		c.disks["b"].set(func(d *disk) { d.fail = syscall.EIO })
		c.await("release", func() bool { return c.copyID("b") == 0 })
		time.Sleep(5 * heartbeat)
		c.disks["b"].set(func(d *disk) { d.fail = nil })
		c.await("replacement", func() bool {
			return !slices.Contains([]uint64{0, damaged}, c.copyID("b")) && c.status("a").Settled && c.status("b").Role == Follower
		})
		c.destroy("a")
		c.expect(c.run(c.adopt("b")), 1, 100)
	})
}

// Node b has lost its disk, so the quorum of the wanted nodes depends on d, which has only a damaged copy from an earlier placement.
func TestChangeOfVotersDoesNotCountOnADamagedCopy(t *testing.T) {
	scenario(t, 4, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		c.place(q, "a", "b", "d")
		c.commit(q, 100, 100)
		c.place(q, "a", "b", "c")
		damaged := c.copyID("d")
		c.disks["d"].flip(copyOfHome, 200)
		c.await("detection", func() bool { return isDamage(c.status("d").Err) })
		c.destroy("b")
		wantErr(t, "placement", q.SetCopies(testHome, []string{"a", "b", "d"}), nil)
		c.await("replacement", func() bool { return c.copyID("d") != damaged && c.status("d").Role == Follower })
		c.commit(q, 1, 101)
	})
}

// The damaged copy is also the only one that has the last entries, in the same file as the damage.
func TestDamagedCopyVotesWhileItIsNeeded(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		c.options.SegmentSize = 1 << 20
		q := c.replicated(3)
		c.commit(q, 100, 200)
		c.stop("c")
		c.disks["b"].flip(copyOfHome, 3000)
		c.await("detection", func() bool { return isDamage(c.status("b").Err) })
		time.Sleep(20 * heartbeat)
		c.commit(q, 10, 200)
		if c.status("a").Copies[1].Current {
			t.Error("the damaged copy counts as current")
		}
		c.destroy("a")
		c.start("c")
		if _, err := c.adopt("b"); !isDamage(err) {
			t.Fatalf("adoption from the damaged copy: got %v", err)
		}
		c.expect(c.run(c.adopt("c")), 1, 110)
	})
}

func TestAdoptionContinuesFromAnIntactCopy(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		c.commit(c.replicated(3), 100, 100)
		c.disks["b"].flip(copyOfHome, 3000)
		c.destroy("a")
		j, err := c.adopt("b")
		wantErr(t, "election", err, nil)
		if _, err := j.Load(); !isDamage(err) {
			t.Fatalf("load: got %v", err)
		}
		wantErr(t, "close", j.Close(), nil)
		guest := c.run(c.adopt("c"))
		c.commit(guest, 1, 101)
		c.expect(guest, 1, 101)
	})
}

func TestDamagedLeaderStepsDown(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		c.commit(q, 100, 200)
		c.stop("c")
		c.disks["a"].flip(ownDir, 200)
		c.await("detection", func() bool { return isDamage(c.status("a").Err) })
		time.Sleep(20 * heartbeat)
		wantErr(t, "while the other copies are no quorum", q.Cause(), nil)
		c.start("c")
		c.await("the end of the journal", func() bool { return isDamage(q.Cause()) })
		c.expect(c.run(c.adopt("b")), 1, 100)
	})
}

func TestLostCopyIsReported(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		c.commit(c.replicated(3), 100, 100)
		c.stop("b")
		c.destroy("a")
		c.disks["b"].flip(copyOfHome, 200)
		c.start("b")
		if _, err := c.adopt("c"); err == nil {
			t.Fatal("one copy of three was elected")
		}
		if copies := c.status("c").Copies; copies[0].Lost || !copies[1].Lost || copies[2].Lost {
			t.Fatalf("got %+v, want only the copy on b lost", copies)
		}
	})
}

// The leader is killed right after a commit that one follower lacks, and is elected again by that follower.
func TestDamagedLastWrite(t *testing.T) {
	for name, tc := range map[string]struct {
		mask    byte
		last    uint64
		reports []error
	}{
		"one bit":      {0x01, 6, []error{store.ErrBitFlipped}},
		"several bits": {0x0F, 5, []error{store.ErrEndDamaged, ErrContradicted}},
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, 3, func(t *testing.T, c *cluster) {
				c.options.SegmentSize = 1 << 20
				q := c.replicated(3)
				c.commit(q, 5, 100)
				time.Sleep(heartbeat)
				c.stop("b")
				c.commit(q, 1, 100)
				time.Sleep(heartbeat / 2) // the other follower hears of the commit, but has not stored that
				c.kill("a", (*disk).image)
				c.isolate("c", true)
				paths := c.disks["a"].segments(ownDir)
				c.disks["a"].set(func(d *disk) {
					data := d.names[paths[len(paths)-1]].data
					data[len(bytes.TrimRight(data, "\x00"))-20] ^= tc.mask
				})
				c.start("a")
				c.start("b")
				q = c.run(c.lead("a"))
				c.expect(q, 1, tc.last)
				c.isolate("c", false)
				c.place(q, c.ids...)
				if got := c.unusable(); !slices.Equal(got, tc.reports) {
					t.Errorf("reported %v, want %v", got, tc.reports)
				}
			})
		})
	}
}

func TestResignWithHungDisk(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		c.disks["a"].set(func(d *disk) { d.delay = 500 * heartbeat })
		c.commit(q, 10, 100)
		c.node("a").Resign()
		wantErr(t, "cause", q.Cause(), ErrResigned)
		c.expect(c.run(c.adopt("b")), 1, 10)
		c.disks["a"].set(func(d *disk) { d.delay = 0 })
	})
}

func TestIdleGroupRests(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		c.commit(q, 10, 100)
		time.Sleep(5 * heartbeat)
		writes := func() int {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.writes
		}
		before := writes()
		time.Sleep(100 * heartbeat)
		if got := writes() - before; got > (100/restFor+1)*4 { // a heartbeat and its response for each follower
			t.Errorf("got %d messages in 100 heartbeats", got)
		}
		wantErr(t, "quorum", q.Err(), nil)

		c.isolate("b", true)
		c.isolate("c", true)
		time.Sleep((silentAfter + restFor + 1) * heartbeat)
		wantErr(t, "after a partition", q.Err(), ErrNoQuorum)
	})
}

func TestAdoptionDoesNotWaitForAClosedLeader(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		c.commit(c.replicated(3), 10, 100)
		c.destroy("a")
		began := time.Now()
		c.expect(c.run(c.adopt("b")), 1, 10)
		if took := time.Since(began); took > heartbeat {
			t.Errorf("the adoption took %v", took)
		}
	})
}
