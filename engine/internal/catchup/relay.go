package catchup

// A node that catches up also needs the routes of the nodes that are down, because their persistent sessions may have subscribed while
// it was down itself. It asks every node that is up for its copy of those routes, a page at a time, and adds what it lacks. A route too
// many is harmless, and ends when its node returns.

// relay is the progress of one peer in relaying the routes of one node. It is guarded by Link.mu.
type relay struct {
	routes   int // how many have arrived
	done     bool
	unstored bool // the node has routes, but this node cannot store them
}

// forgetRelays makes the next catch-up ask again.
func (k *Link) forgetRelays() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.relays = nil
}

// ensureRelay asks for the routes of a node unless it has done so before, and returns the progress.
func (k *Link) ensureRelay(id string) relay {
	k.mu.Lock()
	if k.relays == nil {
		k.relays = map[string]relay{}
	}
	x, begun := k.relays[id]
	k.relays[id] = x
	k.mu.Unlock()
	if !begun {
		k.Conn.AskRoutes(id)
	}
	return x
}

// NoteRelayed records a page of the routes of a node, and reports whether to ask for the next page. stored says that the page is
// stored, and returned that the node is connected again and sends its routes itself.
func (k *Link) NoteRelayed(id string, routes int, stored, returned bool) (more bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	x, wanted := k.relays[id]
	if !wanted {
		return false
	}
	x.routes += routes
	x.done = routes == 0 || !stored || returned
	x.unstored = routes > 0 && !stored
	k.relays[id] = x
	return !x.done
}

// relayRoutes asks the nodes that are up for the routes of the node down, and returns what is still missing.
func relayRoutes(v *View, down Peer, links []*Link) (needs []need) {
	unstored, asked := false, false
	for _, p := range v.Peers {
		k := findLink(links, p.ID)
		canRelay := k != nil && k.HasRoutes.Load()
		if !p.Up || p.Guest || !canRelay {
			continue // the catch-up waits for that link anyway
		}
		asked = true
		x := k.ensureRelay(down.ID)
		unstored = unstored || x.unstored
		if !x.done {
			needs = append(needs, need{kind: needRelay, node: down.Name, via: p.Name, done: int64(x.routes)})
		}
	}
	if down.Unknown && (unstored || !asked) {
		return []need{{kind: needReturn, node: down.Name}}
	}
	if unstored {
		needs = append(needs, need{kind: needRoom, node: down.Name})
	}
	return needs
}
