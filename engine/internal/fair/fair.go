// Package fair decides who gives way when disk or memory is short. It does no I/O and holds no state; engine/design/SPACE.md describes
// the rule.
//
// A capacity is divided equally among groups, and then among the holders of each group. What a small one does not need is divided
// among the rest. The result for a group is a level: holders below it are not affected, and those above it give way.
package fair

import "math"

// Unlimited is the level at which nobody gives way.
const Unlimited = math.MaxInt64

// A Holder has some bytes of a resource.
type Holder struct {
	Size  int64
	Fixed int64 // the part of Size that cannot be taken away
}

// A Group is the holders that share one part of the capacity.
type Group struct {
	Holders []Holder
	Quota   int64 // the most that they may have together; 0 means no limit

	// History marks a group that never grows at another one's expense. It has one holder, whose size was Held at the last decision.
	History bool
	Held    int64
}

// margin is the denominator of the part of its share that a holder who can only refuse leaves free.
const margin = 8

// Keep returns for each group how much one of its holders may keep. A holder also keeps its fixed bytes.
//
// If all comply, they fit into capacity, with two exceptions. An eighth of it is always available for bytes that can be taken away,
// so that fixed bytes never erase them. And histories get a thirty-second on top, so that each can always record.
func Keep(capacity int64, groups []Group) []int64 {
	least := int64(0)
	for _, g := range groups {
		if g.History {
			least++
		}
	}
	least = capacity / 32 / max(least, 1)
	claims, fixed := make([]Holder, len(groups)), int64(0)
	for i, g := range groups {
		claims[i] = g.claim()
		if g.History {
			claims[i].Size = max(min(claims[i].Size, g.Held)-least, 0)
		}
		fixed += claims[i].Fixed
	}
	share := level(max(capacity, fixed+capacity/margin), claims, false)

	// A history grows only into space that nobody will want soon.
	keep, spare := make([]int64, len(groups)), capacity-capacity/16
	var histories []Holder
	for i, g := range groups {
		if got := claims[i].at(share); g.History {
			keep[i] = got
			histories = append(histories, Holder{Size: max(g.Holders[0].Size-least, 0), Fixed: got})
		} else {
			spare -= got
			if keep[i] = Unlimited; got < g.claim().Size || g.Quota > 0 {
				room := min(share, g.quota())
				keep[i] = level(max(room, claims[i].Fixed+min(room, capacity)/margin), g.Holders, false)
			}
		}
	}
	growth := level(spare, histories, false)
	for i, g := range groups {
		if g.History {
			keep[i] = min(max(keep[i], growth), Unlimited-least) + least
		}
	}
	return keep
}

// Stop returns for each group the size at which one of its holders must refuse to grow. Such a holder frees nothing, so it stops at
// seven eighths of its share of seven eighths of the capacity.
//
// Those that came first may have more than their share, and leave nothing to divide. A holder within its share may therefore always
// have a quarter of the bytes that are not fixed. However many do so, some remain.
func Stop(capacity int64, groups []Group) []int64 {
	shared, free := capacity-capacity/margin, capacity
	claims, sizes := make([]Holder, len(groups)), make([]Holder, len(groups))
	for i, g := range groups {
		claims[i] = g.claim()
		sizes[i].Size, free = claims[i].Size, free-claims[i].Fixed
	}
	share, equal := level(shared, claims, true), level(shared, sizes, false)
	share -= share / margin
	stop := make([]int64, len(groups))
	for i, g := range groups {
		room := shared
		if size := claims[i].Size; len(groups) > 1 {
			room = min(share, size+(share-size)/margin)
		}
		n := level(min(room, g.quota()), g.Holders, true)
		stop[i] = n - n/margin
		if least := min(free, g.quota()-claims[i].Fixed) / 4; stop[i] < least {
			sizes := make([]Holder, len(g.Holders))
			for k, h := range g.Holders {
				sizes[k].Size = h.Size
			}
			stop[i] = max(stop[i], min(least, level(min(equal, shared, g.quota()-g.quota()/margin), sizes, false)))
		}
	}
	return stop
}

// Room returns how much of capacity one more holder may take, if the others give way to it.
func Room(capacity int64, others []Holder) int64 {
	return level(capacity, append(others[:len(others):len(others)], Holder{Size: capacity + 1}), false)
}

// Admits is Stop for a pool whose use is known at each request. holder and group are the parts of total that the requester and its
// group have. group is 0 if there are no groups.
func Admits(capacity, total, group, holder int64) bool {
	free := capacity - total
	if holder > capacity/256 {
		free -= capacity / margin
	}
	room := margin * free // in eighths, so that a small pool can be filled
	if group > 0 {
		room = (margin-1)*free - group
	}
	return margin*holder < (margin-1)*room
}

// claim returns the group as one holder, within its quota.
func (g *Group) claim() (sum Holder) {
	for _, h := range g.Holders {
		sum.Size, sum.Fixed = sum.Size+h.Size, sum.Fixed+h.Fixed
	}
	sum.Size = sum.at(g.quota())
	return sum
}

func (g *Group) quota() int64 {
	if g.Quota == 0 {
		return Unlimited
	}
	return g.Quota
}

// at returns what h has once it has given way to a level.
func (h Holder) at(level int64) int64 { return max(h.Fixed, min(h.Size, level)) }

// level returns the highest level at which the holders fit into capacity, or 0 if there is none. With leaveMargin, an eighth of the
// level must fit too.
func level(capacity int64, holders []Holder, leaveMargin bool) int64 {
	fits := func(level int64) bool {
		free := capacity
		if leaveMargin {
			free -= level / margin
		}
		for _, h := range holders {
			free -= h.at(level)
		}
		return free >= 0
	}
	if !leaveMargin && fits(Unlimited) {
		return Unlimited
	}
	low, high := int64(0), min(max(capacity, 0), Unlimited/(2*margin))*margin
	for low < high {
		if middle := high - (high-low)/2; fits(middle) {
			low = middle
		} else {
			high = middle - 1
		}
	}
	return low
}
