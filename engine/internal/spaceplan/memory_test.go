package spaceplan

import (
	"slices"
	"testing"
)

var highMemory, criticalMemory = State{MemoryHigh: true}, State{MemoryHigh: true, MemoryCritical: true}

// addHolders adds holders with the given memory to a group.
func addHolders(c *Census, group string, sizes ...int64) *Group {
	g := c.ClientGroup(group)
	for _, size := range sizes {
		g.Holders = append(g.Holders, Holder{Memory: size})
	}
	return g
}

func TestMemoryPressureClosesOnlyLargeHolders(t *testing.T) {
	for _, tc := range []struct {
		name                 string
		state                State
		large, small, growth int64
	}{
		{"high", highMemory, 63 << 20, 1 << 20, 8 << 20},
		{"critical", criticalMemory, 255 << 20, 1 << 20, 8 << 20},
		{"high, with little in use", highMemory, leastMemoryHigh, leastMemoryHigh - 1, leastMemoryHigh},
		{"critical, with little in use", criticalMemory, leastMemoryCritical, leastMemoryCritical - 1, leastMemoryCritical},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := NewCensus()
			c.RetainedMemory = 100
			g := addHolders(c, "", tc.large, tc.small)
			limits, _ := new(Planner).Plan(c, &tc.state)
			if level := limits.Groups[""].Memory.Level; !g.Holders[0].AtMemoryLimit || g.Holders[1].AtMemoryLimit || level > tc.growth {
				t.Errorf("got the level %d and %+v, want at most %d and only the first holder closed", level, g.Holders, tc.growth)
			}
			if want := c.RetainedMemory + tc.growth; limits.Retained != want {
				t.Errorf("retained messages may grow to %d, want %d", limits.Retained, want)
			}
		})
	}
}

func TestManySmallHoldersAreLimitedTogether(t *testing.T) {
	type refused struct{ sessions, messages, connections bool }
	for _, tc := range []struct {
		name                      string
		state                     State
		queue, sessions, messages int64
		want                      refused
	}{
		{"a quarter in sessions", highMemory, 3 << 20, 1 << 20, 0, refused{sessions: true}},
		{"a quarter in messages", highMemory, 3 << 20, 0, 1 << 20, refused{messages: true}},
		{"an eighth each", highMemory, 6 << 20, 1 << 20, 1 << 20, refused{}},
		{"an eighth each, critical", criticalMemory, 6 << 20, 1 << 20, 1 << 20, refused{true, true, true}},
		{"a ninth each, critical", criticalMemory, 7 << 20, 1 << 20, 1 << 20, refused{}},
		{"too little to be the cause", criticalMemory, 0, leastSmallHolders - 1, leastSmallHolders - 1, refused{}},
	} {
		c := NewCensus()
		g := addHolders(c, "", tc.queue)
		g.Sessions.Memory, g.Messages.Memory = tc.sessions, tc.messages
		limits, _ := new(Planner).Plan(c, &tc.state)
		if got := (refused{g.Memory.Sessions, g.Memory.Messages, limits.Connections}); got != tc.want {
			t.Errorf("%s: got %+v, want %+v", tc.name, got, tc.want)
		}
	}
}

func TestMemoryPressureSparesAModestTenant(t *testing.T) {
	c := NewCensus()
	noisy := addHolders(c, "noisy", slices.Repeat([]int64{1 << 20}, 100)...)
	modest := addHolders(c, "modest", 1<<20)
	noisy.Tenant, modest.Tenant = true, true
	limits, _ := new(Planner).Plan(c, &highMemory)
	if !noisy.Holders[0].AtMemoryLimit || modest.Holders[0].AtMemoryLimit {
		t.Errorf("the levels are %d for the noisy tenant and %d for the modest one, want only the first below 1 MiB", noisy.Memory.Level, modest.Memory.Level)
	}
	for name, g := range limits.Groups {
		if g.Modest != (name == "modest") {
			t.Errorf("group %q is modest: %t", name, g.Modest)
		}
	}
}
