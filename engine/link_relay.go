package engine

import (
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file relays the routes of a node that is down to a node that catches up. Package catchup decides whom to ask.

// The kinds of sync packets that relay routes. Their fields are separated by NUL, which no topic filter contains.
const (
	syncAskRoutes = 'q' // the ID of the node that is down, the asking node's checksum of its routes, and the last route received
	syncRoutes    = 'p' // the ID of that node, and its next routes; none after the last page, or if the checksums are equal
)

const relayPageBytes = 16 << 10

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
			for _, name := range s.routesAfter(fields[2], routesync.MaxRoutesPerRequest) {
				page = append(append(page, 0), name...)
				if len(page) >= relayPageBytes {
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
	if c.link.catchUp.NoteRelayed(id, len(names), stored, returned) {
		c.askRoutes(b, id, names[len(names)-1])
	}
	return ReadOn
}
