package replica

import (
	"context"
	"testing"
)

// reserve has a and b commit 200 messages, with a vote for c, which is down. Before it fails, c may have got a copy.
func (c *cluster) reserve(before func(*queue)) *queue {
	c.t.Helper()
	c.startAll()
	q := c.run(c.lead("a"))
	before(q)
	c.powerLoss("c")
	wantErr(c.t.(*testing.T), "set the copies", q.SetCopies(testHome, c.ids), nil)
	wantErr(c.t.(*testing.T), "reserve", q.Reserve("c"), nil)
	c.place(q, c.ids...)
	c.commit(q, 200, 20)
	return q
}

func TestReservedVoteReplacesEitherCopy(t *testing.T) {
	for name, before := range map[string]func(*cluster, *queue){
		"no copy": func(*cluster, *queue) {},
		"a copy that is no member": func(c *cluster, q *queue) {
			c.place(q, "a", "b")
			c.place(q, "a")
			_, err := c.node("c").copyFor(hello{identity: c.node("a").group(testHome).identity, Create: true})
			wantErr(c.t.(*testing.T), "create", err, nil)
		},
		"a learner": func(c *cluster, q *queue) {
			c.isolate("b", true)
			wantErr(c.t.(*testing.T), "set the copies", q.SetCopies(testHome, c.ids), nil)
			c.await("a learner", func() bool { return len(c.status("a").Copies) == 2 })
			c.powerLoss("c")
			c.await("its silence", func() bool { return !c.status("a").Copies[1].Active })
			c.isolate("b", false)
		},
	} {
		for _, lost := range []string{"a", "b"} {
			t.Run(name+", without "+lost, func(t *testing.T) {
				scenario(t, 3, func(t *testing.T, c *cluster) {
					q := c.reserve(func(q *queue) { before(c, q) })
					c.destroy(lost)
					c.start("c")
					if lost == "a" {
						q = c.run(c.adopt("b"))
					}
					c.expect(q, 181, 200)
					c.commit(q, 10, 20)
				})
			})
		}
	}
}

// Only a and c have the last messages. If c could take its vote again with an empty copy, it would elect b.
func TestReservedVoteIsTakenOnce(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.reserve(func(*queue) {})
		c.powerLoss("b")
		c.start("c")
		c.commit(q, 10, 20)
		c.powerLoss("a")
		wantErr(t, "drop", c.node("c").Drop(testHome), nil)
		c.powerLoss("c")
		c.start("c")
		c.start("b")
		_, err := c.adopt("b")
		wantErr(t, "adopt", err, context.DeadlineExceeded)
	})
}
