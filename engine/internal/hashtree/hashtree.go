// Package hashtree is what a node knows of a table so that it can be held against what another node has of it: sums
// over parts of it, by the hash of the key, and the keys that were deleted, so that no node brings back what it did not
// hear the end of.
package hashtree

import (
	"cmp"
	"container/heap"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
)

// Row is a row of the table: a pointer, nil for none. It does not change.
type Row interface {
	comparable
	Key() string
	Changed() hlc.Timestamp
	Size() int              // of the value, as other nodes are told
	Expired(now int64) bool // its time is over at now, ns since the epoch
	Place() *int32          // the tree's own
}

// Tree has parts of two sizes: buckets, whose sums nodes compare all the time, and leaves, which are listed where they
// differ. A change costs the hash of its key. The caller makes changes of one key one at a time.
type Tree[R Row] struct {
	mu         sync.Mutex // a leaf
	sums       [Buckets]uint64
	leaves     []leaf[R]
	tombstones map[string]*Tombstone
	oldest     tombstoneHeap
	bytes      int           // of tombstones
	limit      int           // of bytes: the oldest is forgotten
	floor      hlc.Timestamp // of those that were forgotten so, the greatest
}

const (
	// Buckets is the number of buckets, BucketLeaves that of the leaves of each.
	Buckets      = 256
	BucketLeaves = 64
	// Leaves is the number of all leaves, which are numbered by the upper leafBits of a hash.
	Leaves   = Buckets * BucketLeaves
	leafBits = 14

	// TombstoneTime is how long a deletion is remembered: a node that is away for longer may bring the row back.
	TombstoneTime = 24 * time.Hour
	// tombstoneBytes bounds what is remembered of them.
	tombstoneBytes = 64 << 20
	tombstoneSize  = 160 // of one, besides its key

	// soon is how much longer something has to last to be worth telling: nodes whose clocks differ would bring back
	// what has just expired.
	soon = int64(5 * time.Second)
)

// leaf is one part: rows, tombstones, and the sum of both.
type leaf[R Row] struct {
	sum        uint64
	rows       []R
	tombstones []*Tombstone
}

// Tombstone is the deletion of a row.
type Tombstone struct {
	Key     string
	Deleted hlc.Timestamp
	Stored  bool // for the caller

	slot     int    // in the leaf, from 0
	place    int    // in the heap; -1: it was forgotten, or the key has a row again
	position uint64 // see StoredAt
}

// Size is about what a tombstone takes, bytes.
func (c *Tombstone) Size() int64 { return int64(tombstoneSize + len(c.Key)) }

// due is when it is forgotten, ns since the epoch: the same on all nodes.
func (c *Tombstone) due() int64 { return c.Deleted.At() + int64(TombstoneTime) }

// tombstoneHeap has the earliest deletion on top. It implements heap.Interface.
type tombstoneHeap []*Tombstone

func (h tombstoneHeap) Len() int           { return len(h) }
func (h tombstoneHeap) Less(i, j int) bool { return h[i].Deleted.Compare(h[j].Deleted) < 0 }
func (h tombstoneHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].place, h[j].place = i, j
}
func (h *tombstoneHeap) Push(x any) {
	c := x.(*Tombstone)
	c.place = len(*h)
	*h = append(*h, c)
}
func (h *tombstoneHeap) Pop() any {
	old := *h
	c := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	c.place = -1
	return c
}

// New makes an empty tree.
func New[R Row]() *Tree[R] {
	return &Tree[R]{leaves: make([]leaf[R], Leaves), tombstones: map[string]*Tombstone{}, limit: tombstoneBytes}
}

// LeafOf gives the leaf of a hash.
func LeafOf(hash uint64) int { return int(hash >> (64 - leafBits)) }

// portion is what a row, or a tombstone, adds to sums.
func portion(hash uint64, s hlc.Timestamp) uint64 {
	return digest.Mix(hash ^ digest.Mix(s.Time^digest.Mix(s.Node)))
}

