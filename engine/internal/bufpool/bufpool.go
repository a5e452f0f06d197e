// Package bufpool pools large buffers, so that packets that span several reads and messages that are queued do not
// produce garbage of their own size.
package bufpool

import (
	"math/bits"
	"sync"
)

// There is one pool for each size class, and each class is twice the size of the previous one.
const (
	leastBits = 11 // the smallest class: 2 KB
	classes   = 11 // the largest: 2 MB
)

// boxed wraps a pooled buffer, because storing a pointer in an interface does not allocate. Empty boxes have their
// own pool.
type boxed struct{ b []byte }

var (
	pools   [classes]sync.Pool
	boxPool = sync.Pool{New: func() any { return new(boxed) }}
)

// classOf returns the smallest class whose buffers hold n bytes. The result may exceed the largest class.
func classOf(n int) int {
	if n <= 1<<leastBits {
		return 0
	}
	return bits.Len(uint(n-1)) - leastBits
}

// Get returns an empty buffer with a capacity of at least n bytes. Sizes above the largest class are not pooled.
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

// Put recycles a buffer from Get. It ignores buffers of other sizes.
func Put(p []byte) {
	class := classOf(cap(p))
	if class >= classes || cap(p) != 1<<(class+leastBits) {
		return
	}
	box := boxPool.Get().(*boxed)
	box.b = p[:0]
	pools[class].Put(box)
}

// Append appends p to dst, which is nil or a buffer from Get. size is the final length that the peer announced. The
// peer is not trusted, so Append reserves at most twice the data received so far, rounded up to a class.
func Append(dst, p []byte, size int) []byte {
	if n := len(dst) + len(p); cap(dst) < n {
		bigger := append(Get(max(n, min(size, 2*n))), dst...)
		Put(dst)
		dst = bigger
	}
	return append(dst, p...)
}
