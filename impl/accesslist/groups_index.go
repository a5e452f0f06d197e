package accesslist

import (
	"hash/maphash"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	// manyGroups is the number of memberships above which an index is faster than a check of each group (BenchmarkGroups).
	manyGroups = 16
	// checksPerIndex is about the number of those checks that building an index costs. A user gets one only after that many, so the
	// indexes at most double the cost if users displace each other, or if the groups change all the time.
	checksPerIndex = 16
)

// A GroupIndex finds the groups that may allow a topic, for the last few users with many groups. Without it, an installer that subscribes to
// each of its devices would take quadratic time. The zero value is ready, and it is safe for concurrent use.
type GroupIndex struct{ slots [16]atomic.Pointer[userIndex] }

type userIndex struct {
	username string
	version  raftstore.GroupsVersion
	checks   atomic.Int64
	// byHead has the positions of the user's memberships, by the levels of their rules that precede any wildcard or placeholder.
	byHead atomic.Pointer[map[string][]int32]
}

var slotSeed = maphash.MakeSeed()

// narrow returns those memberships of a user whose groups may allow a topic or filter, in their order. x may be nil.
func (x *GroupIndex) narrow(view raftstore.View, username, name string) []raftstore.Membership {
	all := view.MembershipsOf(username)
	if x == nil || len(all) <= manyGroups {
		return all
	}
	slot := &x.slots[maphash.String(slotSeed, username)%uint64(len(x.slots))]
	u := slot.Load()
	if u == nil || u.username != username || u.version != view.GroupsVersion() {
		u = &userIndex{username: username, version: view.GroupsVersion()}
		slot.Store(u)
	}
	if u.byHead.Load() == nil && u.checks.Add(1) == checksPerIndex {
		u.byHead.Store(new(indexHeads(view, all)))
	}
	byHead := u.byHead.Load()
	if byHead == nil {
		return all
	}
	positions := slices.Concat((*byHead)[""], (*byHead)[name])
	for i := 1; i < len(name); i++ {
		if name[i] == '/' {
			positions = append(positions, (*byHead)[name[:i]]...)
		}
	}
	slices.Sort(positions)
	var some []raftstore.Membership
	for _, i := range slices.Compact(positions) {
		some = append(some, all[i])
	}
	return some
}

func indexHeads(view raftstore.View, memberships []raftstore.Membership) map[string][]int32 {
	byHead := map[string][]int32{}
	for i, m := range memberships {
		for _, r := range view.Group(m.Group).Rules {
			head := strings.TrimPrefix(r.Topic, "eq ")
			if end := strings.IndexAny(head, "+#%{"); end >= 0 {
				head = head[:max(0, strings.LastIndexByte(head[:end], '/'))]
			}
			if known := byHead[head]; len(known) == 0 || known[len(known)-1] != int32(i) {
				byHead[head] = append(known, int32(i))
			}
		}
	}
	return byHead
}
