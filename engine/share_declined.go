package engine

import (
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
)

// A node does not know which topics the members on other nodes may receive. If its own members decline a message from another node,
// the message is marked, and visits the nodes of the group in the order of their IDs. A marked message never returns to a lower ID, so
// the last node withholds it.

// takeDeclined removes the mark from the message of k, and reports whether it has come from another node with the mark.
func (k *fanout) takeDeclined() bool {
	if !message.FlagsOf(k.m).Declined {
		return false
	}
	k.setDeclined(false)
	return k.crossed
}

// setDeclined changes the mark. Only one share group has a message from another node, so no other delivery is affected.
func (k *fanout) setDeclined(on bool) {
	message.FlagsOf(k.m).Declined = on
	if k.ref != nil {
		message.FlagsOf(&k.ref.Message).Declined = on
	}
}

// passOrWithhold handles a message that no member of g has taken. It returns false unless the access rules are the reason. marked
// is the result of takeDeclined. g.mu is held.
func (b *Batch) passOrWithhold(k *fanout, g *shareGroup, not []*Session, marked bool) bool {
	decliner := g.findDecliner(k.m.Topic)
	if decliner == nil && !marked {
		return false
	}
	after := ""
	if marked {
		after = LinkPrefix + b.e.id
	}
	for k.crossed {
		u := g.nextNode(after, not)
		if u == nil {
			break
		}
		if k.setDeclined(true); b.offer(k, offer{to: u}) {
			g.addHolder(u)
			return true
		}
		not = append(not, u.s)
	}
	if decliner == nil || !decliner.hides(k.m.Topic) { // a suspension has its own log line
		b.counts[MessagesWithheld]++
	} else {
		b.withhold(decliner, k.m.Topic)
	}
	return true
}

// findDecliner returns the session of a member that may not receive the topic, or nil.
func (g *shareGroup) findDecliner(name string) *Session {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	if i := slices.IndexFunc(g.members, func(m member) bool { return m.suspended || m.u.hides(name) }); i >= 0 {
		return g.members[i].s
	}
	return nil
}

// nextNode returns the node whose link has the lowest client ID above after, or nil. A node that is down is the last resort.
func (g *shareGroup) nextNode(after string, not []*Session) (next *sub) {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	nextIsUp := false
	for _, m := range g.members {
		if m.s.kind != kindLink || m.s.clientID <= after || slices.Contains(not, m.s) {
			continue
		}
		isUp := m.s.conn.Load() != nil
		if next == nil || isUp && !nextIsUp || isUp == nextIsUp && m.s.clientID < next.s.clientID {
			next, nextIsUp = m.u, isUp
		}
	}
	return next
}

// declinedPause is the time between two passes of a backlog to other nodes, while those decline messages.
const declinedPause = int64(5 * time.Second)

// mayPassToNode keeps a backlog from going back and forth between its holder and a node that declines it. g.mu is held.
func (g *shareGroup) mayPassToNode(now int64) bool {
	if !g.gotDeclined {
		return true
	}
	if now < g.passAt {
		return false
	}
	g.gotDeclined, g.passAt = false, now+declinedPause
	return true
}
