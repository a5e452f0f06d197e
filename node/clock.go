package node

import (
	"context"
	"os"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
)

// clockOptions returns the engine's options about the clock, once the cluster's time is known as well as it can be.
func (n *Node) clockOptions(ctx context.Context) (o engine.Options) {
	o.ClockIsSet = n.clockOffset == nil && host.IsClockSet(os.DirFS("/"), time.Now())
	if c := n.cluster; c != nil {
		if n.meta.HasLeader() {
			c.AwaitClock(ctx)
		}
		o.ClockCorrection, o.ClockInDoubt = c.ClockCorrection, c.IsClockInDoubt
	}
	return o
}

// now returns the cluster's time.
func (n *Node) now() time.Time { return n.engine.ClusterTime(time.Now()) }

// banTime returns the time by which bans expire. While no other member has confirmed the clock, which may be far ahead, none has expired.
func (n *Node) banTime() time.Time {
	if n.cluster != nil && !n.meta.IsAlone() && n.cluster.IsClockInDoubt() {
		return time.Time{}
	}
	return n.now()
}

// stepProbation is how long a clock has to stay ahead after a step before it deletes bans.
const stepProbation = 24 * time.Hour

// cautiousClock follows a step forward only after stepProbation, so that a ban applies again when a wrong step is undone.
type cautiousClock struct {
	trusted time.Time // a wall time
	at      time.Time // when it was read, on the monotonic clock
}

// read returns the time up to which things may be deleted, if the wall clock shows wall at now.
func (c *cautiousClock) read(now, wall time.Time) time.Time {
	elapsed := now.Sub(c.at)
	if expected := c.trusted.Add(elapsed); elapsed < stepProbation && wall.Sub(expected) > time.Second {
		return expected
	}
	c.trusted, c.at = wall.Round(0), now
	return wall
}
