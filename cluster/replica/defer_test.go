package replica

import (
	"testing"
	"time"
)

// syncsDuring returns how often each node has synced its disk while f ran.
func (c *cluster) syncsDuring(f func()) map[string]int {
	syncs := map[string]int{}
	for id, d := range c.disks {
		d.set(func(d *disk) { syncs[id] = -d.syncs })
	}
	f()
	for id, d := range c.disks {
		d.set(func(d *disk) { syncs[id] += d.syncs })
	}
	return syncs
}

func TestSlowerFollowerSyncsInBatches(t *testing.T) {
	for slow, fast := range map[string]string{"b": "c", "c": "b"} {
		scenario(t, 3, func(t *testing.T, c *cluster) {
			c.options.SegmentSize = 1 << 20
			c.delay[slow] = 200 * time.Microsecond
			q := c.replicated(3)
			syncs := c.syncsDuring(func() { c.commit(q, 200, 200) })
			if syncs[fast] < 200 || syncs[slow] > 60 {
				t.Errorf("200 commits took %v syncs, want one each on %s and at most 60 on %s", syncs, fast, slow)
			}

			c.isolate(fast, true)
			begin := time.Now()
			c.commit(q, 100, 300)
			if took, limit := time.Since(begin), 100*time.Millisecond+2*maxDeferral; took > limit {
				t.Errorf("100 commits without %s took %v, want at most %v", fast, took, limit)
			}
		})
	}
}

func TestOccasionalCommitsAreNotDeferred(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		c.delay["c"] = 200 * time.Microsecond
		q := c.replicated(3)
		c.commit(q, 20, 20)
		time.Sleep(2 * maxDeferral)
		c.isolate("b", true)
		begin := time.Now()
		c.commit(q, 1, 21)
		if time.Since(begin) >= maxDeferral {
			t.Errorf("the commit took %v", time.Since(begin))
		}
	})
}
