package engine

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/spaceplan"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/bytesize"
)

// This file tells operators who holds the space.

// Usage describes the largest users of an engine's disk and memory.
type Usage struct {
	At           time.Time // when it was measured
	Disk, Memory ResourceUsage

	groups map[string]groupUsage // of all clients
}

type groupUsage struct {
	bytes                   int64 // what counts for a quota
	retained, retainedBytes int64
}

// ResourceUsage describes the holders of disk or memory. All sizes are real sizes in bytes.
type ResourceUsage struct {
	Capacity int64 // what all holders share; 0 for memory, and for a store without a limit
	Used     int64 // what they have together
	// Groups and Holders have up to MaxUsageRows rows, largest first.
	Groups  []HolderGroup
	Holders []Holder
}

// MaxUsageRows is the length of the lists in a ResourceUsage.
const MaxUsageRows = 20

// A HolderGroup is a set of holders that get one fair share together.
type HolderGroup struct {
	// Name is the topic prefix of a tenant, or a mountpoint, and "" for all other clients. For a stream, a connector or a link to
	// another node, it is the kind and the name of that holder, such as "stream events".
	Name    string
	Bytes   int64
	Holders int
}

// The kinds of holders.
const (
	HolderClient    = "client"    // the queue and the subscriptions of a client
	HolderRetained  = "retained"  // the retained messages that a client has published
	HolderDelayed   = "delayed"   // the delayed messages that a client has published
	HolderStream    = "stream"    // the messages of a stream
	HolderConnector = "connector" // the queue of a sink, a bridge or a web hook
	HolderNode      = "node"      // the queue for another node, and its routes
)

// TombstonesHolder is the name of the holder of the kind [HolderRetained] that stands for the deleted retained messages of all clients.
const TombstonesHolder = "$tombstones"

// A Holder is something that takes disk or memory. A message that several holders share is divided among them.
type Holder struct {
	Kind     string
	Name     string // a client ID, the name of a stream or connector, or the ID of a node
	Group    string // see HolderGroup.Name
	Bytes    int64
	Messages int64
	Limited  bool // it has reached its fair share, so it drops or refuses messages
}

// String describes h for an alarm.
func (h Holder) String() string {
	name := h.Kind + " " + h.Name
	switch h.Kind {
	case HolderClient:
		name = fmt.Sprintf("client %.80q", h.Name)
	case HolderRetained, HolderDelayed:
		name = fmt.Sprintf("%s messages of client %.80q", h.Kind, h.Name)
	}
	if h.Kind == HolderRetained && h.Name == TombstonesHolder {
		name = "tombstones of deleted retained messages"
	}
	return fmt.Sprintf("%s (%s)", name, bytesize.Format(h.Bytes))
}

// Summary names the largest groups and holders in one sentence without a full stop, or returns "" if there are none.
func (u ResourceUsage) Summary() string {
	const named = 3
	var groups, holders []string
	for _, g := range u.Groups[:min(len(u.Groups), named)] {
		name := "clients without a mountpoint"
		if g.Name != "" {
			name = fmt.Sprintf("%.80q", g.Name)
		}
		groups = append(groups, fmt.Sprintf("%s (%s)", name, bytesize.Format(g.Bytes)))
	}
	for _, h := range u.Holders[:min(len(u.Holders), named)] {
		holders = append(holders, h.String())
	}
	switch {
	case holders == nil && groups == nil:
		return ""
	case holders == nil:
		return "the largest groups are " + strings.Join(groups, ", ")
	case len(groups) < 2:
		return "the largest space holders are " + strings.Join(holders, ", ")
	}
	return "the largest groups are " + strings.Join(groups, ", ") + ", and the largest space holders are " + strings.Join(holders, ", ")
}

// Usage returns the largest holders of disk and memory. Measuring visits all sessions, so the result may be a second old, and older on
// a node with many sessions.
func (e *Engine) Usage() Usage {
	return e.space.freshUsage()
}

func (sp *space) freshUsage() Usage {
	e := sp.e
	sp.mu.Lock()
	defer sp.mu.Unlock()
	if now := e.time(); sp.usage.Load() == nil || now >= sp.freshUntil {
		sp.usage.Store(sp.describe(sp.takeCensus(), false))
		sp.freshUntil = now + max(int64(time.Second), 20*(e.time()-now))
	}
	return *sp.usage.Load()
}

