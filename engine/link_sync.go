package engine

import "github.com/lacewing-mqtt/lacewing/engine/packet"

// Sync packets are PUBLISH packets on a link with which two nodes compare their routes and their retained messages.

// syncTopic is the topic of sync packets. The receiver ignores it.
const syncTopic = LinkPrefix

// sendSync sends a sync packet.
func (c *Conn) sendSync(b *Batch, kind byte, body []byte) {
	b.origin = packet.Properties(b.origin[:0]).AddUser(originSync, string(kind))
	p := packet.Publish{Topic: []byte(syncTopic), Payload: body, Properties: b.origin}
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
