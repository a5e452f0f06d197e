package engine

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/spaceplan"
)

// This file has the pass that measures all holders, and applies the limits that package spaceplan derives from the result.

type footprint = spaceplan.Footprint

// takeCensus measures all holders. No lock other than sp.mu is held.
func (sp *space) takeCensus() *spaceplan.Census {
	e, c := sp.e, spaceplan.NewCensus()
	now := e.time()
	sp.reclaimer.beginCensus()
	for _, t := range e.tenants.all() {
		c.ClientGroup(t.topics)
	}
	for some := e.sessions.chunkFrom(""); len(some) > 0; some = e.sessions.chunkFrom(some[len(some)-1].clientID + "\x00") {
		for _, s := range some {
			h := spaceplan.Holder{Queue: plannedQueue{s}}
			h.Kind, h.Name = s.holderName()
			var group string
			s.view(func(v sessionView) {
				h.Footprint, group = v.footprint(), v.group()
				sp.reclaimer.note(s, v, &h.Footprint, now)
				if s.kind == kindLink {
					s.divideLink(v, c, &h)
				}
			})
			if s.kind == kindOutbox {
				g := c.ConnectorGroup(group)
				g.Holders = append(g.Holders, h)
				continue
			}
			if !s.kind.has(isClient) {
				c.Groups = append(c.Groups, &spaceplan.Group{Name: group, Stream: h.Kind == HolderStream, Holders: []spaceplan.Holder{h}})
				continue
			}
			g := c.ClientGroup(group)
			g.Holders = append(g.Holders, h)
			g.Sessions.Add(s.ownFootprint())
		}
	}
	retained := addMessages(c, &sp.retained, HolderRetained, e.retainer.persists(e.retainer.options.Load()))
	c.RetainedMemory = retained.memory()
	addMessages(c, &sp.delayed, HolderDelayed, true)
	for _, g := range c.Groups {
		g.Tenant = tenantPrefixOf(g.Name) != ""
	}
	return c
}

// divideLink gives the tenants their parts of h, which is the link s. The quota of the node that is down will cover those messages.
func (s *Session) divideLink(v sessionView, c *spaceplan.Census, h *spaceplan.Holder) {
	for prefix, f := range s.queuedForTenants(v) {
		h.Disk = max(h.Disk-f.Disk, 0)
		h.Memory = max(h.Memory-f.Memory, 0)
		h.Messages = max(h.Messages-f.Messages, 0)
		h.Fixed = h.Disk
		f.Moved = f.Disk
		g := c.ClientGroup(prefix)
		g.Holders = append(g.Holders, spaceplan.Holder{Footprint: f, Kind: h.Kind, Name: h.Name})
	}
}

// smallPublisherFraction is the denominator of the part of a pool below which a publisher is no holder of its own.
const smallPublisherFraction = 256

// addMessages adds the accounts of a ledger, and returns their sum.
func addMessages(c *spaceplan.Census, l *ledger, kind string, stored bool) amount {
	total, _, _ := l.of(owner{})
	l.each(func(o owner, a account) {
		g := c.ClientGroup(cmp.Or(o.group, mountpointIn(c.ByName, a.topic)))
		f := footprint{Memory: a.memory(), Messages: a.n}
		if stored {
			f.Disk, f.Fixed = a.disk(), a.disk()
		} else {
			f.Volatile, f.Pinned = a.disk(), a.disk()
		}
		if kind == HolderRetained {
			g.Retained += a.n
			g.RetainedBytes += a.disk()
		}
		if f.Memory < total.memory()/smallPublisherFraction {
			g.Messages.Add(f)
		} else {
			g.Holders = append(g.Holders, spaceplan.Holder{Footprint: f, Kind: kind, Name: o.clientID})
		}
	})
	return total
}

// mountpointIn returns the longest key of groups that ends in a slash and begins a topic, or "".
func mountpointIn[G any](groups map[string]*G, topic string) string {
	for i := len(topic); i >= 0 && len(groups) > 1; {
		if i = strings.LastIndexByte(topic[:i], '/'); groups[topic[:i+1]] != nil {
			return topic[:i+1]
		}
	}
	return ""
}

