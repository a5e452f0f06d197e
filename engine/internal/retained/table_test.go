package retained

import (
	"maps"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hashtree"
	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
)

// journal is what a store would have: the payload of each topic, or "" for a tombstone.
type journal struct {
	records map[string]string
	held    int
	at      message.Position
}

func (j *journal) put(name, payload string) message.Position {
	j.records[name] = payload
	j.at++
	return j.at
}

func (j *journal) Put(n *Entry) message.Position {
	j.held++
	return j.put(n.Key(), string(n.Msg.Payload))
}

func (j *journal) End(name string)                                     { delete(j.records, name) }
func (j *journal) Release(*Entry)                                      { j.held-- }
func (j *journal) PutTombstone(c *hashtree.Tombstone) message.Position { return j.put(c.Key, "") }
func (j *journal) EndTombstone(c *hashtree.Tombstone)                  { j.End(c.Key) }
func (j *journal) CountEvicted()                                       {}

// timers counts the running timers.
type timers struct{ running int }

func (x *timers) Start()                   { x.running++ }
func (x *timers) Stop()                    { x.running-- }
func (x *timers) Instant(wall int64) int64 { return wall }

func newEntry(name, payload string, s hlc.Timestamp, x *timers) *Entry {
	n := &Entry{Msg: message.Keep(&message.Message{Topic: name, Payload: []byte(payload)}), Expiry: &Expiry{Timer: x}}
	n.Expiry.At.Store(1 << 62)
	message.StateOf(&n.Msg.Message).Stamp = s
	return n
}

func always(c Change) func(*Entry) (Change, bool) {
	return func(*Entry) (Change, bool) { return c, true }
}

// After any changes, the index, the tree, the journal and the timers agree.
func TestTableStaysInStep(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	table, j, x := NewTable(), &journal{records: map[string]string{}}, new(timers)
	table.KeepTree()
	want := map[string]string{}
	for i := range 2000 {
		name, stamp := strconv.Itoa(r.IntN(8)), hlc.Timestamp{Time: uint64(i + 1)}
		c, before := Change{Removed: stamp, Persist: r.IntN(4) > 0}, table.Get(name)
		delete(want, name)
		if r.IntN(3) > 0 {
			c.Entry, c.Persist = newEntry(name, strconv.Itoa(i), stamp, x), true
			want[name] = strconv.Itoa(i)
		} else if c.Persist || before == nil {
			c.Persist, want[name] = true, ""
		}
		if old := table.Apply(j, name, always(c)); old != before || old != nil && !old.IsRemoved() {
			t.Fatalf("change %d replaced %p, want %p marked as removed", i, old, before)
		}
		table.Apply(j, name, func(*Entry) (Change, bool) { return Change{}, false })
		if n := table.Get(name); n != c.Entry || table.Known(name, n) != stamp || n != nil && !table.Tree().Has(n) {
			t.Fatalf("change %d: the table has %p with the stamp %v, want %p with %v", i, n, table.Known(name, n), c.Entry, stamp)
		}
		if !maps.Equal(j.records, want) || j.held != table.Len() || x.running != table.Len() {
			t.Fatalf("change %d: the journal has %v, want %v; %d messages held and %d timers for %d entries", i, j.records, want, j.held, x.running, table.Len())
		}
	}
	table.SweepTombstones(j, 2*int64(hashtree.TombstoneTime), 100)
	if len(j.records) != table.Len() {
		t.Errorf("%d records for %d entries after the tombstones have expired", len(j.records), table.Len())
	}
}

func TestLateTreeHasReplicatedEntries(t *testing.T) {
	table, j, x := NewTable(), &journal{records: map[string]string{}}, new(timers)
	replicated, local := newEntry("a", "1", hlc.Timestamp{Time: 1}, x), newEntry("b", "2", hlc.Timestamp{}, x)
	table.Restore(replicated)
	table.Apply(j, "b", always(Change{Entry: local}))
	table.KeepTree()
	if l := table.Tree(); !l.Has(replicated) || l.Has(local) {
		t.Errorf("the tree has the replicated entry: %v, and the local one: %v", l.Has(replicated), l.Has(local))
	}
}

// Restaging an entry that has been replaced would bring it back after a restart.
func TestRestageSkipsReplacedAndRecentEntries(t *testing.T) {
	table, j, x := NewTable(), &journal{records: map[string]string{}}, new(timers)
	old, current := newEntry("a", "old", hlc.Timestamp{}, x), newEntry("a", "current", hlc.Timestamp{}, x)
	table.Apply(j, "a", always(Change{Entry: old, Persist: true}))
	table.Apply(j, "a", always(Change{Entry: current, Persist: true}))
	for range 2 {
		table.Restage(current, 2, j.Put)
		table.Restage(old, 2, j.Put)
	}
	if j.records["a"] != "current" || j.at != 3 {
		t.Errorf("the journal has %q after %d records, want the current message after 3", j.records["a"], j.at)
	}
}
