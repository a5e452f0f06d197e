package engine

import (
	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Sync packets are PUBLISH packets on a link with which two nodes compare their routes and their retained messages.

// syncTopic is the topic of sync packets. The receiver ignores it.
const syncTopic = LinkPrefix

// sendSync sends a sync packet.
func (c *Conn) sendSync(b *Batch, kind byte, body []byte) {
	b.properties = packet.Properties(b.properties[:0]).AddUser(envelopeSync, string(kind))
	p := packet.Publish{Topic: []byte(syncTopic), Payload: body, Properties: b.properties}
	c.sendToPeer(b, p.Append(nil, c.version))
}

// handleSync handles a sync packet from another node.
func (c *Conn) handleSync(b *Batch, kind string, body []byte) Next {
	switch kind {
	case string(syncAskRoutes):
		return c.handleAskRoutes(b, body)
	case string(syncRoutes):
		return c.handleRelayedRoutes(b, body)
	case string(syncAskParts):
		return c.handleAskParts(b, body)
	case string(syncBusy):
		c.link.load.noteBusyReport()
		return ReadOn
	case string(syncHurry):
		return c.handleHurry(b)
	case string(syncNotice):
		return c.handleNotice(b, body)
	case string(syncParts):
		return c.handleParts(b, body)
	}
	if len(kind) != 1 {
		return c.fail(b, packet.ProtocolError)
	}
	switch kind[0] {
	case syncAskCopy:
		return c.handleAskCopy(b, body)
	case syncCopy:
		return b.e.links.handleCopy(b, c, body)
	case syncCopying:
		c.link.catchUp.NoteProgress(b.now)
		return ReadOn
	}
	if c.link.retained.Handle(retainedNode{c, b}, kind[0], body) != nil {
		return c.fail(b, packet.ProtocolError)
	}
	return ReadOn
}

// The code below handles the packets with which package routesync repairs a copy of a node's routes.

// The kinds of sync packets that compare routes.
const (
	syncAskParts = 'a' // for routesync.AnswerParts
	syncParts    = 'b' // its answer
)

// handleAskParts answers with checksums of this node's copy of the peer's filters.
func (c *Conn) handleAskParts(b *Batch, body []byte) Next {
	c.link.catchUp.HasRoutes.Store(false)
	c.link.catchUp.NoteProgress(b.now)
	sums, err := c.session.answerParts(body)
	if err != nil {
		return c.fail(b, packet.ProtocolError)
	}
	c.sendSync(b, syncParts, sums)
	return ReadOn
}

// answerParts returns the checksums of those parts of the routes of the link session s that a request names.
func (s *Session) answerParts(request []byte) ([]byte, error) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	return routesync.AnswerParts(request, &s.link.routes.parts, s.link.routes.count.Load() == 0)
}

// handleParts compares the peer's checksums with this node's, and continues the transfer.
func (c *Conn) handleParts(b *Batch, sums []byte) Next {
	request, err := c.link.routes.HandleParts(sums)
	if err != nil {
		return c.fail(b, packet.ProtocolError)
	}
	c.link.catchUp.NoteProgress(b.now)
	if request != nil {
		c.sendSync(b, syncAskParts, request)
	}
	return ReadOn
}

// handleRoutesBegin notes the routes that the peer is about to send again, if it still has them.
func (c *Conn) handleRoutesBegin(differing digest.Selection) {
	s, k := c.session, c.link
	k.catchUp.HasRoutes.Store(false)
	k.unconfirmed = map[string]struct{}{}
	s.eachFilter(func(some []string) bool {
		for _, filter := range some {
			if differing.Has(filter) {
				k.unconfirmed[filter] = struct{}{}
			}
		}
		return true
	})
	s.doubtGroups(c)
}

// doubtGroups notes that the peer of c has to send its share groups again too.
func (s *Session) doubtGroups(c *Conn) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	for _, u := range s.subs.all() {
		c.link.unconfirmed[u.name] = struct{}{}
	}
	c.noteRouteSettled("")
}

// noteRouteSettled records that the peer has just sent or withdrawn the named route.
func (c *Conn) noteRouteSettled(name string) {
	if k := c.link; k.unconfirmed != nil {
		delete(k.unconfirmed, name)
		k.catchUp.Arrived.Store(int64(c.session.routeCount() - len(k.unconfirmed)))
	}
}

// handleRoutesEnd removes the routes that the peer no longer has.
func (c *Conn) handleRoutesEnd(b *Batch) {
	for name := range c.link.unconfirmed {
		c.session.cutRoute(b, name)
	}
	c.link.unconfirmed = nil
	c.link.catchUp.HasRoutes.Store(true)
}
