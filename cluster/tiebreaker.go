package cluster

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A member is a server or a tiebreaker. All members vote, store copies and relay routes and retained messages. Whatever has to do with
// clients is left to the servers. See "A tiebreaker" in DESIGN.md.

// IsTiebreaker reports whether a member, which may be down, has that role.
func (c *Cluster) IsTiebreaker(id string) bool {
	if id == c.self {
		return c.o.Tiebreaker
	}
	m, _ := c.store.Load().MemberRecord(id)
	return m.Tiebreaker
}

// Servers returns the members that are not tiebreakers, whether they are up or not, sorted by name.
func (c *Cluster) Servers() []raftstore.Member {
	return slices.DeleteFunc(c.store.Load().Members(), func(m raftstore.Member) bool { return c.IsTiebreaker(m.ID) })
}
