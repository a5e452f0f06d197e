package engine

import (
	"cmp"
	"slices"
)

// wideSubs holds the unshared subscriptions of a filterNode that are granted in parts. It indexes them by their parts, so a fleet on #
// costs a message only the devices that may read it (BenchmarkWideFilters). It is guarded by filterNode.mu.
type wideSubs struct {
	all       members
	byPart    partTrie
	announced int32 // those that count in filterNode.plain
}

// partNode holds the subscriptions that have the same part.
type partNode struct {
	filter string
	first  *sub              // may be nil
	others map[*sub]struct{} // most parts belong to one device, and need no map
}

// Key returns the filter.
func (p *partNode) Key() string { return p.filter }

// attach adds the unshared subscription u, replacing old if that is not nil. n.mu is held.
func (n *filterNode) attach(u, old *sub) {
	if old != nil && (old.isWide() || u.isWide()) {
		n.detach(old)
		old = nil
	}
	if !u.isWide() {
		l := n.subs()
		l.put(u, old)
		n.setSubs(l)
		return
	}
	if n.wide == nil {
		n.wide = &wideSubs{byPart: newPartTrie()}
	}
	w := n.wide
	if w.all.put(u, nil); u.counter() != nil {
		w.announced++
	}
	for filter := range u.parts().All() {
		switch p, _ := w.byPart.GetOrInsert(filter, func() *partNode { return &partNode{filter: filter} }); {
		case p.first == nil:
			p.first = u
		case p.others == nil:
			p.others = map[*sub]struct{}{u: {}}
		default:
			p.others[u] = struct{}{}
		}
	}
}

// detach removes the unshared subscription u. n.mu is held.
func (n *filterNode) detach(u *sub) {
	if !u.isWide() {
		l := n.subs()
		l.removeAt(int(u.pos))
		n.setSubs(l)
		return
	}
	w := n.wide
	if w.all.removeAt(int(u.pos)); len(w.all) == 0 {
		n.wide = nil
		return
	}
	if u.counter() != nil {
		w.announced--
	}
	for filter := range u.parts().All() {
		p := w.byPart.Get(filter)
		if delete(p.others, u); p.first == u {
			p.first = nil
		}
		if p.first == nil && len(p.others) == 0 {
			w.byPart.Delete(filter)
		}
	}
}

// memberOf returns the entry of the unshared subscription u. n.mu is held.
func (n *filterNode) memberOf(u *sub) *member {
	if u.isWide() {
		return &n.wide.all[u.pos]
	}
	return &n.subs()[u.pos]
}

// audience returns how many of the subscriptions in n.plain receive every topic of the filter. n.mu is held.
func (n *filterNode) audience() int32 {
	if n.wide == nil {
		return n.plain
	}
	return n.plain - n.wide.announced
}

// appendMatches appends the members that have a part which matches a topic, each once. w may be nil.
func (w *wideSubs) appendMatches(to members, name []byte) members {
	if w == nil {
		return to
	}
	var room [4]*partNode
	parts, start := w.byPart.Match(name, room[:0]), len(to)
	for _, p := range parts {
		if p.first != nil {
			to = append(to, w.all[p.first.pos])
		}
		for u := range p.others {
			to = append(to, w.all[u.pos])
		}
	}
	if len(parts) < 2 {
		return to
	}
	found := to[start:]
	slices.SortFunc(found, func(a, b member) int { return cmp.Compare(a.u.pos, b.u.pos) })
	return to[:start+len(slices.Compact(found))]
}

// setParts changes the parts of u. Its route stays, so other nodes notice nothing. The session's subMu is held.
func (r *router) setParts(u *sub, parts Parts) {
	if u.reader != nil || u.group != nil { // a reader checks each message, and a share group asks the permissions
		u.storeParts(parts)
		return
	}
	node := u.node
	r.mu.Lock()
	defer r.mu.Unlock()
	node.mu.Lock()
	before := node.audience()
	node.detach(u)
	u.storeParts(parts)
	node.attach(u, nil)
	r.links.pace.noteSubscribers(node.filter, before, node.audience())
	node.mu.Unlock()
	r.generation.Add(1)
}
