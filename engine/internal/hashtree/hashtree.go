// Package hashtree lets two nodes find the differences between their copies of a table (anti-entropy). It keeps
// checksums over ranges of the key hash. It also keeps tombstones for deleted keys, so that a node that missed a
// deletion cannot restore the row.
package hashtree

import (
	"cmp"
	"container/heap"
	"encoding/binary"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
)

// Row is a pointer to an immutable row of the table. Nil means no row.
type Row interface {
	comparable
	Key() string
	Changed() hlc.Timestamp
	Size() int              // the size of the value, as reported to other nodes
	Expired(now int64) bool // whether the row has expired at now, in Unix nanoseconds
	Place() *int32          // a field in which the tree stores the row's position
}

// Tree is a two-level hash tree. Nodes regularly compare the checksums of the buckets, and list the entries of the
// leaves that differ. A change costs one hash of its key. The caller must serialize changes to the same key.
type Tree[R Row] struct {
	mu         sync.Mutex // no other lock is acquired while it is held
	sums       [Buckets]uint64
	leaves     [Buckets]*[BucketLeaves]leaf[R] // allocated on first use, since all of them take a megabyte
	tombstones map[string]*Tombstone
	oldest     tombstoneHeap
	bytes      int           // memory used by tombstones
	limit      int           // when bytes exceeds it, the oldest tombstone is evicted
	floor      hlc.Timestamp // the newest deletion that was evicted
}

const (
	// Buckets is the number of buckets, and BucketLeaves is the number of leaves in each.
	Buckets      = 256
	BucketLeaves = 64
	// Leaves is the total number of leaves. The upper leafBits bits of a hash select the leaf.
	Leaves   = Buckets * BucketLeaves
	leafBits = 14

	// TombstoneTime is how long a deletion is remembered at least.
	TombstoneTime = 24 * time.Hour
	// tombstoneBytes limits the memory used by tombstones.
	tombstoneBytes = 64 << 20
	tombstoneSize  = 160 // bytes per tombstone, excluding its key

	// expiryMargin is the remaining lifetime below which an entry is not copied to other nodes. Without it, a node
	// with a slower clock would restore entries that have just expired.
	expiryMargin = int64(5 * time.Second)
)

// leaf holds the rows and tombstones of one hash range, and their checksum.
type leaf[R Row] struct {
	sum        uint64
	rows       []R
	tombstones []*Tombstone
}

// Tombstone records the deletion of a row.
type Tombstone struct {
	Key     string
	Deleted hlc.Timestamp
	Stored  bool // set by the caller once the tombstone is persisted

	slot     int    // index in the leaf's tombstones
	place    int    // index in the heap, or -1 once removed
	position uint64 // see StoredAt
}

// Size returns the approximate memory use of the tombstone in bytes.
func (c *Tombstone) Size() int64 { return int64(tombstoneSize + len(c.Key)) }

// due returns when the tombstone expires, in Unix nanoseconds. It is the same on all nodes.
func (c *Tombstone) due() int64 { return c.Deleted.At() + int64(TombstoneTime) }

// tombstoneHeap is a min-heap ordered by deletion time. It implements heap.Interface.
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

// Index is the interface of [Tree]. A struct that holds a tree through it spares its importers from compiling the tree.
type Index[R Row] interface {
	Replace(old, now R)
	Delete(key string, s hlc.Timestamp) (c *Tombstone, over []*Tombstone)
	Deleted(key string) hlc.Timestamp
	Due(now int64) *Tombstone
	Forget(c *Tombstone) bool
	StoredAt(c *Tombstone, position uint64)
	StoredBefore(position uint64) (list []*Tombstone)
	Has(r R) bool
	HasTombstone(c *Tombstone) bool
	Forgets(s hlc.Timestamp, now int64) (over, full bool)
	Tombstones() (n, bytes int64)
	BucketSums() [Buckets]uint64
	LeafSums(bucket int) (sums [BucketLeaves]uint64)
	Entries(leaf int, now int64) []Entry
}

// New returns an empty tree.
func New[R Row]() *Tree[R] {
	return &Tree[R]{tombstones: map[string]*Tombstone{}, limit: tombstoneBytes}
}

// Limit lowers the memory for the tombstones of a new tree, unless bytes is 0.
func (l *Tree[R]) Limit(bytes int64) {
	if bytes > 0 {
		l.limit = int(min(bytes, tombstoneBytes))
	}
}

// Tombstones returns the number of tombstones and their approximate memory use.
func (l *Tree[R]) Tombstones() (n, bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return int64(len(l.oldest)), int64(l.bytes)
}

// LeafOf returns the leaf of a hash.
func LeafOf(hash uint64) int { return int(hash >> (64 - leafBits)) }

// portion returns the contribution of a row or tombstone to the checksums.
func portion(hash uint64, s hlc.Timestamp) uint64 {
	return digest.Mix(hash ^ digest.Mix(s.Time^digest.Mix(s.Node)))
}

