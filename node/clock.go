package node

import (
	"context"
	"os"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
	"github.com/lacewing-mqtt/lacewing/node/internal/logging"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// clockOptions returns the engine's options about the clock, once the cluster's time is known as well as it can be.
func (n *Node) clockOptions(ctx context.Context) (o engine.Options) {
	o.ClockIsSet = n.clockOffset == nil && host.IsClockSet(os.DirFS("/"), time.Now())
	if c := n.cluster; c != nil {
		if n.meta.HasLeader() {
			c.AwaitClock(ctx)
		}
		o.ClockCorrection, o.ClockInDoubt = c.ClockCorrection, c.IsClockInDoubt
		lag := n.readClockLag()
		o.ClockAdvance = func() time.Duration { return max(lag-c.ClockLag(), 0) }
		o.ClockIsSet = o.ClockIsSet || lag > 0 // a step is then the correction of the time that the store has
	}
	return o
}

const (
	clockLagInterval = 200 * time.Millisecond // a multiple of the engine's tick, so that it needs no wakeup of its own
	// clockLagHold is how long a larger lag stays recorded while the engine stores its deadlines again.
	clockLagHold = time.Minute
)

func (n *Node) readClockLag() time.Duration {
	text, _ := os.ReadFile(n.data.File(datadir.ClockLagFile)) // without the file, the clocks have agreed
	lag, _ := time.ParseDuration(string(text))
	return lag
}

// recordClockLag keeps datadir.ClockLagFile up to date until ctx ends.
func (n *Node) recordClockLag(ctx context.Context) {
	var failures logging.RetryLog
	recorded, seenAt := n.readClockLag(), time.Now()
	for running := true; running; {
		if joined := n.meta.Watch(raftstore.Leadership); n.meta.IsAlone() && recorded == 0 {
			select {
			case <-joined:
			case <-ctx.Done():
			}
		}
		running = periodic.Sleep(ctx, periodic.Until(clockLagInterval))
		lag := n.cluster.ClockLag()
		if lag >= recorded || n.cluster.IsClockInDoubt() {
			seenAt = time.Now()
		}
		if lag <= recorded && time.Since(seenAt) < clockLagHold {
			continue
		}
		if err := n.writeClockLag(lag); err != nil {
			failures.Warn(n.log, "cannot record the difference between the clocks", err)
		} else {
			recorded = lag
		}
	}
}

func (n *Node) writeClockLag(lag time.Duration) error {
	if lag == 0 {
		return os.RemoveAll(n.data.File(datadir.ClockLagFile))
	}
	return atomicfile.WriteFile(n.data.File(datadir.ClockLagFile), []byte(lag.String()), 0o600)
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
