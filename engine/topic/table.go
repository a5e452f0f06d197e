package topic

import (
	"hash/maphash"
	"math/bits"
	"sync/atomic"
)

// Keyed is the constraint on index values: a pointer whose Key method returns the name or filter that it is stored
// under. The key must never change.
type Keyed[T any] interface {
	*T
	Key() string
}

// shardBits is the number of hash bits that select the shard.
const shardBits = 8

// table is a hash table of pointers, with equality defined by the caller. Readers take no lock, and the owner
// serializes writers. The table is sharded so that growing copies only one shard, which is quick even with millions
// of entries.
type table[E any] struct {
	shards [1 << shardBits]atomic.Pointer[shard[E]]
}

// shard is an open-addressed table with groups of eight slots. The eight one-byte tags of a group share one word, so
// a miss reads only one word per group, and the tags of 100,000 entries fit in the CPU cache (see BenchmarkManyTopics
// in the engine). Each slot is filled only once. Its entry can then be replaced by an equal one, or deleted by
// storing nil.
type shard[E any] struct {
	tags    []atomic.Uint64
	entries []atomic.Pointer[E] // eight for each word of tags
	used    int                 // slots that have ever been filled; writers only
	live    int                 // filled slots that are not deleted; writers only
}

const (
	group    = 8
	tagLows  = 0x0101010101010101
	tagHighs = 0x8080808080808080 // set in every tag, so that 0 marks a slot that was never filled
)

// tagOf returns the tag of a hash, repeated in all eight bytes.
func tagOf(h uint64) uint64 { return (h&0x7f | 0x80) * tagLows }

// firstGroup returns the group at which probing for h starts.
func (s *shard[E]) firstGroup(h uint64) int {
	return int(h << shardBits >> 32 * uint64(len(s.tags)) >> 32)
}

// seed makes the hashes unpredictable, because clients choose the keys.
var seed = maphash.MakeSeed()

// hashOf hashes a key.
func hashOf[S text](key S) uint64 {
	if b, ok := any(key).([]byte); ok {
		return maphash.Bytes(seed, b)
	}
	return maphash.String(seed, string(key))
}

// get returns the entry with hash h for which is returns true, or nil.
func (t *table[E]) get(h uint64, is func(*E) bool) *E {
	if slot := t.find(h, is); slot != nil {
		return slot.Load()
	}
	return nil
}

// peek returns the first entry in h's first group that has a matching tag. That is probably the entry with hash h, if
// one exists. peek does not dereference the entry.
func (t *table[E]) peek(h uint64) *E {
	s := t.shards[h>>(64-shardBits)].Load()
	if s == nil {
		return nil
	}
	g := s.firstGroup(h)
	x := s.tags[g].Load() ^ tagOf(h)
	if hits := (x - tagLows) & ^x & tagHighs; hits != 0 {
		return s.entries[g*group+bits.TrailingZeros64(hits)/8].Load()
	}
	return nil
}

// find is like get, but returns the entry's slot. The slot becomes nil when the entry is removed.
func (t *table[E]) find(h uint64, is func(*E) bool) *atomic.Pointer[E] {
	s := t.shards[h>>(64-shardBits)].Load()
	if s == nil {
		return nil
	}
	tag := tagOf(h)
	for g := s.firstGroup(h); ; {
		word := s.tags[g].Load()
		// hits marks the bytes that equal the tag. A byte above a match can be a false positive, which is filters
		// out.
		x := word ^ tag
		for hits := (x - tagLows) & ^x & tagHighs; hits != 0; hits &= hits - 1 {
			slot := &s.entries[g*group+bits.TrailingZeros64(hits)/8]
			if e := slot.Load(); e != nil && is(e) {
				return slot
			}
		}
		if word&tagHighs != tagHighs {
			return nil
		}
		if g++; g == len(s.tags) {
			g = 0
		}
	}
}

// insert adds an entry that is not yet in the table. hash returns the hash of any entry. The caller serializes
// writers.
func (t *table[E]) insert(e *E, hash func(*E) uint64) {
	h := hash(e)
	at := &t.shards[h>>(64-shardBits)]
	s := at.Load()
	if s == nil || s.used >= len(s.entries)*13/16 {
		s = s.grow(hash)
		s.put(e, h)
		at.Store(s)
		return
	}
	s.put(e, h)
}

// put stores e in the first slot that was never filled. It stores the tag last, because readers check the tag first.
func (s *shard[E]) put(e *E, h uint64) {
	g := s.firstGroup(h)
	for s.tags[g].Load()&tagHighs == tagHighs {
		if g++; g == len(s.tags) {
			g = 0
		}
	}
	word := s.tags[g].Load()
	i := bits.TrailingZeros64(^word&tagHighs) / 8
	s.entries[g*group+i].Store(e)
	s.tags[g].Store(word | tagOf(h)&(0xff<<(8*i)))
	s.used++
	s.live++
}

// grow returns a copy of s without deleted slots and with room for 50% more entries.
func (s *shard[E]) grow(hash func(*E) uint64) *shard[E] {
	live := 0
	if s != nil {
		live = s.live
	}
	groups := live*3/13 + 1 // the copy grows again when 13/16 of its slots are used
	c := &shard[E]{tags: make([]atomic.Uint64, groups), entries: make([]atomic.Pointer[E], groups*group)}
	// Each key is a cache miss. Those overlap only if no atomic store comes between them.
	var entries [64]*E
	var hashes [len(entries)]uint64
	for from := 0; s != nil && from < len(s.entries); from += len(entries) {
		n := 0
		for i := from; i < min(from+len(entries), len(s.entries)); i++ {
			if e := s.entries[i].Load(); e != nil {
				entries[n], hashes[n] = e, hash(e)
				n++
			}
		}
		for i := range n {
			c.put(entries[i], hashes[i])
		}
	}
	return c
}

// remove deletes the entry in a slot from find. The caller serializes writers.
func (t *table[E]) remove(slot *atomic.Pointer[E], hash func(*E) uint64) {
	at := &t.shards[hash(slot.Load())>>(64-shardBits)]
	s := at.Load()
	slot.Store(nil)
	s.live--
	switch {
	case s.live == 0:
		at.Store(nil)
	case len(s.entries) > group && s.live < len(s.entries)/8:
		at.Store(s.grow(hash))
	}
}