// Replace records that the row now replaces the row old, which has the same key. Either may be nil.
func (l *Tree[R]) Replace(old, now R) {
	var none R
	l.mu.Lock()
	defer l.mu.Unlock()
	if old != none {
		if place := old.Place(); *place > 0 {
			hash := digest.Text(old.Key())
			leaf := l.leaf(LeafOf(hash))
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
	leaf := l.leaf(LeafOf(hash))
	l.add(hash, portion(hash, now.Changed()))
	leaf.rows = append(leaf.rows, now)
	*now.Place() = int32(len(leaf.rows))
}

// leaf returns the leaf with the index i. mu is held.
func (l *Tree[R]) leaf(i int) *leaf[R] {
	bucket := &l.leaves[i/BucketLeaves]
	if *bucket == nil {
		*bucket = new([BucketLeaves]leaf[R])
	}
	return &(*bucket)[i%BucketLeaves]
}

// add adds d to the checksums of the leaf and the bucket for hash. mu is held.
func (l *Tree[R]) add(hash, d uint64) {
	i := LeafOf(hash)
	l.leaf(i).sum += d
	l.sums[i/BucketLeaves] += d
}

// Delete records the deletion of key, whose row must already have been removed with Replace. It returns the new
// tombstone and the tombstones evicted to make room, which may include the new one.
func (l *Tree[R]) Delete(key string, s hlc.Timestamp) (c *Tombstone, over []*Tombstone) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.tombstones[key]; c != nil {
		l.forget(c)
	}
	hash := digest.Text(key)
	leaf := l.leaf(LeafOf(hash))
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

// forget removes c. mu is held.
func (l *Tree[R]) forget(c *Tombstone) {
	hash := digest.Text(c.Key)
	leaf := l.leaf(LeafOf(hash))
	l.add(hash, -portion(hash, c.Deleted))
	last := leaf.tombstones[len(leaf.tombstones)-1]
	leaf.tombstones[c.slot], last.slot = last, c.slot
	leaf.tombstones[len(leaf.tombstones)-1] = nil
	leaf.tombstones = leaf.tombstones[:len(leaf.tombstones)-1]
	delete(l.tombstones, c.Key)
	l.bytes -= int(c.Size())
	heap.Remove(&l.oldest, c.place)
}

// Deleted returns when key was deleted, or the zero Timestamp if it has no tombstone.
func (l *Tree[R]) Deleted(key string) hlc.Timestamp {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.tombstones[key]; c != nil {
		return c.Deleted
	}
	return hlc.Timestamp{}
}

// Due returns a tombstone that has expired at now, or nil.
func (l *Tree[R]) Due(now int64) *Tombstone {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.oldest) > 0 && l.oldest[0].due() <= now {
		return l.oldest[0]
	}
	return nil
}

// Forget removes c and reports whether it was still in the tree.
func (l *Tree[R]) Forget(c *Tombstone) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.place < 0 {
		return false
	}
	l.forget(c)
	return true
}

// StoredAt records the journal position that follows the persisted copy of c.
func (l *Tree[R]) StoredAt(c *Tombstone, position uint64) {
	l.mu.Lock()
	c.position = position
	l.mu.Unlock()
}

// StoredBefore returns the tombstones that were persisted at or before position.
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

// Has reports whether r is in the tree.
func (l *Tree[R]) Has(r R) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return *r.Place() > 0
}

// HasTombstone reports whether c is still in the tree.
func (l *Tree[R]) HasTombstone(c *Tombstone) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return c.place >= 0
}

// Forgets reports why a deletion at s would have no tombstone here. over means that it has expired, and full means
// that it is no newer than an evicted tombstone.
func (l *Tree[R]) Forgets(s hlc.Timestamp, now int64) (over, full bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return TooOld(s, now+expiryMargin), s.Compare(l.floor) <= 0
}

// TooOld reports whether the tombstone for a deletion at s has expired at now.
func TooOld(s hlc.Timestamp, now int64) bool { return s.At()+int64(TombstoneTime) <= now }

// BucketSums returns the checksums of all buckets.
func (l *Tree[R]) BucketSums() [Buckets]uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sums
}

// LeafSums returns the checksums of the leaves in a bucket.
func (l *Tree[R]) LeafSums(bucket int) (sums [BucketLeaves]uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if leaves := l.leaves[bucket]; leaves != nil {
		for i := range sums {
			sums[i] = leaves[i].sum
		}
	}
	return sums
}

// Entry is what a node reports about one key.
type Entry struct {
	Hash    uint64
	Changed hlc.Timestamp
	Size    uint32 // of the value
	Deleted bool
	Key     string // not sent to other nodes
}

// Entries returns the entries of a leaf, sorted by hash. A row that is about to expire appears as the deletion of all
// earlier rows.
func (l *Tree[R]) Entries(leaf int, now int64) []Entry {
	l.mu.Lock()
	p := l.leaf(leaf)
	list := make([]Entry, 0, len(p.rows)+len(p.tombstones))
	for _, r := range p.rows {
		if key := r.Key(); !r.Expired(now + expiryMargin) {
			list = append(list, Entry{digest.Text(key), r.Changed(), uint32(r.Size()), false, key})
		} else if before := r.Changed().Previous(); before != (hlc.Timestamp{}) {
			list = append(list, Entry{digest.Text(key), before, 0, true, key})
		}
	}
	for _, c := range p.tombstones {
		list = append(list, Entry{digest.Text(c.Key), c.Deleted, 0, true, c.Key})
	}
	l.mu.Unlock()
	sort.Slice(list, func(i, j int) bool { return list[i].Hash < list[j].Hash }) // a generic sort would be compiled by every importer
	return list
}

// Find returns the index of the entry with the given hash in a sorted list, and whether it exists.
func Find(list []Entry, hash uint64) (int, bool) {
	return slices.BinarySearchFunc(list, hash, func(x Entry, hash uint64) int { return cmp.Compare(x.Hash, hash) })
}

const entrySize = 28

// AppendEntries appends entries in the wire format: the hash, the timestamp, and the size with a deletion bit, all
// little-endian.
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

// ReadEntries decodes the output of AppendEntries. ok is false unless the entries are valid, sorted and all in the
// given leaf.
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
