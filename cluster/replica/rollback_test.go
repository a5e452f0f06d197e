package replica

import (
	"slices"
	"testing"
	"time"
)

// awaitReplacement waits until a node has replaced the copy old, for the given reason.
func (c *cluster) awaitReplacement(id string, old uint64, reason error) {
	c.t.Helper()
	c.await("replacement", func() bool {
		return !slices.Contains([]uint64{0, old}, c.copyID(id)) && c.status(id).Role == Follower
	})
	if got := c.unusable(); !slices.Equal(got, []error{reason}) {
		c.t.Errorf("reported %v, want %v", got, reason)
	}
}

// The leader is rolled back, and is elected by the follower that lacks the last commits.
func TestContradictedCopyIsReplaced(t *testing.T) {
	for name, tc := range map[string]struct {
		sameTerm       bool // the forgotten commits are of a term that the leader uses again
		commits, terms int  // after the rollback
	}{
		"new term":               {false, 20, 1},
		"same term, longer log":  {true, 20, 1},
		"same term, shorter log": {true, 2, 1},
		"overtaken term":         {true, 20, 3},
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, 3, func(t *testing.T, c *cluster) {
				c.options.SegmentSize = 1 << 20
				q := c.replicated(3)
				restart := func(image func(*disk) *disk) {
					c.kill("a", image)
					c.start("a")
					q = c.run(c.lead("a"))
				}
				c.commit(q, 5, 100)
				time.Sleep(heartbeat)
				c.stop("c")
				earlier := c.disks["a"].image()
				if tc.sameTerm {
					restart((*disk).image)
				}
				c.commit(q, 10, 100)
				old := c.copyID("b")
				c.powerLoss("b")
				c.kill("a", func(*disk) *disk { return earlier })
				c.start("c")
				for range tc.terms {
					restart((*disk).image)
					if tc.commits > 10 { // otherwise the log is a prefix of the forgotten one
						q.publish(7, 100)
					}
					c.commit(q, tc.commits, 100)
				}
				c.start("b")
				c.place(q, c.ids...)
				c.awaitReplacement("b", old, ErrContradicted)
				c.stop("c")
				c.commit(q, 1, 100)
			})
		})
	}
}

func TestRolledBackFollowerIsReported(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		c.options.SegmentSize = 1 << 20
		q := c.replicated(3)
		earlier, old := c.disks["b"].image(), c.copyID("b")
		c.commit(q, 10, 100)
		time.Sleep(heartbeat)
		c.kill("b", func(*disk) *disk { return earlier })
		c.start("b")
		c.awaitReplacement("b", old, ErrRolledBack)
	})
}
