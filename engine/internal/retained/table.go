// Package retained holds the last retained message of each topic [MQTT-3.3.1-5]. A [Table] keeps four things in step: the index by
// topic, the hash tree and tombstones with which nodes compare their messages, the records in the store, and the expiry timers.
//
// It decides nothing. Limits, stamps and what is persisted are the engine's choice.
package retained

import (
	"slices"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hashtree"
	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Table is safe for concurrent use. One lock serializes all changes, so the store sees those of a topic in order.
type Table struct {
	// TombstoneMemory is the limit for [hashtree.Tree.Limit]. It must not change once the table is in use.
	TombstoneMemory int64

	names any // an *index; naming that type here would make every importer of the engine compile its methods
	tree  atomic.Pointer[Tree]
}

// The methods that only call the index are not inlined. In another package, the compiler would move their arguments to the heap.
type index = topic.Names[Entry, *Entry]

// Tree is the hash tree with which nodes compare their retained messages.
type Tree struct{ hashtree.Index[*Entry] }

// A Journal stages the changes of a table. Except for Release, its methods are called with the table locked.
type Journal interface {
	Put(n *Entry) message.Position
	End(name string)
	Release(n *Entry) // undoes what Put has counted, once a later record has replaced that of n
	PutTombstone(c *hashtree.Tombstone) message.Position
	EndTombstone(c *hashtree.Tombstone)
	CountEvicted() // a tombstone has made room for a newer one
}

// chunk is the number of entries that a pass over the table handles at a time.
const chunk = 256

// NewTable returns an empty table without a tree.
func NewTable() *Table { return &Table{names: new(index)} }

// Len returns the number of entries.
func (t *Table) Len() int { return t.names.(*index).Len() }

// Get returns the entry of a topic, or nil.
//
//go:noinline
func (t *Table) Get(name string) *Entry { return t.names.(*index).Get(name) }

// Match is [topic.Names.Match].
//
//go:noinline
func (t *Table) Match(filter string, c topic.Cursor, limit int, dst []*Entry) ([]*Entry, topic.Cursor) {
	return t.names.(*index).Match(filter, c, limit, dst)
}

// MatchAny is [topic.Names.MatchAny].
//
//go:noinline
func (t *Table) MatchAny(filters []string, c topic.Cursor, limit int, dst []*Entry) ([]*Entry, topic.Cursor) {
	return t.names.(*index).MatchAny(filters, c, limit, dst)
}

// Range is [topic.Names.Range].
//
//go:noinline
func (t *Table) Range(first, end string, offset, limit int, dst []*Entry) ([]*Entry, int) {
	return t.names.(*index).Range(first, end, offset, limit, dst)
}

// Chunks yields all entries, a few at a time, with no lock held.
func (t *Table) Chunks(yield func([]*Entry) bool) {
	for cur := (topic.Cursor{}); !cur.Done(); {
		var found []*Entry
		if found, cur = t.names.(*index).All(cur, chunk, nil); !yield(found) {
			return
		}
	}
}

// Locked calls f with the entry of a topic, or nil, while the table cannot change.
//
//go:noinline
func (t *Table) Locked(name string, f func(*Entry)) {
	t.names.(*index).Update(name, func(n *Entry) *Entry {
		f(n)
		return n
	})
}

// Tree returns the hash tree, or nil before KeepTree.
func (t *Table) Tree() *Tree { return t.tree.Load() }

// KeepTree creates the hash tree, unless it exists, and adds the current entries to it.
func (t *Table) KeepTree() {
	if t.Tree() != nil { // a tree is large, and every new link asks for one
		return
	}
	tree := hashtree.New[*Entry]()
	tree.Limit(t.TombstoneMemory)
	l, created := &Tree{tree}, false
	t.Locked("$", func(*Entry) { created = t.tree.CompareAndSwap(nil, l) })
	if !created {
		return
	}
	for found := range t.Chunks {
		for _, v := range found {
			t.Locked(v.Key(), func(now *Entry) {
				if now != nil && !l.Has(now) {
					t.replaceInTree(nil, now)
				}
			})
		}
	}
}

// replaceInTree replaces old with n. Either may be nil. The table is locked.
func (t *Table) replaceInTree(old, n *Entry) {
	if n != nil && n.Changed() == (hlc.Timestamp{}) {
		n = nil
	}
	if l := t.Tree(); l != nil && (old != nil || n != nil) {
		l.Replace(old, n)
	}
}

// Known returns the stamp of the last known change to a topic, whose entry is old. The table is locked.
func (t *Table) Known(name string, old *Entry) hlc.Timestamp {
	if old != nil {
		return old.Changed()
	}
	if l := t.Tree(); l != nil {
		return l.Deleted(name)
	}
	return hlc.Timestamp{}
}

// A Change sets or removes the retained message of a topic.
type Change struct {
	Entry   *Entry        // nil removes the message
	Removed hlc.Timestamp // the stamp of a removal that leaves a tombstone, so that other nodes learn of it; otherwise zero
	Persist bool          // the entry or the tombstone is stored
}

// Apply makes the change that decide returns, if ok is set. decide gets the current entry of the topic, or nil, with the table locked.
// Apply returns the entry that it has replaced, or nil.
func (t *Table) Apply(j Journal, name string, decide func(old *Entry) (c Change, ok bool)) (replaced *Entry) {
	var added *Entry
	t.names.(*index).Update(name, func(old *Entry) *Entry {
		c, ok := decide(old)
		if !ok {
			return old
		}
		replaced, added = old, c.Entry
		t.replaceInTree(old, added)
		recorded := false // a new record has replaced that of old
		if added == nil {
			recorded = t.addTombstone(j, name, c)
		} else if recorded = c.Persist; recorded {
			added.at.Store(uint64(j.Put(added)))
			added.state.Or(stored)
		}
		if !recorded && old != nil && old.IsStored() {
			j.End(name)
		}
		return added
	})
	if replaced != nil {
		replaced.state.Or(removed)
		if replaced.IsStored() {
			j.Release(replaced)
		}
		if replaced.Expiry != nil {
			replaced.Expiry.Timer.Stop()
		}
	}
	if added != nil {
		added.startTimer()
	}
	return replaced
}

// addTombstone adds the tombstone of a removal, if it has one, and reports whether it has staged it. The table is locked.
func (t *Table) addTombstone(j Journal, name string, c Change) bool {
	l := t.Tree()
	if l == nil || c.Removed == (hlc.Timestamp{}) {
		return false
	}
	stone, evicted := l.Delete(name, c.Removed)
	endEvicted(j, evicted)
	if !c.Persist || !l.HasTombstone(stone) {
		return false
	}
	stone.Stored = true
	l.StoredAt(stone, uint64(j.PutTombstone(stone)))
	return true
}

func endEvicted(j Journal, evicted []*hashtree.Tombstone) {
	for _, c := range evicted {
		j.CountEvicted()
		if c.Stored {
			j.EndTombstone(c)
		}
	}
}

// SetExpiry replaces the stored entry old with n, which is the same message with an expiry, unless old has left the table.
func (t *Table) SetExpiry(old, n *Entry) {
	n.state.Store(stored)
	now := t.names.(*index).Update(old.Key(), func(now *Entry) *Entry {
		if now != old {
			return now
		}
		t.replaceInTree(old, n)
		return n
	})
	if now == n {
		n.startTimer()
	}
}

// Restore adds an entry that the store has already. The table is not shared yet.
func (t *Table) Restore(n *Entry) {
	n.state.Store(stored)
	t.replaceInTree(nil, n)
	t.names.(*index).Set(n.Key(), n)
	n.startTimer()
}

// RestoreTombstone adds and returns a tombstone that the store has at the given position. The table has a tree, and is not shared
// yet.
func (t *Table) RestoreTombstone(j Journal, name string, s hlc.Timestamp, at message.Position) *hashtree.Tombstone {
	l := t.Tree()
	c, evicted := l.Delete(name, s)
	c.Stored = true
	l.StoredAt(c, uint64(at))
	endEvicted(j, evicted)
	return c
}

// Restage calls put to stage n again, if n is still in the table and its record is not after the given position.
func (t *Table) Restage(n *Entry, before message.Position, put func(*Entry) message.Position) {
	if !n.IsStored() || message.Position(n.at.Load()) > before {
		return
	}
	t.Locked(n.Key(), func(now *Entry) {
		if now == n {
			n.at.Store(uint64(put(n)))
		}
	})
}

// RestageTombstones is Restage for all tombstones. It ends early if stopped returns true.
func (t *Table) RestageTombstones(before message.Position, put func(*hashtree.Tombstone) message.Position, stopped func() bool) {
	l := t.Tree()
	if l == nil {
		return
	}
	for some := range slices.Chunk(l.StoredBefore(uint64(before)), chunk) {
		for _, c := range some {
			t.Locked(c.Key, func(*Entry) {
				if l.HasTombstone(c) {
					l.StoredAt(c, uint64(put(c)))
				}
			})
		}
		if stopped() {
			return
		}
	}
}

// SweepTombstones removes up to most of the tombstones that have expired at the given wall time. The table has a tree.
func (t *Table) SweepTombstones(j Journal, wall int64, most int) {
	l := t.Tree()
	for range most {
		c := l.Due(wall)
		if c == nil {
			return
		}
		t.Locked(c.Key, func(*Entry) {
			if l.Forget(c) && c.Stored {
				j.EndTombstone(c)
			}
		})
	}
}
