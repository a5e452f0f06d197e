package spaceplan

import (
	"cmp"

	"github.com/lacewing-mqtt/lacewing/engine/internal/fair"
)

// A ceiling is the size down to which the holders under a limit drop messages.
type ceiling struct {
	bytes int64
	moved int64 // how much had come from other nodes when it was set
	epoch int64 // it is void once this changes
}

// ceiling returns the ceiling for holders that now have used.bytes. They pay only for what is published to them: whatever they had
// when the limit began to apply, and whatever has moved here, may stay. Planned work and failovers thus drop nothing.
func (p *Planner) ceiling(key string, limit int64, used ceiling, next map[string]ceiling) int64 {
	n := used.bytes + diskStep(limit)
	if before, ok := p.ceilings[key]; ok && before.epoch == used.epoch {
		n = min(n, before.bytes+max(used.moved-before.moved, 0))
	}
	used.bytes = max(n, limit)
	next[key] = used
	return used.bytes
}

// divideDisk sets the groups' limits for the quotas and the store, and takes away what exceeds them.
func (p *Planner) divideDisk(c *Census, s *State) {
	usable, mayDrop := cmp.Or(s.Usable, UnlimitedDisk), true
	if s.Rejecting { // everyone is being rejected, so the largest must now pay in full
		p.ceilings = map[string]ceiling{"": {bytes: usable}}
	} else if s.Draining { // the queues are about to leave, and their moves need some room
		p.ceilings = nil
		mayDrop = false
	}
	ceilings, held := map[string]ceiling{}, map[Queue]int64{}
	groups := make([]fair.Group, len(c.Groups))
	for i, g := range c.Groups {
		if g.Quota != nil {
			p.divideQuota(g, s, ceilings, mayDrop)
		}
		groups[i] = p.claimDisk(g, s.Displaced)
	}
	// Nobody here can free the rest, such as tombstones and the pages of sessions that have moved away.
	rest := s.Used - c.total.Disk
	if rest > diskStep(usable) {
		groups = append(groups, fair.Group{Holders: []fair.Holder{{Size: rest, Fixed: rest}}})
		rest = 0
	}
	p.copyRoom.update(s)
	capacity := p.ceiling("", usable-p.copyRoom.size, ceiling{bytes: s.Used}, ceilings)
	stop, keep := fair.Stop(usable-rest, groups), fair.Keep(capacity-rest, groups)
	var dropped int64 // by clients
	for i, g := range c.Groups {
		if s.Displaced && g.Clients {
			continue
		}
		for k := range g.Holders {
			h := &g.Holders[k]
			if excess := h.Disk - max(keep[i], h.Fixed); excess > 0 && (mayDrop || !g.Clients) {
				freed := h.Queue.GiveWay(excess)
				h.Disk -= freed
				h.Limited = true
				if g.Clients {
					dropped += freed
				}
			}
			if g.Stream {
				held[h.Queue] = h.Disk
			}
		}
		g.stopAt(stop[i])
	}
	// The next pass drops down to the lower ceiling.
	ceilings[""] = ceiling{bytes: capacity - p.copyRoom.widen(dropped, usable)}
	p.ceilings, p.held = ceilings, held
}

// claimDisk describes the use that g makes of the store.
func (p *Planner) claimDisk(g *Group, displaced bool) fair.Group {
	x := fair.Group{Holders: make([]fair.Holder, 0, len(g.Holders)+2)}
	for f := range g.all {
		if displaced && g.Clients { // other files would only take the space that a queue gave up
			f.Fixed = f.Disk
		}
		x.Holders = append(x.Holders, fair.Holder{Size: f.Disk, Fixed: f.Fixed})
	}
	if !g.Stream {
		return x
	}
	held, known := p.held[g.Holders[0].Queue]
	if !known {
		held = g.Holders[0].Disk
	}
	return fair.Group{Holders: x.Holders[:1], History: true, Held: held}
}

// stopAt lowers the limit of g on disk to a level, and marks the holders that must refuse messages at it.
func (g *Group) stopAt(level int64) {
	g.Disk.Level = min(g.Disk.Level, level)
	g.Disk.Sessions = g.Disk.Sessions || g.Sessions.Disk >= level
	g.Disk.Messages = g.Disk.Messages || g.Messages.Disk >= level
	for i := range g.Holders {
		h := &g.Holders[i]
		refuses := !g.Stream && (h.Fixed == h.Disk || h.MayRefuse)
		if refuses && h.Disk >= level && h.Disk > 0 {
			h.Limited, h.Stopped = true, true
		}
	}
}

// A copyRoom is the part of the usable size that the passes keep free for borrowed pages. Without it, queues that keep growing would
// take all room, and the drain or adoption that has lent the pages would never finish.
type copyRoom struct {
	size     int64
	borrowed int64 // the bytes of the borrowed pages at the last pass
	needed   bool  // they did not fit then
}

// update shrinks the room by the pages that have been copied into it.
func (c *copyRoom) update(s *State) {
	copied := max(c.borrowed-s.Borrowed, 0)
	c.size = max(c.size-copied, 0)
	c.borrowed, c.needed = s.Borrowed, s.LacksCopyRoom
	if !c.needed {
		c.size = 0
	}
}

// widen enlarges the room after a pass has dropped messages, and returns by how much the ceiling falls. That is half of what was
// dropped, so the drops that it causes in turn add up to no more than those that new messages have caused.
func (c *copyRoom) widen(dropped, usable int64) int64 {
	if !c.needed {
		return 0
	}
	c.size = min(c.size+dropped/2, usable/4) // copying begins earlier
	return dropped / 2
}
