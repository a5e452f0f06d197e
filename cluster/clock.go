package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/steady"
)

// Deadlines cross nodes in journals, pages, links and the metadata. Instead of converting each of them, all nodes use one time:
// the median of the members' system clocks. Of two middle clocks the earlier one counts, by which nothing expires early.
//
// A reading of another clock advances with this node's monotonic clock. It thus outlasts its node, and outvotes a step of the own
// system clock at once.

const (
	// maxClockOffset is the difference from which a clock counts as wrong. A correction ends below half of it.
	maxClockOffset = 2 * time.Second
)

// timing is what one heartbeat shows about the network and the other node's clock.
type timing struct {
	roundTrip  time.Duration
	answered   time.Time
	peerMicro  int64          // the other node's wall clock at its answer, or 0
	correction *time.Duration // see heartbeatReply
}

// clockOffset says how far the clock of another node is ahead.
type clockOffset struct {
	known  bool
	offset time.Duration

	readAt     time.Time      // on the monotonic clock
	reading    time.Time      // of the other clock at readAt
	correction *time.Duration // see heartbeatReply
}

// update takes a heartbeat into account. The other node has read its clock at some time during the round trip, so the offset
// changes only as far as the heartbeat proves it wrong. A congested link thus does not look like a wrong clock.
func (k *clockOffset) update(t timing, wall time.Time) {
	if t.peerMicro == 0 {
		return
	}
	now := time.Now()
	least := time.UnixMicro(t.peerMicro).Sub(wall) + now.Sub(t.answered)
	k.offset = min(max(k.offset, least), least+t.roundTrip)
	k.known, k.correction = true, t.correction
	k.readAt, k.reading = now, wall.Round(0).Add(k.offset)
}

// timeAt returns what the other clock shows at now.
func (k *clockOffset) timeAt(now time.Time) time.Time { return k.reading.Add(now.Sub(k.readAt)) }

// clockReadings holds the known clocks of the other members. It is immutable.
type clockReadings struct {
	peers    []clockOffset // the most recent first
	complete bool          // no member is missing
}

// agreedTime returns the cluster's time at now, when this node's clock shows own.
func (r *clockReadings) agreedTime(now, own time.Time) time.Time {
	earlier, _ := r.middleTimes(now, own)
	return earlier
}

// middleTimes returns the two middle clocks, which are the same if there is an odd number.
func (r *clockReadings) middleTimes(now, own time.Time) (earlier, later time.Time) {
	times := append(make([]time.Time, 0, 8), own)
	for _, k := range r.peers {
		if !r.complete && k.correction != nil { // that node remembers the clocks which this one has never read
			agreed := k.timeAt(now).Add(*k.correction)
			return agreed, agreed
		}
		times = append(times, k.timeAt(now))
	}
	if times = slices.DeleteFunc(times, steady.IsUnset); len(times) == 0 {
		return own, own
	}
	slices.SortFunc(times, time.Time.Compare)
	return times[(len(times)-1)/2], times[len(times)/2]
}

// ClockLag returns how far the cluster's time is behind if the later of two middle clocks is the right one, in whole seconds.
func (c *Cluster) ClockLag() time.Duration {
	r, now := c.clocks.readings.Load(), time.Now()
	if r == nil {
		return 0
	}
	earlier, later := r.middleTimes(now, c.wallTimeAt(now))
	if lag := later.Sub(earlier); lag >= maxClockOffset {
		return lag.Round(time.Second)
	}
	return 0
}

// clocks is a node's knowledge of the cluster's time.
type clocks struct {
	readings   atomic.Pointer[clockReadings] // nil while the node uses its own clock in any case
	correcting atomic.Bool
}

// correction returns what to add to own, which this node's clock shows at now.
func (k *clocks) correction(now, own time.Time) time.Duration {
	var d time.Duration
	if r := k.readings.Load(); r != nil {
		d = r.agreedTime(now, own).Sub(own)
	}
	was := k.correcting.Load()
	isWrong := d.Abs() >= maxClockOffset || (was && d.Abs() >= maxClockOffset/2)
	if isWrong != was {
		k.correcting.Store(isWrong)
	}
	if !isWrong {
		return 0
	}
	return d
}

// wallTime reads this node's wall clock.
func (c *Cluster) wallTime() time.Time { return c.wallTimeAt(time.Now()) }

func (c *Cluster) wallTimeAt(now time.Time) time.Time {
	if c.o.ClockOffset != nil {
		now = now.Add(c.o.ClockOffset())
	}
	return now.Round(0)
}

// ClockCorrection returns what to add to now, a result of [time.Now], to get the cluster's time.
func (c *Cluster) ClockCorrection(now time.Time) time.Duration {
	own := c.wallTimeAt(now)
	return own.Sub(now) + c.clocks.correction(now, own)
}

// describeClock returns a reply to a heartbeat with its fields about the clock.
func (c *Cluster) describeClock() heartbeatReply {
	now := time.Now()
	own := c.wallTimeAt(now)
	reply := heartbeatReply{UnixMicro: own.UnixMicro()}
	if r := c.clocks.readings.Load(); r != nil && r.complete {
		reply.Correction = new(c.clocks.correction(now, own))
	}
	return reply
}

// collectClocks makes the latest heartbeats count for the cluster's time.
func (c *Cluster) collectClocks() {
	members := c.otherMembers()
	c.mu.Lock()
	defer c.mu.Unlock()
	r := new(clockReadings)
	for _, m := range members {
		if p := c.peers[m.ID]; p != nil && p.clock.known {
			r.peers = append(r.peers, p.clock)
		}
	}
	slices.SortFunc(r.peers, func(a, b clockOffset) int { return b.readAt.Compare(a.readAt) })
	r.complete = len(r.peers) == len(members)
	if len(r.peers) == 0 {
		r = nil
	}
	c.clocks.readings.Store(r)
}

// awaitedClockRounds is the number of heartbeat intervals after which a start continues without another clock.
const awaitedClockRounds = 2

// IsClockInDoubt reports whether this node has yet to read the clock of another member.
func (c *Cluster) IsClockInDoubt() bool {
	return c.clocks.readings.Load() == nil && len(c.otherMembers()) > 0
}

// AwaitClock briefly waits for the end of IsClockInDoubt, which saves a starting engine from correcting its deadlines later.
func (c *Cluster) AwaitClock(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, awaitedClockRounds*c.o.Heartbeat)
	defer cancel()
	for c.IsClockInDoubt() {
		wake(c.hurry)
		select {
		case <-ctx.Done():
			return
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// reviewClocks raises the alarm while this node's clock differs from the cluster's time, and clears it afterward.
func (c *Cluster) reviewClocks() {
	c.collectClocks() // a member may have been removed
	now := time.Now()
	correction := c.clocks.correction(now, c.wallTimeAt(now))
	if correction == 0 {
		c.clearAlarm(alarm.ClockOffset.ID())
		return
	}
	direction := "behind"
	if correction < 0 {
		direction = "ahead of"
	}
	c.raiseAlarm(alarm.ClockOffset.New(fmt.Sprintf("The clock of %s is %v %s the median of the cluster's clocks. The node uses that median for "+
		"sessions, messages and bans, but its own clock for certificates, tokens and the log. Check the time synchronization of all nodes.",
		c.o.Node, correction.Abs().Round(time.Second), direction)))
}
