package topic

import (
	"hash/maphash"
	"math/bits"
	"sync/atomic"
)

// Keyed is what an index holds: pointers that say themselves under which name or filter they stand there. The answer
// does not change.
type Keyed[T any] interface {
	*T
	Key() string
}

// shardBits is how many bits of a hash choose the shard.
const shardBits = 8

// table is a hash table of pointers; what is equal is its user's business. Readers take no lock; writers are serialised
// by the owner of the table. It is cut into shards so that growing, which copies the places of a shard, is short work
// also among millions.
type table[E any] struct {
	shards [1 << shardBits]atomic.Pointer[shard[E]]
}

// shard is one generation of a shard: open addressing in groups of eight places, whose tags are one word. So a search
// for what is not there reads a word for each group and nothing else, and the words of 100 000 entries fit into the
// processor's cache (BenchmarkManyTopics of the engine). A place gets an entry once in the life of the generation; then
// the entry may be replaced by an equal one, or buried: nil.
type shard[E any] struct {
	tags    []atomic.Uint64
	entries []atomic.Pointer[E] // eight for each word of tags
	used    int                 // places that have had an entry; writers only
	live    int                 // of these, not buried; writers only
}

const (
	group    = 8
	tagLows  = 0x0101010101010101
	tagHighs = 0x8080808080808080 // set in each tag, so that 0 stands for a place that never had an entry
)

// tagOf gives the tag of a hash in all eight bytes.
func tagOf(h uint64) uint64 { return (h&0x7f | 0x80) * tagLows }

// home is the first group of a hash.
func (s *shard[E]) home(h uint64) int {
	return int(h << shardBits >> 32 * uint64(len(s.tags)) >> 32)
}

// seed makes the hashes unpredictable: strangers choose the keys.
var seed = maphash.MakeSeed()

// hashOf hashes a key.
func hashOf[S text](key S) uint64 {
	if b, ok := any(key).([]byte); ok {
		return maphash.Bytes(seed, b)
	}
	return maphash.String(seed, string(key))
}

// get gives the entry with that hash for which is says so, or nil.
func (t *table[E]) get(h uint64, is func(*E) bool) *E {
	if place := t.find(h, is); place != nil {
		return place.Load()
	}
	return nil
}

// peek gives an entry that has the tag of h where one with that hash is looked for first: most likely it, if there is
// any. It does not look at the entry.
func (t *table[E]) peek(h uint64) *E {
	s := t.shards[h>>(64-shardBits)].Load()
	if s == nil {
		return nil
	}
	g := s.home(h)
	x := s.tags[g].Load() ^ tagOf(h)
	if hits := (x - tagLows) & ^x & tagHighs; hits != 0 {
		return s.entries[g*group+bits.TrailingZeros64(hits)/8].Load()
	}
	return nil
}

// find is get for the place of the entry, which loses it when it is taken out.
func (t *table[E]) find(h uint64, is func(*E) bool) *atomic.Pointer[E] {
	s := t.shards[h>>(64-shardBits)].Load()
	if s == nil {
		return nil
	}
	tag := tagOf(h)
	for g := s.home(h); ; {
		word := s.tags[g].Load()
		// The high bits of bytes that equal the tag; one above such a byte may be wrong, and is looked at in vain.
		x := word ^ tag
		for hits := (x - tagLows) & ^x & tagHighs; hits != 0; hits &= hits - 1 {
			place := &s.entries[g*group+bits.TrailingZeros64(hits)/8]
			if e := place.Load(); e != nil && is(e) {
				return place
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

// insert adds an entry that is not in the table. hash gives the hash of any entry. The caller excludes other writers.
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

// put stores e in the first place that never had an entry. The tag goes last, because a reader looks at it first.
func (s *shard[E]) put(e *E, h uint64) {
	g := s.home(h)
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

// grow gives a copy of s without the buried places and with room for half as many entries again.
func (s *shard[E]) grow(hash func(*E) uint64) *shard[E] {
	live := 0
	if s != nil {
		live = s.live
	}
	groups := live*3/13 + 1 // 13 of 16 places will be used when it grows again
	c := &shard[E]{tags: make([]atomic.Uint64, groups), entries: make([]atomic.Pointer[E], groups*group)}
	if s != nil {
		for i := range s.entries {
			if e := s.entries[i].Load(); e != nil {
				c.put(e, hash(e))
			}
		}
	}
	return c
}

// remove takes out the entry in a place that find gave. The caller excludes other writers.
func (t *table[E]) remove(place *atomic.Pointer[E], hash func(*E) uint64) {
	at := &t.shards[hash(place.Load())>>(64-shardBits)]
	s := at.Load()
	place.Store(nil)
	s.live--
	switch {
	case s.live == 0:
		at.Store(nil)
	case len(s.entries) > group && s.live < len(s.entries)/8:
		at.Store(s.grow(hash))
	}
}
