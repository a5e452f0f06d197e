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
		sum = s.routesSum()
	}
	c.sendSync(b, syncAskRoutes, []byte(id+"\x00"+linkproto.RoutesEqual(sum)+"\x00"+after))
}

// routesSum returns the checksum of the routes of the link session s.
func (s *Session) routesSum() digest.Set {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	return s.link.routes.sum
}

// handleAskRoutes answers askRoutes.
func (c *Conn) handleAskRoutes(b *Batch, body []byte) Next {
	fields := strings.Split(string(body), "\x00")
	if len(fields) != 3 {
		return c.fail(b, packet.ProtocolError)
	}
	page := []byte(fields[0])
	if s := b.e.links.sessionOf(fields[0]); s != nil {
		page = s.appendRoutePage(page, fields[1], fields[2])
	}
	c.sendSync(b, syncRoutes, page)
	return ReadOn
}

// appendRoutePage appends the routes of the link session s that follow the route after, unless all its routes have the given checksum.
func (s *Session) appendRoutePage(page []byte, checksum, after string) []byte {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	if linkproto.RoutesEqual(s.link.routes.sum) == checksum {
		return page
	}
	for _, name := range s.routesAfter(after, routesync.MaxRoutesPerRequest) {
		page = append(append(page, 0), name...)
		if len(page) >= relayPageBytes {
			break
		}
	}
	return page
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
