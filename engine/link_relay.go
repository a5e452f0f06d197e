package engine

import (
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A node that catches up also needs the routes of the nodes that are down, because their persistent sessions may have subscribed while
// it was down itself. It asks every node that is up for its copy of those routes, a page at a time, and adds what it lacks. A route too
// many is harmless, and ends when its node returns.

// The kinds of sync packets that relay routes. Their fields are separated by NUL, which no topic filter contains.
const (
	syncAskRoutes = 'q' // the ID of the node that is down, the asking node's checksum of its routes, and the last route received
	syncRoutes    = 'p' // the ID of that node, and its next routes; none after the last page, or if the checksums are equal
)

const relayPageBytes = 16 << 10

// relay is the progress of one peer in relaying the routes of one node. It is guarded by links.mu.
type relay struct {
	routes   int // how many have arrived
	done     bool
	unstored bool // the node has routes, but this node cannot store them
}

// forgetRelays makes the next catch-up ask again.
func (l *links) forgetRelays() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		c.link.relays = nil
	}
}

// relayRoutes asks the nodes that are up for the routes of the node down, and describes what is still missing.
func (l *links) relayRoutes(v *ClusterView, down ClusterPeer, conns []*Conn) (lacks []string) {
	known := l.sessionOf(down.ID) != nil
	unknown, asked := false, false
	for _, p := range v.Peers {
		c := connOfPeer(conns, p.ID)
		if !p.Up || p.Guest || c == nil || !c.link.catchesUp || !c.link.catchUp.hasRoutes.Load() {
			continue // the catch-up waits for that link anyway
		}
		asked = true
		l.mu.Lock()
		x, begun := c.link.relays[down.ID]
		if c.link.relays == nil {
			c.link.relays = map[string]relay{}
		}
		c.link.relays[down.ID] = x
		l.mu.Unlock()
		if !begun {
			c.Do(func(b *Batch) { c.askRoutes(b, down.ID, "") })
		}
		if unknown = unknown || x.unstored; !x.done {
			lacks = append(lacks, fmt.Sprintf("the subscriptions of node %s, which is down, from node %s (%d have arrived)", down.Name, p.Name, x.routes))
		}
	}
	if !known && (unknown || !asked) {
		return []string{fmt.Sprintf("the subscriptions of node %s, which is down (start that node, or remove it with: lacewing ctl cluster force-leave %[1]s)", down.Name)}
	}
	if unknown {
		lacks = append(lacks, fmt.Sprintf("room in its store for the subscriptions of node %s, which is down", down.Name))
	}
	return lacks
}

// askRoutes asks the peer of c for those routes of the node with the given ID that follow the route after.
func (c *Conn) askRoutes(b *Batch, id, after string) {
	var sum digest.Set
	if s := b.e.links.sessionOf(id); s != nil {
		s.subMu.Lock()
		sum = s.link.routes.sum
		s.subMu.Unlock()
	}
	c.sendSync(b, syncAskRoutes, []byte(id+"\x00"+linkproto.RoutesEqual(sum)+"\x00"+after))
}

// handleAskRoutes answers askRoutes.
func (c *Conn) handleAskRoutes(b *Batch, body []byte) Next {
	fields := strings.Split(string(body), "\x00")
	if len(fields) != 3 {
		return c.fail(b, packet.ProtocolError)
	}
	page := []byte(fields[0])
	if s := b.e.links.sessionOf(fields[0]); s != nil {
		s.subMu.Lock()
		if linkproto.RoutesEqual(s.link.routes.sum) != fields[1] {
			for _, name := range s.routesAfter(fields[2], maxRoutesPerRequest) {
				if page = append(append(page, 0), name...); len(page) >= relayPageBytes {
					break
				}
			}
		}
		s.subMu.Unlock()
	}
	c.sendSync(b, syncRoutes, page)
	return ReadOn
}

// handleRelayedRoutes stores a page of routes, and asks for the next one.
func (c *Conn) handleRelayedRoutes(b *Batch, body []byte) Next {
	names := strings.Split(string(body), "\x00")
	id, names := names[0], names[1:]
	s := b.e.links.sessionOf(id)
	stored := s != nil
	returned := stored && s.conn.Load() != nil // it sends its routes itself
	for i := 0; stored && !returned && i < len(names); i++ {
		x, ok := routeSubscription(strings.Clone(names[i]))
		if !ok {
			return c.fail(b, packet.ProtocolError)
		}
		stored = !s.addRoute(b, x).Failed()
	}
	l := &b.e.links
	l.mu.Lock()
	x, wanted := c.link.relays[id]
	if wanted {
		x = relay{routes: x.routes + len(names), done: len(names) == 0 || !stored || returned, unstored: len(names) > 0 && !stored}
		c.link.relays[id] = x
	}
	l.mu.Unlock()
	if wanted && !x.done {
		c.askRoutes(b, id, names[len(names)-1])
	}
	return ReadOn
}
