package spaceplan

import (
	"iter"

	"github.com/lacewing-mqtt/lacewing/engine/internal/fair"
)

// Under memory pressure, every holder may still grow to one of these sizes, so that small clients keep working.
const (
	leastMemoryHigh     = 64 << 10
	leastMemoryCritical = 4 << 10
	// leastSmallHolders is the memory below which many small holders cannot be the cause of the pressure.
	leastSmallHolders = 256 << 10
)

// divideMemory sets the groups' limits for memory, and returns the bytes by which they may grow. What the holders have is not taken
// away. They divide the space up to the next level of pressure, so only the smaller ones still grow.
func (c *Census) divideMemory(critical bool) (growth int64) {
	parts, least, smallHolders := int64(8), int64(leastMemoryHigh), c.total.Memory/4
	if critical {
		parts, least, smallHolders = 32, leastMemoryCritical, c.total.Memory/8
	}
	growth, smallHolders = c.total.Memory/parts, max(smallHolders, leastSmallHolders)
	ofAll := c.memoryLevels(parts, func(g *Group) iter.Seq[*Footprint] { return g.all })
	ofDurable := c.memoryLevels(parts, func(g *Group) iter.Seq[*Footprint] { return g.durable })
	for i, g := range c.Groups {
		g.CleanMemory = max(ofAll[i], least)
		g.Memory = Limit{
			Level:    max(g.CleanMemory, ofDurable[i]), // never lower than without the clean sessions
			Sessions: g.Sessions.Memory >= smallHolders,
			Messages: g.Messages.Memory >= smallHolders,
		}
		g.Modest = g.Tenant && g.Sum().Memory < max(growth, leastSmallHolders)
		for k := range g.Holders {
			h := &g.Holders[k]
			_, level := g.Levels(h.Clean)
			h.AtMemoryLimit = h.Memory >= level
		}
	}
	return max(growth, least)
}

// memoryLevels returns the level of each group if the given holders may together grow by one in parts of what they have.
func (c *Census) memoryLevels(parts int64, holdersOf func(*Group) iter.Seq[*Footprint]) []int64 {
	groups, total := make([]fair.Group, len(c.Groups)), int64(0)
	for i, g := range c.Groups {
		for f := range holdersOf(g) {
			groups[i].Holders = append(groups[i].Holders, fair.Holder{Size: f.Memory})
			total += f.Memory
		}
	}
	levels := fair.Keep(total/parts, groups)
	for i := range levels {
		levels[i] = min(levels[i], total/parts)
	}
	return levels
}

// hasManySessions reports whether the sessions of all groups together are a cause of critical memory pressure.
func (c *Census) hasManySessions() bool {
	var sum int64
	for _, g := range c.Groups {
		sum += g.Sessions.Memory
	}
	return sum >= max(c.total.Memory/8, leastSmallHolders)
}
