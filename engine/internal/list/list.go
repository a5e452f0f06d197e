// Package list implements an intrusive doubly linked list. Values embed their own nodes, so the list never allocates
// and removal takes constant time.
package list

// List holds values in insertion order. The zero List is empty.
type List[T any] struct{ first, last *Node[T] }

// Node links a value into a list, and is normally embedded in that value. It can be in only one list at a time.
type Node[T any] struct {
	next, prev *Node[T]
	value      T
}

// Empty reports whether l has no values.
func (l *List[T]) Empty() bool { return l.first == nil }

// First returns the first value, or the zero value if l is empty.
func (l *List[T]) First() (v T) {
	if l.first != nil {
		v = l.first.value
	}
	return v
}

// Last returns the last value, or the zero value if l is empty.
func (l *List[T]) Last() (v T) {
	if l.last != nil {
		v = l.last.value
	}
	return v
}

// Push appends v, using n as its node. n must not be in a list.
func (l *List[T]) Push(n *Node[T], v T) {
	n.value = v
	if n.prev = l.last; n.prev != nil {
		n.prev.next = n
	} else {
		l.first = n
	}
	l.last = n
}

// Remove removes n from l. It does nothing if n has already been removed.
func (l *List[T]) Remove(n *Node[T]) {
	if n.prev == nil && l.first != n {
		return
	}
	if n.prev != nil {
		n.prev.next = n.next
	} else {
		l.first = n.next
	}
	if n.next != nil {
		n.next.prev = n.prev
	} else {
		l.last = n.prev
	}
	*n = Node[T]{}
}

// Clear removes all values.
func (l *List[T]) Clear() {
	for l.first != nil {
		l.Remove(l.first)
	}
}
