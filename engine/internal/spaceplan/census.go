package spaceplan

import (
	"iter"

	"github.com/lacewing-mqtt/lacewing/engine/internal/fair"
)

// Footprint is what a holder takes, in bytes. A message that several holders share is divided among them.
type Footprint struct {
	Disk      int64 // without Spilled
	Spilled   int64 // in the pages of a clean session
	Fixed     int64 // the part of Disk that cannot be dropped
	Elsewhere int64 // in pages that are still on another node
	Memory    int64
	Messages  int64

	Volatile int64 // messages that are only in memory
	Pinned   int64 // the part of Volatile and Elsewhere that cannot be dropped
	Moved    int64 // the part of its size for a quota that belongs to another node's quota, because it has come from there

	MayRefuse bool // it rejects messages at its level, instead of only dropping old ones
	Clean     bool // it is a clean session that may drop messages, so it ranks below all other holders
}

// Add adds the sizes of x to f.
func (f *Footprint) Add(x Footprint) {
	f.Disk += x.Disk
	f.Spilled += x.Spilled
	f.Fixed += x.Fixed
	f.Elsewhere += x.Elsewhere
	f.Memory += x.Memory
	f.Messages += x.Messages
	f.Volatile += x.Volatile
	f.Pinned += x.Pinned
	f.Moved += x.Moved
}

// Charged returns what f counts for a quota.
func (f *Footprint) Charged() fair.Holder {
	return fair.Holder{Size: f.Disk + f.Spilled + f.Elsewhere + f.Volatile, Fixed: f.Fixed + f.Pinned}
}

// A Queue is a holder from which messages can be taken. Its value is comparable, and is the same in each pass.
type Queue interface {
	// Evict drops the oldest messages that take about that many bytes of the store, and returns how many it has freed.
	Evict(bytes int64) (freed int64)
	// DropForQuota is Evict for the bytes that count for a quota. It returns what is left.
	DropForQuota(bytes int64) Footprint
	// CountAsMoved makes all that the queue has count as Footprint.Moved, and returns the result.
	CountAsMoved() Footprint
}

// A Holder is something that takes space: a session, or the retained or delayed messages of one publisher.
type Holder struct {
	Footprint
	Kind, Name string // for reports
	Queue      Queue  // may be nil if nothing can be dropped

	// Set by Plan.
	LosesMessages bool // it drops or refuses messages for lack of disk
	AtDiskLimit   bool // it has reached the level of its group on disk
	AtMemoryLimit bool // it has reached the level of its group in memory
}

// A Group is the clients of a tenant or a mountpoint, all other clients, or one stream, connector or link.
type Group struct {
	Name      string
	Clients   bool
	Tenant    bool   // its clients belong to a tenant
	Connector bool   // its holders are the queue of a connector, which is fixed, and its dead letters
	Stream    bool   // its only holder is a stream
	Quota     *Quota // set if it has a storage quota
	Holders   []Holder
	// Sessions without their content, and the messages of small publishers, each count as one holder. Otherwise a client could
	// evade the rule by changing its ID.
	Sessions, Messages      Footprint
	Retained, RetainedBytes int64

	// Set by Plan.
	GroupLimits
	AtQuota bool
}

// all yields the holders of g, and then Sessions and Messages, which each count as one holder.
func (g *Group) all(yield func(*Footprint) bool) {
	for i := range g.Holders {
		if !yield(&g.Holders[i].Footprint) {
			return
		}
	}
	if yield(&g.Sessions) {
		yield(&g.Messages)
	}
}

// durable is all without the clean sessions.
func (g *Group) durable(yield func(*Footprint) bool) {
	for f := range g.all {
		if !f.Clean && !yield(f) {
			return
		}
	}
}

// Sum returns what g takes.
func (g *Group) Sum() Footprint { return sumOf(g.all) }

func sumOf(holders iter.Seq[*Footprint]) (f Footprint) {
	for x := range holders {
		f.Add(*x)
	}
	return f
}

// A Census is the result of measuring all holders.
type Census struct {
	Groups         []*Group
	ByName         map[string]*Group // the groups of clients
	RetainedMemory int64

	connectors map[string]*Group
	total      Footprint // at the start of Plan
}

// NewCensus returns a census that has only the empty group of the clients without a mountpoint.
func NewCensus() *Census {
	c := &Census{ByName: map[string]*Group{}, connectors: map[string]*Group{}}
	c.ClientGroup("")
	return c
}

// ClientGroup returns the group of clients with the given name, and adds it if necessary.
func (c *Census) ClientGroup(name string) *Group {
	g := c.ByName[name]
	if g == nil {
		g = &Group{Name: name, Clients: true}
		c.ByName[name] = g
		c.Groups = append(c.Groups, g)
	}
	return g
}

// ConnectorGroup returns the group of the named connector, and adds it if necessary.
func (c *Census) ConnectorGroup(name string) *Group {
	g := c.connectors[name]
	if g == nil {
		g = &Group{Name: name, Connector: true}
		c.connectors[name] = g
		c.Groups = append(c.Groups, g)
	}
	return g
}

// RoomForPeers returns the size beyond which a client of another node must not grow what is copied to this one, or 0 for no limit.
func (c *Census) RoomForPeers() (room int64) {
	for _, g := range c.ByName {
		if g.Quota == nil { // each node applies the quotas itself
			room = max(room, min(g.Disk.Level, g.Memory.Level), 1)
		}
	}
	if room == fair.Unlimited {
		return 0
	}
	return room
}
