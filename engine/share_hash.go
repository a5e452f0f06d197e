package engine

import (
	"slices"
	"strconv"
)

// A group that hashes gives a key to the member with the highest score for it (rendezvous hashing). A score depends only
// on the key and the member's client ID. All nodes therefore agree on a key's member, and a key changes its member only
// if that member leaves or a new one takes the key. The functions below are part of the protocol between nodes.

// keyOwner is a candidate for the keys of a group. Another node appears once for each of its connected members.
type keyOwner struct {
	u    *sub
	id   uint64
	rank memberRank

	sizeLimit  int
	persistent bool
}

// keyOwners assigns keys to members. It is immutable.
type keyOwners struct {
	strategy SharedStrategy
	list     []keyOwner
}

// hashText is 64-bit FNV-1a.
func hashText(s string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(s) {
		h = (h ^ uint64(s[i])) * 1099511628211
	}
	return h
}

// mix is the finalizer of SplitMix64.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

func memberID(clientID string) uint64 { return mix(hashText(clientID)) }

// listOwners returns the members of g as candidates for its keys. g.mu is held.
func (g *shareGroup) listOwners() *keyOwners {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	list := make([]keyOwner, 0, len(g.members))
	for i := range g.members {
		u := g.members[i].u
		x := keyOwner{u, memberID(u.s.clientID), u.rank(), u.sizeLimit(), u.isPersistent()}
		if u.keys == nil || len(*u.keys) < 16 { // a client, or a node that does not name its members
			for range min(max(u.weight, 1), maxNamedMembers) {
				list = append(list, x)
				x.id = mix(x.id + 1)
			}
			continue
		}
		for ids := *u.keys; len(ids) >= 16; ids = ids[16:] {
			x.id, _ = strconv.ParseUint(ids[:16], 16, 64) // a malformed ID only skews the distribution
			list = append(list, x)
		}
	}
	// While no member is connected, the keys stay with the members that have a backlog, so that each key has one queue.
	if slices.ContainsFunc(list, func(x keyOwner) bool { return x.rank == rankOffline && (x.u.holds || x.u.backlog) }) {
		for i := range list {
			if x := &list[i]; x.rank == rankOffline && !x.u.holds && !x.u.backlog {
				x.rank = rankMoved
			}
		}
	}
	return &keyOwners{g.applied, list}
}

// hashOf returns the hash of the key of m.
func (o *keyOwners) hashOf(m *Message) uint64 {
	switch o.strategy {
	case SharedHash:
		return hashText(m.From)
	case SharedHashTopic:
		return hashText(m.Topic)
	}
	return hashText("") // all messages of a sticky group have the same key
}

// of returns the member for the key of m, among those with the best rank. If f is nil, those are the members that can take m.
// Otherwise they are those that f admits, and the group's mu and node.mu are held.
func (o *keyOwners) of(m *Message, f *memberFilter) (owner *sub, rank memberRank) {
	hash, best, size := o.hashOf(m), uint64(0), 0
	if f == nil {
		size = packetSize(m)
	}
	rank = rankNone
	for i := range o.list {
		x := &o.list[i]
		if score := mix(hash ^ x.id); (x.rank < rank || x.rank == rank && score > best) && size <= x.sizeLimit && f.admitsFor(x.u, m) {
			owner, rank, best = x.u, x.rank, score
		}
	}
	return owner, rank
}

// admitsFor is admits, or for a nil filter, reports whether u may receive m.
func (f *memberFilter) admitsFor(u *sub, m *Message) bool {
	if f == nil {
		return !u.isSuspended() && !u.hides(m.Topic)
	}
	return f.admits(u)
}