// Replace notes that now has taken the place of old, which has the same key; either may be nil.
func (l *Tree[R]) Replace(old, now R) {
	var none R
	l.mu.Lock()
	defer l.mu.Unlock()
	if old != none {
		if place := old.Place(); *place > 0 {
			hash := digest.Text(old.Key())
			leaf := &l.leaves[LeafOf(hash)]
			l.add(hash, -portion(hash, old.Changed()))
			last := leaf.rows[len(leaf.rows)-1]
			leaf.rows[*place-1], *last.Place() = last, *place
			leaf.rows[len(leaf.rows)-1] = none
			leaf.rows = leaf.rows[:len(leaf.rows)-1]
			*place = 0
		}
	}
	if now == none {
		return
	}
	key := now.Key()
	if c := l.tombstones[key]; c != nil {
		l.forget(c)
	}
	hash := digest.Text(key)
	leaf := &l.leaves[LeafOf(hash)]
	l.add(hash, portion(hash, now.Changed()))
	leaf.rows = append(leaf.rows, now)
	*now.Place() = int32(len(leaf.rows))
}

// add adds d to the sums of the parts with that hash. mu is held.
func (l *Tree[R]) add(hash, d uint64) {
	i := LeafOf(hash)
	l.leaves[i].sum += d
	l.sums[i/BucketLeaves] += d
}

// Delete notes the deletion of a key, whose row is out. It gives its tombstone, and those that are forgotten for it,
// which it may be itself.
func (l *Tree[R]) Delete(key string, s hlc.Timestamp) (c *Tombstone, over []*Tombstone) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.tombstones[key]; c != nil {
		l.forget(c)
	}
	hash := digest.Text(key)
	leaf := &l.leaves[LeafOf(hash)]
	c = &Tombstone{Key: key, Deleted: s, slot: len(leaf.tombstones)}
	leaf.tombstones = append(leaf.tombstones, c)
	l.add(hash, portion(hash, s))
	l.tombstones[key] = c
	heap.Push(&l.oldest, c)
	l.bytes += int(c.Size())
	for l.bytes > l.limit {
		first := l.oldest[0]
		l.forget(first)
		l.floor = first.Deleted
		over = append(over, first)
	}
	return c, over
}

// forget takes c out. mu is held.
func (l *Tree[R]) forget(c *Tombstone) {
	hash := digest.Text(c.Key)
	leaf := &l.leaves[LeafOf(hash)]
	l.add(hash, -portion(hash, c.Deleted))
	last := leaf.tombstones[len(leaf.tombstones)-1]
	leaf.tombstones[c.slot], last.slot = last, c.slot
	leaf.tombstones[len(leaf.tombstones)-1] = nil
	leaf.tombstones = leaf.tombstones[:len(leaf.tombstones)-1]
	delete(l.tombstones, c.Key)
	l.bytes -= int(c.Size())
	heap.Remove(&l.oldest, c.place)
}

// Deleted gives when a key was deleted; zero: that is not known.
func (l *Tree[R]) Deleted(key string) hlc.Timestamp {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.tombstones[key]; c != nil {
		return c.Deleted
	}
	return hlc.Timestamp{}
}

// Due gives a tombstone that may be forgotten at now, nil if there is none.
func (l *Tree[R]) Due(now int64) *Tombstone {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.oldest) > 0 && l.oldest[0].due() <= now {
		return l.oldest[0]
	}
	return nil
}

// Forget takes c out, unless that was done.
func (l *Tree[R]) Forget(c *Tombstone) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.place < 0 {
		return false
	}
	l.forget(c)
	return true
}

// StoredAt notes the position behind what the caller has stored of c.
func (l *Tree[R]) StoredAt(c *Tombstone, position uint64) {
	l.mu.Lock()
	c.position = position
	l.mu.Unlock()
}

// StoredBefore gives the tombstones that were stored at or before that position.
func (l *Tree[R]) StoredBefore(position uint64) (list []*Tombstone) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.oldest {
		if c.Stored && c.position <= position {
			list = append(list, c)
		}
	}
	return list
}