// measure is one pass. It sets the limits for the given memory pressure. sp.mu is held.
func (sp *space) measure(pressure MemoryPressure) {
	e := sp.e
	wasCrowdedOut := sp.isCrowdedOut() // other files may come or go during the pass, and usable must not be seen without its cause
	began, used, usable := e.time(), e.durableDisk(), e.usableDisk()
	c := sp.takeCensus()
	sp.addQuotas(c)
	pressed := sp.pressed.Swap(false)
	protected, givesWay := sp.protectedDisk()
	state := &spaceplan.State{
		Now:            e.time(),
		Usable:         usable,
		Used:           min(used, e.durableDisk()),
		Spilled:        e.pager.clean.onDisk.Load(),
		SessionSize:    sizeSession,
		Adopted:        sp.adopted.Load(),
		NearlyFull:     sp.nearlyFull.Load(),
		Displaced:      wasCrowdedOut || sp.isCrowdedOut(),
		WasFull:        pressed,
		Rejecting:      pressed && givesWay,
		Protected:      protected,
		Draining:       e.draining.Load(),
		Restoring:      e.hold.Load() != nil && e.refusesClients(),
		Clustered:      e.links.on.Load(),
		MemoryHigh:     pressure != MemoryNormal,
		MemoryCritical: pressure == MemoryCritical,
	}
	limits, next := sp.planner.Plan(c, state)
	sp.reclaimSessions(c, state)
	for _, g := range c.Groups {
		bindSessions(g)
	}
	sp.limits.Store(limits)
	sp.report(c)
	e.links.refusals.setRoom(e, c.RoomForPeers())
	sp.schedule(e.usedDisk(), next.Step, next.Interval, time.Duration(e.time()-began))
}

// plannedQueue implements [spaceplan.Queue].
type plannedQueue struct{ s *Session }

func (q plannedQueue) DropForQuota(bytes int64) (left footprint) {
	q.s.dropOldest(bytes, true)
	q.s.view(func(v sessionView) { left = v.footprint() })
	return left
}

func (q plannedQueue) CountAsMoved() (f footprint) {
	q.s.view(func(v sessionView) {
		v.countAsMoved()
		f = v.footprint()
	})
	return f
}

func (q plannedQueue) Evict(bytes int64) (freed int64) {
	s := q.s
	if s.kind != kindStream {
		return s.dropOldest(bytes, false)
	}
	var limit streamLimit
	s.view(func(v sessionView) { limit.before, freed = v.offsetAfter(bytes) })
	if _, err := s.trimStream(s.e.ctx, limit); err != nil {
		if !errors.Is(err, errStreamMoving) {
			s.e.streams.logFailure("cannot shorten a stream", s.streamName(), err)
		}
		return 0
	}
	return freed
}

// bindSessions passes the limits of g to those of its sessions that have reached them.
func bindSessions(g *spaceplan.Group) {
	for i := range g.Holders {
		h := &g.Holders[i]
		q, isSession := h.Queue.(plannedQueue)
		if !isSession {
			continue
		}
		if h.AtDiskLimit || h.AtMemoryLimit || q.s.bound.Load() != nil {
			q.s.view(func(v sessionView) { v.bind(h.AtDiskLimit, h.AtMemoryLimit, &g.GroupLimits) })
		}
		if h.AtDiskLimit {
			q.s.e.links.refusals.watch(q.s, 0)
		}
	}
}

// The memory of a session with its connection, and of a subscription and a replay without their filters, in bytes.
const sessionMemory, subscriptionMemory, replayMemory = 1536, 350, 1300

// ownFootprint returns what s takes without its subscriptions and messages.
func (s *Session) ownFootprint() footprint {
	f := footprint{Memory: sessionMemory}
	if s.persisted.Load() != nil {
		f.Disk, f.Fixed = sizeSession, sizeSession
	}
	return f
}

// subscriptionBytes returns the memory of the subscriptions of s.
func (s *Session) subscriptionBytes() int64 {
	bytes := int64(s.subs.len.Load())*subscriptionMemory + s.subs.nameBytes()
	if s.kind == kindLink {
		bytes += s.link.routes.bytes.Load()
	}
	return bytes
}

// slotFootprint returns a delivery's part of what it and its message take.
func slotFootprint(p *slot) (f footprint) {
	f.Memory = queue.SlotSize
	if p.Msg != nil {
		f.Memory += int64(p.Msg.Memory()+queue.DeliveryOverhead-queue.SlotSize) / int64(max(p.Msg.Refs(), 1))
	}
	if p.Seq != 0 {
		f.Disk = sizeDelivery
		if p.Msg != nil {
			f.Disk += storedSize(&p.Msg.Message) / p.Msg.Sharers()
		}
	} else {
		f.Volatile = f.Memory
	}
	return f
}

// byPriority returns pages in the order in which they are dropped.
func byPriority(q *queue.Queue) []*page {
	return slices.SortedStableFunc(q.AllPages(), func(x, y *page) int { return cmp.Compare(x.Priority, y.Priority) })
}
