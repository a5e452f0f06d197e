package engine

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// This file spreads new streams over the nodes, and tells streams what happens to links (see stream_gap.go).
//
// Every node tries to create a missing stream, so each computes the same plan, and
// leaves a stream to the node that the plan names. The plan is only a preference: streamTable.create prevents duplicates.

// placementWait is how long a node leaves the creation of a stream to another one, which may lack the definition.
const placementWait = 2 * time.Second

// StreamClientID returns the client ID under which the named stream moves between nodes; see [Engine.Adopt].
func StreamClientID(name string) string { return streamPrefix + name }

// isOpen reports whether this engine is a candidate for new streams.
func (t *streamTable) isOpen() bool {
	e := t.e
	return !e.draining.Load() && !e.closing.Load() && e.durable.store.Err() == nil
}

// cedes reports whether this node, whose ID is self, leaves the creation of the named stream to another node for now.
func (t *streamTable) cedes(ctx context.Context, name, self string) bool {
	counts, existing := map[string]int{}, map[string]bool{}
	add := func(node string, answer streamAnswer) {
		if answer.Open {
			counts[node] = len(answer.List)
		}
		for _, s := range answer.List {
			existing[s.Name] = true
		}
	}
	add(self, streamAnswer{List: t.e.Streams().Local(), Open: true})
	for answer := range t.askPeers(ctx, &streamRequest{Op: opList}) { // a node that fails is no candidate
		add(answer.from, answer)
	}
	var missing []string
	for _, d := range t.defined() {
		if !existing[d.Name] {
			missing = append(missing, d.Name)
		}
	}
	now, home := t.e.time(), planHomes(missing, counts)[name]
	t.mu.Lock()
	defer t.mu.Unlock()
	since := cmp.Or(t.ceded[name], now)
	if now-since > int64(placementWait+createInterval) { // it is from an earlier stream of that name
		since = now
	}
	t.ceded[name] = since
	return home != self && now-since < int64(placementWait)
}

// planHomes gives each stream, in the order of their names, to the node that then has the fewest. It changes its arguments.
func planHomes(streams []string, counts map[string]int) map[string]string {
	nodes, homes := slices.Sorted(maps.Keys(counts)), map[string]string{}
	slices.Sort(streams)
	for _, name := range streams {
		homes[name] = slices.MinFunc(nodes, func(a, b string) int { return cmp.Compare(counts[a], counts[b]) })
		counts[homes[name]]++
	}
	return homes
}

// createClaimed is the end of create in a cluster.
func (t *streamTable) createClaimed(ctx context.Context, h Homes, name string) error {
	e, id := t.e, streamPrefix+name
	if t.cedes(ctx, name, h.Self()) {
		return errStreamNotCreated
	}
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	cl, err := h.Claim(ctx, id, true)
	if err != nil || cl.Fence == (Fence{}) {
		return errStreamNotCreated
	}
	var s *Session
	if cl.Lost || cl.Holder != "" && e.links.sessionOf(cl.Holder) == nil {
		err = errStreamHomeDown
	} else if _, err = t.search(ctx, name); errors.Is(err, ErrNoStream) {
		s, err = t.add(name, cl.Fence)
	}
	e.homes.settle(id, cl.Fence, s, s != nil)
	return err
}

// noteLinkLoss handles the end of a link's connection, or with anyQoS, of its session l.
func (t *streamTable) noteLinkLoss(l *Session, lost lossKind) {
	hasPublishers := !l.link.idle.Load() && !l.link.guest.Load() && !l.isSpareLink()
	if hasPublishers && !t.e.closing.Load() { // after a shutdown, the restore marks the gap
		t.markGaps(lost, "the link to another node was lost")
	}
}

// noteLinkOpened handles a new connection to a peer. Unless it resumes the link, the peer's queue for this node is lost.
func (t *streamTable) noteLinkOpened(o LinkOptions) {
	if l := t.e.links.sessionOf(o.Peer); l != nil {
		if !o.Resume {
			t.noteLinkLoss(l, anyQoS)
		}
		l.link.idle.Store(false)
	}
}

// AnnounceIdle tells the other nodes that this node has no clients and has sent them all its messages, or that this is no longer so.
// Their streams get no gap if its links close meanwhile. A node that does not answer is skipped, and marks a gap.
func (k Streams) AnnounceIdle(ctx context.Context, idle bool) {
	t := k.t
	h := t.e.homes.registry()
	if h == nil || len(t.defined()) == 0 {
		return
	}
	if idle {
		if t.report(ctx); t.hasUnsent() {
			return
		}
	}
	for range t.askPeers(ctx, &streamRequest{Op: opIdle, From: h.Self(), Idle: idle}) {
	}
}

// noteUnsent handles a message that the link session l has dropped. It takes only a leaf lock.
func (t *streamTable) noteUnsent(l *Session, name, reason string) {
	if reason == DropExpired { // a read would skip it anyway
		return
	}
	key := unsentKey{node: strings.TrimPrefix(l.clientID, LinkPrefix)}
	all := t.definitions.Load()
	if all == nil {
		t.addUnsent(key)
		return
	}
	for _, d := range *all {
		if slices.ContainsFunc(d.Filters, func(f string) bool { return topic.Match(f, name) }) {
			key.stream = d.Name
			t.addUnsent(key)
			return
		}
	}
}
