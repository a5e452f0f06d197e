package engine

import (
	"cmp"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// On other nodes, a node is a single member of a share group. Its weight there is the number of its connected members,
// so that every connected member of the cluster is equally likely to get a message. The weight is sent as the
// subscription identifier of the SUBSCRIBE that announces the route. It is not persisted, but sent again on each
// connection of the link.
//
// A subscription identifier cannot be zero, so a node without a connected member sends the weight 1 and the user
// property offlineProperty. Its value is movedValue if all its members are forwarding stubs.
//
// More user properties complete the state of a group.

// groupState is what a node tells the others about its members of a share group.
type groupState struct {
	weight     uint32
	saturated  bool   // no connected member has room; if none is connected, all queues are full
	backlog    bool   // in a group that keeps an order, no member is connected, and one of them has unsent messages
	persistent bool   // a member is connected, and the same or another one is persistent
	maxPacket  uint32 // the highest sizeLimit of the connected members, or 0 if one has none
	members    string // in a group that hashes, the memberID of each connected member, as 16 hexadecimal digits
}

const (
	saturatedProperty  = "saturated"
	backlogProperty    = "backlog"
	persistentProperty = "persistent"
	maxPacketProperty  = "max-packet"
	membersProperty    = "members"
)

// offlineProperty marks the share groups of a SUBSCRIBE as having no connected member.
const offlineProperty = "offline"

// movedValue is the value of that property if the node's members have all moved to other nodes.
const movedValue = "moved"

// These weights stand for the two forms of that property in a groupState.
const (
	offlineWeight = math.MaxUint32
	movedWeight   = math.MaxUint32 - 1
)

// maxWeight limits the weight that a peer can announce.
const maxWeight = 1 << 20

// roundedWeight returns the weight for a number of members. Above 16 it is rounded down to four significant bits, so
// that a large group does not send a route change for every member that joins.
func roundedWeight(members int32) uint32 {
	n := uint32(max(members, 1))
	if drop := bits.Len32(n) - 4; n > 16 && drop > 0 {
		n = n >> drop << drop
	}
	return min(n, maxWeight)
}

// state returns what other nodes are told about g. node.mu is held.
func (g *shareGroup) state() groupState {
	switch {
	case g.online == 0 && g.resident > 0:
		return groupState{weight: offlineWeight, saturated: g.saturated, backlog: g.backlog}
	case g.online == 0:
		return groupState{weight: movedWeight}
	}
	x := groupState{weight: roundedWeight(g.online), saturated: g.saturated}
	x.persistent, x.maxPacket = g.describeMembers()
	if g.strategy.Load().hashes() && g.online <= maxNamedMembers {
		var ids strings.Builder
		for i := range g.members {
			if u := g.members[i].u; u.counter() != nil && !u.offline {
				fmt.Fprintf(&ids, "%016x", memberID(u.s.clientID))
			}
		}
		x.members = ids.String()
	}
	return x
}

// groupStateOf returns the state in a SUBSCRIBE of another node. Its weight is 0 if there is none.
func groupStateOf(p *packet.Subscribe) groupState {
	x := groupState{weight: p.SubscriptionID}
	for _, u := range p.User {
		switch {
		case u.Name == offlineProperty && u.Value == movedValue:
			x.weight = movedWeight
		case u.Name == offlineProperty:
			x.weight = offlineWeight
		case u.Name == saturatedProperty:
			x.saturated = true
		case u.Name == backlogProperty:
			x.backlog = true
		case u.Name == persistentProperty:
			x.persistent = true
		case u.Name == maxPacketProperty:
			if n, err := strconv.ParseUint(u.Value, 10, 31); err == nil {
				x.maxPacket = uint32(n)
			}
		case u.Name == membersProperty:
			x.members = u.Value
		}
	}
	return x
}

// encode is the inverse of groupStateOf.
func (x groupState) encode(p *packet.Subscribe) {
	switch x.weight {
	case offlineWeight:
		p.SubscriptionID, p.User = 1, []packet.UserProperty{{Name: offlineProperty}}
	case movedWeight:
		p.SubscriptionID, p.User = 1, []packet.UserProperty{{Name: offlineProperty, Value: movedValue}}
	default:
		p.SubscriptionID = x.weight
	}
	if x.saturated {
		p.User = append(p.User, packet.UserProperty{Name: saturatedProperty})
	}
	if x.backlog {
		p.User = append(p.User, packet.UserProperty{Name: backlogProperty})
	}
	if x.persistent {
		p.User = append(p.User, packet.UserProperty{Name: persistentProperty})
	}
	if x.maxPacket > 0 {
		p.User = append(p.User, packet.UserProperty{Name: maxPacketProperty, Value: strconv.Itoa(int(x.maxPacket))})
	}
	if x.members != "" {
		p.User = append(p.User, packet.UserProperty{Name: membersProperty, Value: x.members})
	}
}

// announce tells the other nodes the state of g if it has changed. r.mu and node.mu are held.
func (r *router) announce(g *shareGroup) {
	l := r.links
	if g.here == 0 || !l.on.Load() {
		return
	}
	now := g.state()
	if now == g.announced {
		return
	}
	g.announced = now
	l.routes.NoteState(g.subscription(), now)
}

// weights returns the states of all local groups, sorted by weight, for a node whose link has reconnected. That node
// may remember outdated ones. r.mu is held.
func (r *router) weights() []routesync.Change {
	var all []routesync.Change
	for g := range r.groups {
		g.node.mu.Lock()
		if g.here > 0 {
			g.announced = g.state()
			all = append(all, routesync.Change{Name: g.subscription(), Exists: true, State: g.announced})
		}
		g.node.mu.Unlock()
	}
	slices.SortFunc(all, func(a, b routesync.Change) int {
		return cmp.Compare(a.State.(groupState).weight, b.State.(groupState).weight)
	})
	return all
}

// setMemberState sets the state of the named shared subscription of the link session s, and reports whether that
// subscription exists. A weight of 0 changes nothing.
func (s *Session) setMemberState(b *Batch, name string, x groupState) bool {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	u := s.subs.get(name)
	if u == nil || u.group == nil {
		return false
	}
	if x.weight == 0 {
		return true
	}
	u.group.setNodeState(u, x)
	b.noteMember(u)
	return true
}

// setNodeState applies what another node has announced about its member u.
func (g *shareGroup) setNodeState(u *sub, x groupState) {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	u.moved, u.saturated, u.backlog, u.keys = x.weight == movedWeight, x.saturated, x.backlog, &x.members
	u.persistent, u.maxPacket = x.persistent || x.weight == offlineWeight, x.maxPacket
	u.offline = u.moved || x.weight == offlineWeight
	weight := int32(min(x.weight, maxWeight))
	if u.offline {
		weight = 1
	}
	g.weigh(u, weight)
	g.changes.Add(1)
}
