// Package spaceplan decides who gives way when disk or memory is short, or a tenant is above its storage quota. It turns a census of
// all holders into limits, and drops what exceeds them. Package fair computes the shares; this package adds what must be remembered
// from one pass to the next. engine/design/SPACE.md describes the rule.
//
// Holders have two ranks. The *durable* holders divide the capacity as if there were no clean sessions, and the queues of clean sessions
// divide what is left.
//
// Invariant: a pass never takes fixed bytes, and never takes from a queue while another queue of its group and rank keeps more that could
// be dropped. Durable queues pay only for growth: what they had when a limit began to apply may stay, unless the store is rejecting everyone.
package spaceplan

import (
	"cmp"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/fair"
)

// UnlimitedDisk stands for the capacity of a store without a limit.
const UnlimitedDisk = 1 << 50

// State describes the node during a pass. Sizes are in bytes.
type State struct {
	Now         int64 // in nanoseconds
	Usable      int64 // what the holders share of the store, or 0 if it has no limit
	Used        int64 // without Spilled
	Spilled     int64 // in the pages of clean sessions
	SessionSize int64 // of a session without content
	Adopted     int64 // all that guests have ever added to the store, without their pages
	Protected   int64 // what the holders may keep despite Rejecting, if that is more than Usable

	NearlyFull bool // the store warns, or is full
	Displaced  bool // other files are the cause, and have left next to nothing
	WasFull    bool // the store has had no room for a message since the last pass
	Rejecting  bool // likewise, and the durable holders have to make room
	Draining   bool
	Restoring  bool // no limits apply to the disk
	Clustered  bool

	MemoryHigh, MemoryCritical bool // the second implies the first
}

// Limits is the result of a pass. It is immutable.
type Limits struct {
	Groups      map[string]*GroupLimits
	Retained    int64 // the memory up to which retained messages may grow before the next pass
	Connections bool  // clients without a session are refused
}

// GroupLimits are the limits of one group.
type GroupLimits struct {
	Disk, Memory            Limit
	CleanQuota, CleanMemory int64 // the levels of a clean session
	Modest                  bool  // it is a tenant with too little memory to be a cause of the pressure
}

// Levels returns the sizes at which a holder of the given rank may not grow.
func (g *GroupLimits) Levels(isClean bool) (disk, memory int64) {
	if isClean {
		return g.CleanQuota, g.CleanMemory
	}
	return g.Disk.Level, g.Memory.Level
}

// A Limit is a group's share of disk or memory.
type Limit struct {
	Level    int64 // a holder of this size may not grow
	Sessions bool  // the group gets no new persistent sessions
	Messages bool  // its small publishers together may not add retained or delayed messages
}

// NoLimits are the limits of a group that has plenty of room. They must not be changed.
var NoLimits = GroupLimits{
	Disk: Limit{Level: fair.Unlimited}, Memory: Limit{Level: fair.Unlimited}, CleanQuota: fair.Unlimited, CleanMemory: fair.Unlimited,
}

// Schedule says when the next pass is due.
type Schedule struct {
	Step     int64         // the change of the store that needs a pass, or 0 if none does
	Interval time.Duration // the longest time until the next pass, or 0
}

// Planner remembers the previous pass. The zero value is ready for use. It is not safe for concurrent use.
type Planner struct {
	// ceilings has the capacity of the last pass under the key "", and the quotas under the keys of quotaRoom and cleanQuotaRoom.
	ceilings map[string]ceiling
	held     map[Queue]int64 // the size of each stream after the last pass
	short    bool            // the durable holders alone fill the store up to WatchedDisk
	filling  bool            // all holders together do
}

// IsFilling reports whether the store was filling up at the last pass.
func (p *Planner) IsFilling() bool { return p.filling }

// Plan is one pass. It drops what exceeds the shares, and marks the groups and holders of c. The limits are nil if there is plenty of room.
func (p *Planner) Plan(c *Census, s *State) (*Limits, Schedule) {
	hasQuotas := false
	for _, g := range c.Groups {
		g.GroupLimits, hasQuotas = NoLimits, hasQuotas || g.Quota != nil
		c.total.Add(g.Sum())
	}
	next := p.watchDisk(c, s)
	limitsDisk := !s.Restoring && (p.short || hasQuotas)
	if limitsDisk {
		p.divideDisk(c, s)
	} else {
		p.ceilings, p.held = nil, nil
	}
	c.divideSpills(s)
	limits := &Limits{Groups: make(map[string]*GroupLimits, len(c.ByName)), Retained: fair.Unlimited}
	if s.MemoryHigh {
		next.Interval = 100 * time.Millisecond
		limits.Retained = c.RetainedMemory + c.divideMemory(s.MemoryCritical)
		limits.Connections = s.MemoryCritical && c.hasManySessions()
	}
	if !limitsDisk && !s.MemoryHigh {
		return nil, next
	}
	for _, g := range c.Groups {
		limits.Groups[g.Name] = new(g.GroupLimits)
	}
	return limits, next
}

// watchDisk updates p.short and p.filling, and returns the schedule that the store and the quotas need.
func (p *Planner) watchDisk(c *Census, s *State) (next Schedule) {
	isWatched := func(used int64, wasWatched bool) bool {
		threshold := WatchedDisk(s.Usable)
		if wasWatched {
			threshold = threshold / 8 * 7
		}
		return s.Usable > 0 && (used >= threshold || s.NearlyFull)
	}
	p.short, p.filling = isWatched(s.Used, p.short), isWatched(s.Used+s.Spilled, p.filling)
	if p.filling {
		next = Schedule{Step: max(diskStep(s.Usable), 1), Interval: time.Second}
	}
	for _, g := range c.Groups {
		if g.Quota == nil {
			continue
		}
		step := max(g.Quota.Max/16, 1)
		next.Step = min(cmp.Or(next.Step, step), step)
		next.Interval = cmp.Or(next.Interval, 5*time.Second)
		if s.Clustered { // other nodes depend on the result
			next.Interval = time.Second
		}
	}
	return next
}

// WatchedDisk returns the bytes in use from which the holders of a store are measured, and the largest are named in an alarm.
func WatchedDisk(usable int64) int64 { return usable / 8 * 5 }

// diskStep returns by how much the store may grow between two passes.
func diskStep(usable int64) int64 { return min(usable/64, 16<<20) }
