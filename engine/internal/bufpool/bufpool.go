// Package bufpool lends large buffers, so that packets that span several reads, and messages that are kept, do not
// leave garbage as large as themselves behind.
package bufpool

import (
	"math/bits"
	"sync"
)

// There is a pool for each class of sizes, each twice the one before.
const (
	leastBits = 11 // the smallest class: 2 KB
	classes   = 11 // the largest: 2 MB
)

// boxed is a buffer in a pool: a pointer goes into an interface without an allocation. Empty boxes have a pool of their
// own.
type boxed struct{ b []byte }

var (
	pools   [classes]sync.Pool
	boxPool = sync.Pool{New: func() any { return new(boxed) }}
)

// classOf is the class of the smallest buffers with room for n bytes; it may be beyond the last.
func classOf(n int) int {
	if n <= 1<<leastBits {
		return 0
	}
	return bits.Len(uint(n-1)) - leastBits
}

// Get gives an empty buffer with room for n bytes at least. Above the largest class it comes from the heap.
func Get(n int) []byte {
	class := classOf(n)
	if class >= classes {
		return make([]byte, 0, n)
	}
	box, _ := pools[class].Get().(*boxed)
	if box == nil {
		return make([]byte, 0, 1<<(class+leastBits))
	}
	b := box.b
	box.b = nil
	boxPool.Put(box)
	return b[:0]
}

// Put gives a buffer of Get back. Others are left to the collector.
func Put(p []byte) {
	class := classOf(cap(p))
	if class >= classes || cap(p) != 1<<(class+leastBits) {
		return
	}
	box := boxPool.Get().(*boxed)
	box.b = p[:0]
	pools[class].Put(box)
}

// Append appends p to dst, a buffer of Get or nil. size is what dst will come to, as far as a stranger says so: memory
// is taken for twice what is there at most, rounded up to a class.
func Append(dst, p []byte, size int) []byte {
	if n := len(dst) + len(p); cap(dst) < n {
		bigger := append(Get(max(n, min(size, 2*n))), dst...)
		Put(dst)
		dst = bigger
	}
	return append(dst, p...)
}
