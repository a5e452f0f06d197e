package spaceplan

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/fair"
)

// The kinds of holders in a rankedStore.
const (
	offlineQueue = iota
	connectedQueue
	refusingQueue
	retainedMessages
	stream
	connectorQueue
	deadLetters
	link
	cleanQueue
)

// rankedHolder is a holder that drops exactly as much as it is asked to.
type rankedHolder struct {
	Footprint
	kind    int
	group   string
	verdict verdict // of the last pass
}

// A verdict is all that a pass decides about a holder.
type verdict struct {
	dropped     int64
	atDiskLimit bool
	disk        Limit
	memory      Limit
}

func (h *rankedHolder) grow(bytes, memory int64) {
	h.Memory += memory
	switch h.kind {
	case cleanQueue:
		h.Spilled, h.Volatile = h.Spilled+bytes, h.Volatile+bytes/8
	case refusingQueue, retainedMessages, connectorQueue, link:
		h.Disk, h.Fixed = h.Disk+bytes, h.Fixed+bytes
	default:
		h.Disk += bytes
	}
}

func (h *rankedHolder) Evict(bytes int64) int64 {
	if h.verdict.dropped += bytes; h.Clean {
		h.Spilled -= bytes
	} else {
		h.Disk -= bytes
	}
	return bytes
}

func (h *rankedHolder) DropForQuota(bytes int64) Footprint {
	inMemory := max(bytes-h.Disk-h.Spilled, 0)
	h.Evict(bytes - inMemory)
	h.Volatile -= inMemory
	h.verdict.dropped += inMemory
	return h.Footprint
}

func (h *rankedHolder) CountAsMoved() Footprint { return h.Footprint }

// rankedStore is a node whose group "tenant" has a quota, unless that is 0.
type rankedStore struct {
	planner Planner
	tenant  Tenant
	quota   int64
	holders []*rankedHolder
}

// sum returns what the holders of a group have, or all holders for "*".
func (s *rankedStore) sum(group string) (f Footprint) {
	for _, h := range s.holders {
		if group == "*" || h.group == group {
			f.Add(h.Footprint)
		}
	}
	return f
}

func (s *rankedStore) plan(state State) (dropped int64) {
	c := NewCensus()
	if tenant := c.ClientGroup("tenant"); s.quota > 0 {
		tenant.Quota = &Quota{Tenant: &s.tenant, Max: s.quota, OnNode: s.quota, InCluster: s.quota, Nodes: 1, Complete: true}
	}
	c.ClientGroup("plant/")
	for _, h := range s.holders {
		var g *Group
		switch h.verdict = (verdict{}); h.kind {
		case stream, link:
			g = &Group{Stream: h.kind == stream}
			c.Groups = append(c.Groups, g)
		case connectorQueue, deadLetters:
			g = c.ConnectorGroup(h.group)
		default:
			g = c.ClientGroup(h.group)
		}
		g.Holders = append(g.Holders, Holder{Footprint: h.Footprint, Queue: h})
	}
	total := s.sum("*")
	state.Usable, state.Used, state.Spilled = rankedUsable, total.Disk, total.Spilled
	s.planner.Plan(c, &state)
	for _, g := range c.Groups {
		for _, h := range g.Holders {
			v := &h.Queue.(*rankedHolder).verdict
			v.atDiskLimit, v.disk, v.memory = h.AtDiskLimit, g.Disk, g.Memory
			dropped += v.dropped
		}
	}
	return dropped
}

const rankedUsable = 1 << 30

// newRankedStores returns a random store, and its twin without the clean queues. The durable holders have the same indexes in both.
func newRankedStores(r *rand.Rand) (with, without *rankedStore) {
	quota := r.Int64N(2) * (rankedUsable/4 + r.Int64N(rankedUsable/2))
	with, without = &rankedStore{quota: quota}, &rankedStore{quota: quota}
	clientGroup := func() string { return []string{"", "plant/", "tenant"}[r.IntN(3)] }
	for i := range 1 + r.IntN(10) {
		h := rankedHolder{kind: r.IntN(cleanQueue), group: clientGroup()}
		h.MayRefuse = h.kind == connectedQueue || h.kind == refusingQueue
		if h.kind >= stream {
			h.group = fmt.Sprint(i / 4) // so that a connector can have both of its holders
		}
		with.holders, without.holders = append(with.holders, new(h)), append(without.holders, new(h))
	}
	for range 1 + r.IntN(40) {
		with.holders = append(with.holders, &rankedHolder{Clean: true, kind: cleanQueue, group: clientGroup()})
	}
	return with, without
}

// Both stores accept the same messages for their durable holders.
func TestCleanQueuesGetOnlyWhatIsLeft(t *testing.T) {
	for seed := range uint64(300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			with, without := newRankedStores(r)
			durable := len(without.holders)
			for step := range int64(150) {
				bytes, memory := r.Int64N(rankedUsable/32), r.Int64N(1<<r.IntN(26))
				if i := r.IntN(durable); r.IntN(2) == 0 {
					with.holders[durable+r.IntN(len(with.holders)-durable)].grow(bytes, memory)
				} else if h := without.holders[i]; !h.verdict.atDiskLimit {
					h.grow(bytes, memory)
					with.holders[i].grow(bytes, memory)
				}
				// A stream leaves a sixteenth free, and so do the clean queues.
				total, tenant := with.sum("*"), with.sum("tenant")
				fits := total.Disk+total.Spilled <= rankedUsable-rankedUsable/16 && tenant.Charged().Size <= cmp.Or(with.quota, fair.Unlimited)

				pressure := r.IntN(3)
				state := State{Now: step * int64(time.Second), MemoryHigh: pressure > 0, MemoryCritical: pressure > 1}
				without.plan(state)
				if dropped := with.plan(state); fits && dropped > 0 {
					t.Fatalf("step %d: dropped %d bytes, although %+v fits", step, dropped, total)
				}
				for i, h := range without.holders {
					got, want := with.holders[i].verdict, h.verdict
					hasLessMemory := got.memory.Level < want.memory.Level
					if got.memory = want.memory; got != want || hasLessMemory {
						t.Fatalf("step %d: a holder of kind %d got %+v beside clean queues, and %+v without", step, h.kind, with.holders[i].verdict, want)
					}
				}
				if total := with.sum("*"); total.Spilled > SpillRoom(rankedUsable, total.Disk) {
					t.Fatalf("step %d: clean queues keep %d bytes beside %d durable ones", step, total.Spilled, total.Disk)
				}
				all, own := with.sum("tenant"), without.sum("tenant")
				clean := all.Charged().Size - own.Charged().Size
				if with.quota > 0 && clean > max(with.quota-own.Charged().Size, with.quota/8) {
					t.Fatalf("step %d: clean queues keep %d bytes of a quota of %d beside %+v", step, clean, with.quota, own)
				}
			}
		})
	}
}
