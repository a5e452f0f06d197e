// Package list is a linked list whose links lie in what it holds: it allocates nothing, and anything may leave it at
// once.
package list

// List is values in the order in which they came. The zero List is empty.
type List[T any] struct{ first, last *Node[T] }

// Node is the place of a value in a list, part of what the value stands for. It is in one list at a time.
type Node[T any] struct {
	next, prev *Node[T]
	value      T
}

// Empty reports whether there is nothing in l.
func (l *List[T]) Empty() bool { return l.first == nil }

// First gives the first value, the zero one if there is none.
func (l *List[T]) First() (v T) {
	if l.first != nil {
		v = l.first.value
	}
	return v
}

// Push puts v at the end. n is its place, and in no list.
func (l *List[T]) Push(n *Node[T], v T) {
	n.value = v
	if n.prev = l.last; n.prev != nil {
		n.prev.next = n
	} else {
		l.first = n
	}
	l.last = n
}

// Remove takes out what is at n, if that is in l still.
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

// Clear takes out all.
func (l *List[T]) Clear() {
	for l.first != nil {
		l.Remove(l.first)
	}
}
