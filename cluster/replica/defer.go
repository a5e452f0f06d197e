package replica

import (
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A commit needs only a quorum, but each copy pays a round trip and a sync for every message that it receives. While
// commits are frequent, the leader therefore holds back the appends for the slower followers, and sends several at once.
// To raft, this is only network delay.
const (
	maxDeferral     = 5 * time.Millisecond
	maxDeferredSize = bufferSize / 4 // what the follower reads at once
)

// canDefer reports whether the append m for p can wait, because the leader and faster followers form a quorum for it.
func (g *group) canDefer(p *peer, m *pb.Message) bool {
	c := g.config()
	if !g.busy || len(c.Outgoing) > 0 || !c.isVoter(p.copy) || g.log.Written() < g.log.Staged() {
		return false
	}
	current := func(x *peer) bool { return x.acked >= m.GetIndex() }
	faster := 0
	for _, x := range g.peers {
		if x != p && c.isVoter(x.copy) && x.link() != nil && x.flags&(flagFull|flagFailing) == 0 &&
			current(x) && (!current(p) || x.ackedAt.Before(p.ackedAt)) {
			faster++
		}
	}
	return faster >= len(c.Voters)/2
}

// noteProposal records whether commits are frequent enough for deferring to save anything.
func (g *group) noteProposal() {
	g.busy, g.proposedAt = g.now.Sub(g.proposedAt) < maxDeferral, g.now
}

// pushDeferred queues m, and lets the queue wait for up to maxDeferral.
func (l *link) pushDeferred(f flags, m *pb.Message) {
	first := l.queue.size() == 0
	l.queue.addMessage(f, m)
	switch {
	case l.queue.size() >= maxDeferredSize:
		l.wakeWriter()
	case !first: // the writer or the timer is about to send it
	case l.deferral == nil:
		l.deferral = time.AfterFunc(maxDeferral, l.wakeWriter)
	default:
		l.deferral.Reset(maxDeferral)
	}
}
