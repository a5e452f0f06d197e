package engine

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// This file decides when a node rests; see "Rest" in design/DESIGN.md.

// A Batch that handles busyLoad within busyWindow wakes the node. Each round counts as 1, and so do loadBytes of input or output.
const (
	busyLoad   = 32
	busyWindow = int64(500 * time.Millisecond)
	loadBytes  = 4 << 10
)

// isRoutine marks the metrics of what a resting node handles without waking: messages, their acknowledgments, and pings.
var isRoutine = [NumMetrics]bool{
	BytesReceived: true, BytesSent: true, PacketsReceived: true, PacketsSent: true, PacketsPingreq: true, PacketsPingresp: true,
	PacketsPublishReceived: true, PacketsPublishSent: true, PacketsPubackReceived: true, PacketsPubackSent: true,
	PacketsPubrecReceived: true, PacketsPubrecSent: true, PacketsPubrelReceived: true, PacketsPubrelSent: true,
	PacketsPubcompReceived: true, PacketsPubcompSent: true,
	MessagesReceived: true, MessagesSent: true, MessagesRetained: true, MessagesUnmatched: true, AccessChecks: true,
	MessagesQoS0Received: true, MessagesQoS0Sent: true, MessagesQoS1Received: true, MessagesQoS1Sent: true,
	MessagesQoS2Received: true, MessagesQoS2Sent: true, PayloadReceived: true, PayloadSent: true,
}

// Scheduler returns the scheduler for the housekeeping of the engine's node. It rests only if Options.MayRest is set.
func (e *Engine) Scheduler() *periodic.Scheduler { return &e.scheduler }

// Wake ends a rest, and returns when the $SYS topics are current.
func (e *Engine) Wake() {
	e.scheduler.Wake()
	e.sys.refresh(e)
}

// settle lets the node rest, unless something needs its polls.
func (e *Engine) settle() {
	if e.mayRest != nil && !e.isClustered() && !e.alarms.needPolls() && e.links.catchUp.isComplete() && e.mayRest() {
		e.scheduler.Settle()
	} else {
		e.scheduler.Wake()
	}
}

// isClustered reports whether the engine has the state of a cluster, which it polls.
func (e *Engine) isClustered() bool {
	return e.links.on.Load() || e.replicated.Load() || e.guest != nil
}

// batchLoad is the recent work of a Batch.
type batchLoad struct {
	since, sum int64
	isSys      bool // the round publishes $SYS topics, which must not keep the node awake
}

// reportRound wakes the node if the round calls for that, and asks for a tick unless the node rests. b.counts has the round's counters.
func (b *Batch) reportRound() {
	e := b.e
	if !e.scheduler.IsStirred() && (b.isBusy() || !b.isRoutine()) {
		e.scheduler.Wake()
	}
	b.load.isSys = false
	if !e.scheduler.IsResting() || e.timeline.HasStepped(e.now()) {
		e.resumeTicks()
	}
}

// isBusy adds the round to the load, and reports whether that is high.
func (b *Batch) isBusy() bool {
	l := &b.load
	if l.isSys {
		return false
	}
	if b.now-l.since > busyWindow {
		l.since, l.sum = b.now, 0
	}
	l.sum += 1 + (b.counts[BytesReceived]+b.counts[BytesSent])/loadBytes
	return l.sum >= busyLoad
}

func (b *Batch) isRoutine() bool {
	for i, n := range &b.counts {
		isUnmatched := Metric(i) == MessagesDropped && n == b.counts[MessagesUnmatched]
		if n != 0 && !isRoutine[i] && !isUnmatched {
			return false
		}
	}
	return true
}
