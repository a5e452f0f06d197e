package engine

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retainsync"
)

// Every node has all retained messages, so a guest loads only the changes that are newer than its host's. It sends them to all peers
// until the host has them. It takes no changes from its peers, and finds no differences when it compares with them.

// needsRetained reports whether the guest has to restore a retained message of its journal.
func (g *guest) needsRetained(x *StoredMessage) bool {
	switch m := &x.Message; {
	case x.Split:
	case !replicated(m), x.Stamp != Stamp{} && g.isKnownToHost(m.Topic, x.Stamp):
		g.omitted.Add(storedSize(m))
		g.e.durable.live.Add(storedSize(m)) // otherwise the store would rewrite all sessions while they are leaving
		return false
	}
	g.unmerged = append(g.unmerged, x.Message.Topic)
	return true
}

// neededTombstones returns the tombstones that the guest has to restore.
func (g *guest) neededTombstones(all []StoredClear) []StoredClear {
	all = slices.DeleteFunc(all, func(x StoredClear) bool { return g.isKnownToHost(x.Topic, x.Stamp) })
	for _, x := range all {
		g.unmerged = append(g.unmerged, x.Topic)
	}
	return all
}

// isKnownToHost reports whether the host has the change to a topic with the given stamp, or a later one.
func (g *guest) isKnownToHost(name string, s Stamp) bool {
	t := g.host.retainer.table
	if r := t.Get(name); r != nil {
		return s.Compare(r.Changed()) <= 0
	}
	return s.Compare(t.Tree().Deleted(name)) <= 0
}

// isMerged reports whether the host needs nothing that the guest has for a topic.
func (g *guest) isMerged(name string, now int64) bool {
	own, host := g.e.retainer.table, g.host.retainer.table
	if r := own.Get(name); r != nil {
		return g.isKnownToHost(name, r.Changed()) // if it expires first, the host needs its tombstone
	}
	deleted := own.Tree().Deleted(name)
	over, full := host.Tree().Forgets(deleted, g.e.timeline.Wall(now))
	return g.isKnownToHost(name, deleted) || (over || full) && host.Get(name) == nil
}

// offerRetained sends the changes that the host lacks to all peers, and reports whether there are none. A link that is new or has no room
// gets them in a later round. e.stepping is held.
func (g *guest) offerRetained(now int64) (merged bool) {
	e, before := g.e, len(g.unmerged)
	if e.retainer.options.Load() == nil {
		return before == 0
	}
	g.unmerged = slices.DeleteFunc(g.unmerged, func(name string) bool { return g.isMerged(name, now) })
	again := now >= g.offerAt
	if again {
		g.offerAt = now + linkProbeInterval
	}
	for _, c := range e.links.connected() {
		k := &c.link.retained
		hasOffer := c.link.offered && !again && len(g.unmerged) == before
		if hasOffer || !c.link.isUp() || !k.IsIdle() {
			continue
		}
		c.link.offered = true
		for _, name := range g.unmerged[:min(len(g.unmerged), retainsync.MaxPendingTopics)] {
			if k.Owe(name, false) {
				e.pumps.add(c.session)
			}
		}
	}
	return len(g.unmerged) == 0
}

// newerRetained returns the retained message of a topic, for which the guest has own. Either may be nil.
func (g *guest) newerRetained(name string, own *retained.Entry) *retained.Entry {
	t := g.e.retainer.table
	var known Stamp
	if own != nil {
		known = own.Changed()
	} else if t.Tree() != nil {
		known = t.Tree().Deleted(name)
	}
	if !g.isKnownToHost(name, known) {
		return own
	}
	r := g.host.retainer.table.Get(name)
	if r == nil || r.IsExpired(g.host.time()) || !replicated(&r.Msg.Message) {
		return nil
	}
	return &retained.Entry{Msg: message.Keep(&r.Msg.Message)} // the original has its number in the host's store
}

// releaseOmitted waits until the store may discard the retained messages that the guest has not loaded, because the host has committed
// its own copies. It returns false if that fails.
func (g *guest) releaseOmitted() bool {
	if g.host.await(g.e.ctx, g.host.durable.store.Staged()) != nil {
		return false
	}
	g.e.durable.live.Add(-g.omitted.Swap(0))
	return true
}

// AdoptionSize returns how the live bytes of [StoreStats] divide for a node that adopts this engine's journal. It restores own bytes,
// and only reads those of the retained messages. It skips the routes of other nodes, and pages stay on disk.
func (e *Engine) AdoptionSize() (own, retained int64) {
	own = e.durable.live.Load()
	if e.retainer.persists(e.retainer.options.Load()) {
		total, _, _ := e.space.retained.of(owner{})
		retained = min(total.disk(), own)
	}
	for _, s := range e.links.sessions() {
		own -= int64(s.routeCount()) * sizeSubscription
	}
	return max(own-retained, 0), retained
}
