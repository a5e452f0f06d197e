// Package spaceplan decides who gives way when disk or memory is short, or a tenant is above its storage quota. It turns a census of
// all holders into limits, and drops what exceeds them. Package fair computes the shares; this package adds what must be remembered
// from one pass to the next. engine/design/SPACE.md describes the rule.
//
// Invariant: a pass never takes fixed bytes, and never takes from a queue while another queue of its group keeps more that could be
// dropped. Queues pay only for growth: what they had when a limit began to apply may stay, unless the store is rejecting everyone.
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
	Used        int64
	SessionSize int64 // of a session without content
	Adopted     int64 // all that guests have ever added to the store, without their pages
	Protected   int64 // what the holders may keep despite Rejecting, if that is more than Usable

	NearlyFull bool // the store warns, or is full
	Displaced  bool // other files are the cause, and have left next to nothing
	Rejecting  bool // the store has had no room for a message since the last pass, and its holders have to make room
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
	Disk, Memory Limit
	Modest       bool // it is a tenant with too little memory to be a cause of the pressure
}

// A Limit is a group's share of disk or memory.
type Limit struct {
	Level    int64 // a holder of this size may not grow
	Sessions bool  // the group gets no new persistent sessions
	Messages bool  // its small publishers together may not add retained or delayed messages
}

// NoLimits are the limits of a group that has plenty of room. They must not be changed.
var NoLimits = GroupLimits{Disk: Limit{Level: fair.Unlimited}, Memory: Limit{Level: fair.Unlimited}}

// Schedule says when the next pass is due.
type Schedule struct {
	Step     int64         // the change of the store that needs a pass, or 0 if none does
	Interval time.Duration // the longest time until the next pass, or 0
}

// Planner remembers the previous pass. The zero value is ready for use. It is not safe for concurrent use.
type Planner struct {
	// ceilings has the capacity of the last pass under the key "", and the quotas under the keys of quotaRoom.
	ceilings map[string]ceiling
	held     map[Queue]int64 // the size of each stream after the last pass
	short    bool
}

// IsShort reports whether the store was filling up at the last pass.
func (p *Planner) IsShort() bool { return p.short }

// Shortage returns how many bytes would have to be freed for the store to have plenty of room again, and how much memory should be freed
// before the next pass. It follows Plan.
func (p *Planner) Shortage(c *Census, s *State) (disk, memory int64) {
	if p.short {
		disk = s.Used - WatchedDisk(s.Usable)/8*7
	}
	if s.MemoryHigh {
		memory = c.total.Memory / 8
	}
	return disk, memory
}

// Plan is one pass. It drops what exceeds the shares, and marks the groups and holders of c. The limits are nil if there is plenty of room.
func (p *Planner) Plan(c *Census, s *State) (*Limits, Schedule) {
	for _, g := range c.Groups {
		g.GroupLimits = NoLimits
		c.total.Add(g.Sum())
	}
	next := p.watchDisk(c, s)
	if s.Restoring || next.Interval == 0 {
		p.ceilings, p.held = nil, nil
	} else {
		p.divideDisk(c, s)
	}
	limits := &Limits{Groups: make(map[string]*GroupLimits, len(c.ByName)), Retained: fair.Unlimited}
	if s.MemoryHigh {
		next.Interval = 100 * time.Millisecond
		limits.Retained = c.RetainedMemory + c.divideMemory(s.MemoryCritical)
		limits.Connections = s.MemoryCritical && c.hasManySessions()
	}
	if next.Interval == 0 {
		return nil, next
	}
	for _, g := range c.Groups {
		limits.Groups[g.Name] = new(g.GroupLimits)
	}
	return limits, next
}

// watchDisk updates p.short, and returns the schedule that the store and the quotas need.
func (p *Planner) watchDisk(c *Census, s *State) (next Schedule) {
	threshold := WatchedDisk(s.Usable)
	if p.short {
		threshold = threshold / 8 * 7
	}
	p.short = s.Usable > 0 && (s.Used >= threshold || s.NearlyFull)
	if p.short {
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
