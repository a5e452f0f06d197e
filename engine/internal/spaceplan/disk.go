package spaceplan

import (
	"cmp"
	"slices"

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

// divideDisk sets the groups' limits for the quotas and the store, and takes away what exceeds them. It ignores the spilled bytes
// in the store.
func (p *Planner) divideDisk(c *Census, s *State) {
	usable, mayDrop := cmp.Or(s.Usable, UnlimitedDisk), true
	if s.Rejecting { // everyone is being rejected, so the largest must now pay in full
		p.ceilings = map[string]ceiling{"": {bytes: max(usable, s.Protected), moved: s.Adopted}}
	} else if s.Draining { // the queues are about to leave, and their moves need some room
		p.ceilings = nil
		mayDrop = false
	}
	ceilings, held := map[string]ceiling{}, map[Queue]int64{}
	for _, g := range c.Groups {
		if g.Quota != nil {
			p.divideQuota(g, s, ceilings, mayDrop)
		}
	}
	groups, rest := p.claimAll(c, s)
	capacity := p.ceiling("", usable, ceiling{bytes: s.Used, moved: s.Adopted}, ceilings)
	stop, keep := c.stopLevels(usable-rest, groups), fair.Keep(capacity-rest, groups)
	for i, g := range c.Groups {
		for k := range g.Holders {
			h := &g.Holders[k]
			limit := keep[i]
			if g.Connector { // the limit is for both holders
				limit -= g.Sum().Disk - h.Disk
			}
			if excess := h.Disk - max(limit, h.Fixed); excess > 0 && (mayDrop || !g.Clients) {
				h.Disk -= h.Queue.Evict(excess)
				h.LosesMessages = true
			}
			if g.Stream {
				held[h.Queue] = h.Disk
			}
		}
		if !s.Displaced || !g.Clients {
			g.stopAt(stop[i])
		}
	}
	p.ceilings, p.held = ceilings, held
}

// SpillRoom returns the bytes that the durable holders leave to the pages of clean sessions. A sixteenth of the usable size stays free,
// so that those pages do not make the store warn, and a durable holder can grow until the next pass.
func SpillRoom(usable, durable int64) int64 { return max(usable-usable/16-durable, 0) }

// divideSpills takes away the pages of clean sessions that exceed their share of the room. There is no ceiling: these pages give way
// to whatever needs the space, including moves and other files.
func (c *Census) divideSpills(s *State) {
	room := SpillRoom(cmp.Or(s.Usable, UnlimitedDisk), s.Used)
	if s.WasFull { // garbage or other files have taken the room that the live bytes suggest
		room = 0
	}
	if c.total.Spilled <= room {
		return
	}
	groups := make([]fair.Group, len(c.Groups))
	for i, g := range c.Groups {
		for f := range g.all {
			if f.Spilled > 0 {
				groups[i].Holders = append(groups[i].Holders, fair.Holder{Size: f.Spilled})
			}
		}
	}
	for i, keep := range fair.Keep(room, groups) {
		for k := range c.Groups[i].Holders {
			if h := &c.Groups[i].Holders[k]; h.Clean && h.Spilled > keep {
				h.Spilled -= h.Queue.Evict(h.Spilled - keep)
				h.LosesMessages = true
			}
		}
	}
}

// stopLevels is fair.Stop for the claims of the groups. Dead letters give way to the queue of a connector, so they do not lower its level.
func (c *Census) stopLevels(capacity int64, claims []fair.Group) []int64 {
	stop := fair.Stop(capacity, claims)
	onlyQueues, hasDeadLetters := slices.Clone(claims), false
	for i, g := range c.Groups {
		if h := claims[i].Holders; g.Connector && h[0].Size > h[0].Fixed {
			onlyQueues[i].Holders, hasDeadLetters = []fair.Holder{{Size: h[0].Fixed, Fixed: h[0].Fixed}}, true
		}
	}
	if hasDeadLetters {
		for i, level := range fair.Stop(capacity, onlyQueues)[:len(c.Groups)] {
			if c.Groups[i].Connector {
				stop[i] = level
			}
		}
	}
	return stop
}

// claimAll returns the claims on the store, which begin with those of c.Groups. rest is what the store holds besides.
func (p *Planner) claimAll(c *Census, s *State) (claims []fair.Group, rest int64) {
	for _, g := range c.Groups {
		claims = append(claims, p.claimDisk(g, s.Displaced))
	}
	// Nobody here can free the rest, such as tombstones and the pages of sessions that have moved away.
	rest = s.Used - c.total.Disk
	if rest > diskStep(cmp.Or(s.Usable, UnlimitedDisk)) {
		return append(claims, fair.Group{Holders: []fair.Holder{{Size: rest, Fixed: rest}}}), 0
	}
	return claims, rest
}

// Shortage returns the bytes that should be freed because the durable holders are within an eighth of their first drop or rejection, or
// 0. That is so if a store with an eighth less would limit one of them. It follows Plan.
func (p *Planner) Shortage(c *Census, s *State) int64 {
	if !p.short || s.Displaced { // other files would only take the space
		return 0
	}
	smaller := s.Usable - s.Usable/8
	excess := max(s.Used-smaller, 0)
	claims, rest := p.claimAll(c, s)
	for i, level := range c.stopLevels(smaller-rest, claims)[:len(c.Groups)] {
		if g := c.Groups[i]; g.refusesAt(level) {
			// How far a level rises depends on whose bytes are freed, so the next pass has to check again.
			return max(excess, diskStep(s.Usable))
		}
	}
	return excess
}

// claimDisk describes the use that g makes of the store.
func (p *Planner) claimDisk(g *Group, displaced bool) fair.Group {
	if g.Connector { // its queue and its dead letters have one share
		sum := g.Sum()
		return fair.Group{Holders: []fair.Holder{{Size: sum.Disk, Fixed: sum.Fixed}}}
	}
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
		if h := &g.Holders[i]; !g.Stream && h.refusesAt(level) {
			h.LosesMessages, h.AtDiskLimit = true, true
		}
	}
}

// refusesAt reports whether anything in g would be refused at a level.
func (g *Group) refusesAt(level int64) bool {
	for f := range g.all {
		if !g.Stream && f.refusesAt(level) {
			return true
		}
	}
	return false
}

// refusesAt reports whether a holder has reached a level, and cannot or need not drop messages instead.
func (f *Footprint) refusesAt(level int64) bool {
	return (f.Fixed == f.Disk || f.MayRefuse) && f.Disk >= level && f.Disk > 0
}
