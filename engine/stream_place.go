package engine

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"
)

// This file spreads new streams over the nodes. Every node tries to create a missing stream, so each computes the same plan, and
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
