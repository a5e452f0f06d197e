package pagefile

import (
	"math"
	"math/bits"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// A read skips the pages of a stream that cannot have a matching message. The range of their times is in memory. The Bloom filter
// of their topics follows each page in its file, and is read when it is needed.
//
// A filter holds one key for each whole topic, and one for each pair of depth and level. The pairs also serve a topic filter such as
// +/42/temp. The hash function is part of the file format.

// Index describes the messages of a stream's page. Its filter includes the skipped ones.
type Index struct {
	Earliest, Latest int64  // of Message.At, as Unix times in nanoseconds
	BloomSize        uint32 // bytes of the filter; it does not apply to a borrowed page
}

// Narrowed returns a copy of x with the times of the entries that remain in its page. Reads may still be using x.
func (x Index) Narrowed(rest []Entry) *Index {
	x.Earliest, x.Latest = math.MaxInt64, math.MinInt64
	var v Body
	for i := range rest {
		_ = v.Read(rest[i].Body) // the reader has checked it
		x.Earliest, x.Latest = min(x.Earliest, v.At), max(x.Latest, v.At)
	}
	return &x
}

// Shifted returns x with shift nanoseconds added to its times.
func (x Index) Shifted(shift int64) Index {
	x.Earliest, x.Latest = x.Earliest+shift, x.Latest+shift
	return x
}

// A Bloom is a Bloom filter whose size is a power of two. Each key sets four bits.
type Bloom []byte

const minBloomSize, MaxBloomSize = 8, 8 << 10

func (f Bloom) add(key uint64) {
	for range 4 {
		f[int(key>>3)&(len(f)-1)] |= 1 << (key & 7)
		key >>= 16
	}
}

// HasAll reports whether all keys may have been added.
func (f Bloom) HasAll(keys []uint64) bool {
	for _, key := range keys {
		for range 4 {
			if f[int(key>>3)&(len(f)-1)]&(1<<(key&7)) == 0 {
				return false
			}
			key >>= 16
		}
	}
	return true
}

// shrink halves f for as long as at most a quarter of its bits are set then, which keeps false positives below 0.4%.
func (f Bloom) shrink() Bloom {
	set := 0
	for _, x := range f {
		set += bits.OnesCount8(x)
	}
	for half := len(f) / 2; half >= minBloomSize && set <= 2*half; half /= 2 {
		for i, x := range f[half:] {
			f[i] |= x
		}
		f = f[:half]
	}
	return f
}

// AppendTopicKeys appends the keys that a topic name adds to a filter. For a topic filter, it appends those that every matching
// name has.
func AppendTopicKeys(keys []uint64, name string) []uint64 {
	const basis, prime = 14695981039346656037, 1099511628211 // of FNV-1a
	mix := func(h uint64) uint64 {
		h = (h ^ h>>32) * 0x9e3779b97f4a7c15
		return h ^ h>>29
	}
	whole, depth := uint64(basis), uint64(0)
	for level := range strings.SplitSeq(name, "/") {
		depth++
		if level == "+" || level == "#" {
			continue
		}
		h := (basis ^ depth) * prime
		for i := range len(level) {
			h = (h ^ uint64(level[i])) * prime
		}
		h = mix(h)
		keys, whole = append(keys, h), mix(whole+h)
	}
	if topic.HasWildcard(name) {
		return keys
	}
	return append(keys, whole)
}

// Indexer builds the index of one page at a time.
type Indexer struct {
	filter Bloom
	last   string // the topic that was added last
	keys   []uint64
}

// Add notes that the message m, whose At is on the current clock, has been added to the page with the given index. That is
// nil for its first message. Add returns the index.
func (x *Indexer) Add(index *Index, m *message.Message) *Index {
	at := m.At.UnixNano()
	if index == nil {
		index, x.last = &Index{Earliest: at, Latest: at}, ""
		if x.filter == nil {
			x.filter = make(Bloom, MaxBloomSize)
		}
		clear(x.filter)
	}
	index.Earliest, index.Latest = min(index.Earliest, at), max(index.Latest, at)
	if m.Topic != x.last {
		x.last, x.keys = m.Topic, AppendTopicKeys(x.keys[:0], m.Topic)
		for _, key := range x.keys {
			x.filter.add(key)
		}
	}
	return index
}

// Finish appends the Bloom filter of the last page of the file. index is nil unless that belongs to a stream.
func (x *Indexer) Finish(index *Index, file *Builder) {
	if index != nil {
		f := x.filter.shrink()
		index.BloomSize, file.Data = uint32(len(f)), append(file.Data, f...)
	}
}