// describe summarizes a census. planned says that the holders that have reached their share are marked.
func (sp *space) describe(c *spaceplan.Census, planned bool) *Usage {
	e := sp.e
	u := &Usage{At: e.timeline.Time(e.time()), groups: make(map[string]groupUsage, len(c.ByName))}
	u.Disk.Capacity = e.usableDisk()
	var limited []Holder // the last pass knows that, and a plain measurement does not
	if last := e.space.usage.Load(); last != nil && !planned && e.space.limits.Load() != nil {
		limited = slices.Concat(last.Disk.Holders, last.Memory.Holders)
	}
	for _, g := range c.Groups {
		sum := g.Sum()
		u.Disk.addGroup(HolderGroup{g.Name, sum.Disk + sum.Spilled, len(g.Holders)})
		u.Memory.addGroup(HolderGroup{g.Name, sum.Memory, len(g.Holders)})
		if g.Clients {
			u.groups[g.Name] = groupUsage{sum.Charged().Size, g.Retained, g.RetainedBytes}
		}
		for _, h := range g.Holders {
			u.Disk.addHolder(Holder{h.Kind, h.Name, g.Name, h.Disk + h.Spilled, h.Messages, h.LosesMessages})
			u.Memory.addHolder(Holder{h.Kind, h.Name, g.Name, h.Memory, h.Messages, h.AtMemoryLimit})
		}
	}
	if tree := e.retainer.table.Tree(); tree != nil { // tombstones have a limit of their own, so the census leaves them out
		n, bytes := tree.Tombstones()
		u.Memory.Used += bytes
		u.Memory.addHolder(Holder{Kind: HolderRetained, Name: TombstonesHolder, Bytes: bytes, Messages: n})
	}
	for _, was := range limited {
		for _, rows := range [][]Holder{u.Disk.Holders, u.Memory.Holders} {
			if i := slices.IndexFunc(rows, func(h Holder) bool { return h.Kind == was.Kind && h.Name == was.Name }); i >= 0 && was.Limited {
				rows[i].Limited = true
			}
		}
	}
	return u
}

func (u *ResourceUsage) addGroup(g HolderGroup) {
	u.Used += g.Bytes
	u.Groups = insertLargest(u.Groups, g, func(g HolderGroup) int64 { return g.Bytes })
}

func (u *ResourceUsage) addHolder(h Holder) {
	u.Holders = insertLargest(u.Holders, h, func(h Holder) int64 { return h.Bytes })
}

// insertLargest adds x to a list of the largest rows, if it belongs there.
func insertLargest[T any](rows []T, x T, size func(T) int64) []T {
	if n := size(x); n <= 0 || len(rows) == MaxUsageRows && n <= size(rows[len(rows)-1]) {
		return rows
	}
	i, _ := slices.BinarySearchFunc(rows, size(x)-1, func(r T, n int64) int { return cmp.Compare(n, size(r)) })
	rows = slices.Insert(rows, i, x)
	return rows[:min(len(rows), MaxUsageRows)]
}

// minAlarmingBytes is the size below which the holders cannot be the reason why a disk is full.
const minAlarmingBytes = 512 << 10

const largestAreLimited = "the largest streams and queues drop their oldest messages, or reject new ones"

// report keeps the result of a pass for Usage, and updates the alarms. sp.mu is held.
func (sp *space) report(c *spaceplan.Census) {
	e := sp.e
	u := sp.describe(c, true)
	sp.usage.Store(u)
	sp.freshUntil = e.time() + int64(time.Second)
	for _, t := range e.tenants.all() {
		if g := c.ByName[t.topics]; g != nil {
			t.noteStorage(e, g.AtQuota)
		}
	}
	if !sp.planner.IsFilling() || u.Disk.Used < minAlarmingBytes || sp.isCrowdedOut() {
		e.alarms.Clear(alarm.StoreLargeQueues.ID())
		return
	}
	effect := "when it is nearly full, " + largestAreLimited
	if slices.ContainsFunc(u.Disk.Holders, func(h Holder) bool { return h.Limited }) {
		effect = largestAreLimited
	}
	e.alarms.Update(alarm.StoreLargeQueues.New(fmt.Sprintf("the store holds %s of the %s that it can share; %s; %s; "+
		"reconnect or delete their consumers, lower the limits of streams, or raise store.max_bytes",
		bytesize.Format(u.Disk.Used), bytesize.Format(u.Disk.Capacity), u.Disk.Summary(), effect)))
}

// notePoolLimit raises the alarm for a pool that has refused who. The tick clears it.
func (sp *space) notePoolLimit(pool string, l *ledger, who owner) {
	now := sp.e.time()
	if last := l.refusedAt.Swap(now); last != 0 && now-l.reportedAt.Load() < int64(5*time.Second) {
		return
	}
	l.reportedAt.Store(now)
	var largest owner
	var most amount
	l.each(func(o owner, a account) {
		if a.memory() > most.memory() {
			largest, most = o, a.amount
		}
	})
	total, _, _ := l.of(who)
	sp.e.alarms.Update(alarm.PoolLimit.NewFor(pool, fmt.Sprintf("client %.80q was refused; of the %d on this node, client %.80q has the most: %d",
		who.clientID, total.n, largest.clientID, most.n)))
}

// The subjects of the alarm for a pool.
const poolDelayed, poolReplays = "delayed_messages", "replay_subscriptions"

// tick does the periodic work.
func (sp *space) tick(now int64) {
	sp.check()
	sp.noteBorrowed()
	sp.reclaimer.tick(now)
	sp.e.links.followSpace(now)
	clearAlarm := func(pool string, l *ledger) {
		if at := l.refusedAt.Load(); at != 0 && now-at > int64(alarm.PoolLimit.Lifetime) && l.refusedAt.CompareAndSwap(at, 0) {
			sp.e.alarms.Clear(alarm.PoolLimit.IDFor(pool))
		}
	}
	clearAlarm(poolDelayed, &sp.delayed)
	clearAlarm(poolReplays, &sp.replays)
}
