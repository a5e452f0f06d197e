package raftstore

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// The memberships in a view include those that have expired, until [Store.SweepMemberships] has deleted them.

// HasGroups reports whether any group exists.
func (v View) HasGroups() bool { return tree.Len(v.s.groups.byName) > 0 }

// A GroupsVersion is equal for two views only if they have the same groups and memberships.
type GroupsVersion struct {
	byName tree.Map[*Group]
	ofUser tree.Map[[]Membership]
}

// GroupsVersion returns the version of the groups.
func (v View) GroupsVersion() GroupsVersion {
	return GroupsVersion{v.s.groups.byName, v.s.groups.ofUser}
}

// HasUserInManyGroups reports whether the groups of some user take longer to check than a cached decision.
func (v View) HasUserInManyGroups() bool { return v.s.groups.crowded > 0 }

// Group returns a group, or nil.
func (v View) Group(name string) *Group {
	g, _ := tree.Get(v.s.groups.byName, name)
	return g
}

// EachGroup calls visit for the groups in the order of their names, until visit returns false.
func (v View) EachGroup(visit func(*Group) bool) { v.EachGroupFrom("", visit) }

// EachGroupFrom is [View.EachGroup] without the groups whose names sort before first.
func (v View) EachGroupFrom(first string, visit func(*Group) bool) {
	t := v.s.groups.byName
	tree.Walk(t, tree.Rank(t, first), func(_ string, g *Group) bool { return visit(g) })
}

// MembershipsOf returns the memberships of a user, sorted by group. The caller must not modify them.
func (v View) MembershipsOf(username string) []Membership {
	all, _ := tree.Get(v.s.groups.ofUser, username)
	return all
}

// EachMembership calls visit for the memberships of a group, or of all groups if group is empty, until visit returns false. They are sorted
// by group and username, and those that sort before first, which may be zero, are skipped.
func (v View) EachMembership(group string, first Membership, visit func(Membership) bool) {
	t := v.s.groups.members
	tree.Walk(t, tree.Rank(t, max(pairKey(group, ""), first.key())), func(_ string, m Membership) bool {
		return (group == "" || m.Group == group) && visit(m)
	})
}

// CountMemberships returns the number of memberships of a group, or of all groups if group is empty.
func (v View) CountMemberships(group string) int {
	t := v.s.groups.members
	if group == "" {
		return tree.Len(t)
	}
	return tree.Rank(t, group+"\x01") - tree.Rank(t, pairKey(group, ""))
}

// EachExpiringMembership calls visit for the memberships that expire after one Unix time, and no later than another.
func (v View) EachExpiringMembership(after, through int64, visit func(Membership)) {
	tree.Walk(v.s.groups.ends, v.countEnds(after), func(_ string, m Membership) bool {
		if m.Until <= through {
			visit(m)
		}
		return m.Until <= through
	})
}

// countEnds returns the number of memberships that have expired at a Unix time.
func (v View) countEnds(now int64) int { return tree.Rank(v.s.groups.ends, endKey(now, "\xff")) }

// NextMembershipEnd returns the first expiry time after a Unix time.
func (v View) NextMembershipEnd(after int64) (end int64, exists bool) {
	return v.endAt(v.countEnds(after))
}

// LastMembershipEnd returns the last expiry time up to a Unix time.
func (v View) LastMembershipEnd(through int64) (end int64, exists bool) {
	if n := v.countEnds(through); n > 0 {
		return v.endAt(n - 1)
	}
	return 0, false
}

func (v View) endAt(index int) (end int64, exists bool) {
	tree.Walk(v.s.groups.ends, index, func(_ string, m Membership) bool {
		end, exists = m.Until, true
		return false
	})
	return end, exists
}

// ChangedMembers calls visit, perhaps repeatedly, for each user whose memberships or whose groups' rules differ from those in an earlier view.
func (v View) ChangedMembers(earlier View, visit func(username string)) {
	tree.Diff(v.s.groups.ofUser, earlier.s.groups.ofUser, slices.Equal[[]Membership], visit)
	haveSameRules := func(a, b *Group) bool { return slices.Equal(a.Rules, b.Rules) }
	tree.Diff(v.s.groups.byName, earlier.s.groups.byName, haveSameRules, func(group string) {
		tree.WalkPrefix(v.s.groups.members, pairKey(group, ""), func(_ string, m Membership) { visit(m.Username) })
	})
}