// Has reports whether r is in.
func (l *Tree[R]) Has(r R) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return *r.Place() > 0
}

// HasTombstone reports whether c was not forgotten.
func (l *Tree[R]) HasTombstone(c *Tombstone) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return c.place >= 0
}

// Forgets reports whether a deletion at s is not remembered here: it is too long ago, or there is too much.
func (l *Tree[R]) Forgets(s hlc.Timestamp, now int64) (over, full bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return TooOld(s, now+soon), s.Compare(l.floor) <= 0
}

// TooOld reports whether a deletion at s is not remembered at now any more.
func TooOld(s hlc.Timestamp, now int64) bool { return s.At()+int64(TombstoneTime) <= now }

// BucketSums reads the sums of all buckets.
func (l *Tree[R]) BucketSums() [Buckets]uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sums
}

// LeafSums reads the sums of the leaves of a bucket.
func (l *Tree[R]) LeafSums(bucket int) (sums [BucketLeaves]uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range sums {
		sums[i] = l.leaves[bucket*BucketLeaves+i].sum
	}
	return sums
}

// Entry is what a node tells of one key.
type Entry struct {
	Hash    uint64
	Changed hlc.Timestamp
	Size    uint32 // of the value
	Deleted bool
	Key     string // is not told
}

// Entries gives what there is in a leaf, by hash.
func (l *Tree[R]) Entries(leaf int, now int64) []Entry {
	l.mu.Lock()
	p := &l.leaves[leaf]
	list := make([]Entry, 0, len(p.rows)+len(p.tombstones))
	for _, r := range p.rows {
		if !r.Expired(now + soon) {
			key := r.Key()
			list = append(list, Entry{digest.Text(key), r.Changed(), uint32(r.Size()), false, key})
		}
	}
	for _, c := range p.tombstones {
		if c.due() <= now+soon {
			continue
		}
		list = append(list, Entry{digest.Text(c.Key), c.Deleted, 0, true, c.Key})
	}
	l.mu.Unlock()
	slices.SortFunc(list, func(a, b Entry) int { return cmp.Compare(a.Hash, b.Hash) })
	return list
}

// Find gives where the entry with that hash is, and whether there is one.
func Find(list []Entry, hash uint64) (int, bool) {
	return slices.BinarySearchFunc(list, hash, func(x Entry, hash uint64) int { return cmp.Compare(x.Hash, hash) })
}

const entrySize = 28

// AppendEntries writes entries as nodes tell them: hash, timestamp, and size with a bit for deletions, all little
// endian.
func AppendEntries(p []byte, list []Entry) []byte {
	for i := range list {
		x := &list[i]
		size := x.Size << 1
		if x.Deleted {
			size = 1
		}
		p = binary.LittleEndian.AppendUint64(p, x.Hash)
		p = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(p, x.Changed.Time), x.Changed.Node)
		p = binary.LittleEndian.AppendUint32(p, size)
	}
	return p
}

// ReadEntries reads what AppendEntries has written: entries of a leaf, in order.
func ReadEntries(p []byte, leaf int) (list []Entry, ok bool) {
	if len(p)%entrySize != 0 {
		return nil, false
	}
	list = make([]Entry, 0, len(p)/entrySize)
	last := uint64(0)
	for ; len(p) > 0; p = p[entrySize:] {
		x := Entry{
			Hash:    binary.LittleEndian.Uint64(p),
			Changed: hlc.Timestamp{Time: binary.LittleEndian.Uint64(p[8:]), Node: binary.LittleEndian.Uint64(p[16:])},
		}
		size := binary.LittleEndian.Uint32(p[24:])
		x.Size, x.Deleted = size>>1, size&1 != 0
		if LeafOf(x.Hash) != leaf || x.Hash < last || x.Changed.Time == 0 || x.Changed.Time >= hlc.MaxTime {
			return nil, false
		}
		last = x.Hash
		list = append(list, x)
	}
	return list, true
}
