// Package tree implements an immutable ordered map.
//
// Its operations are functions, because every package that can reach a raftstore.Store would compile the methods of a
// generic type again for each table.
package tree

import "strings"

// Map is a persistent weight-balanced tree that maps string keys to values in byte order. [Put] and [Delete] copy one path
// and leave the old map unchanged, so a snapshot of a table is a copy of its root. Every subtree knows its size, so
// reading a page does not visit the rows before it. The zero value is an empty map.
type Map[V any] struct{ root *branch }

type branch struct {
	left, right *branch
	size        int
	key         string
	value       any
	batch       *Batch // the batch that may change the branch in place, or nil
}

// A subtree may be at most weight times as large as its sibling; ratio decides
// between a single and a double rotation. The pair (3, 2) is proven to keep
// the balance.
const (
	weight = 3
	ratio  = 2
)

// Len returns the number of entries.
func Len[V any](t Map[V]) int { return t.root.count() }

// Get returns the value of key.
func Get[V any](t Map[V], key string) (V, bool) {
	value, ok := t.root.get(key).(V)
	return value, ok
}

// Put returns t with the value of key set.
func Put[V any](t Map[V], key string, value V) Map[V] { return PutIn(nil, t, key, value) }

// A Batch identifies a series of calls of [PutIn].
type Batch struct{ _ byte } // values without a size could share an address

// PutIn is [Put] that copies each branch only once per batch. It invalidates the earlier results of the same batch, and leaves all
// other maps unchanged. The batch may be nil.
func PutIn[V any](batch *Batch, t Map[V], key string, value V) Map[V] {
	return Map[V]{t.root.put(batch, key, value)}
}

// Delete returns t without key.
func Delete[V any](t Map[V], key string) Map[V] { return Map[V]{t.root.drop(key)} }

// Rank returns how many keys are below key.
func Rank[V any](t Map[V], key string) int { return t.root.rank(key) }

// Walk calls f for the entries in order, skipping the first skip of them, until f returns false.
func Walk[V any](t Map[V], skip int, f func(key string, value V) bool) {
	t.root.walk(skip, func(key string, value any) bool { return f(key, value.(V)) })
}

// WalkPrefix calls f for the entries whose key begins with prefix, in order.
func WalkPrefix[V any](t Map[V], prefix string, f func(key string, value V)) {
	Walk(t, Rank(t, prefix), func(k string, v V) bool {
		if !strings.HasPrefix(k, prefix) {
			return false
		}
		f(k, v)
		return true
	})
}

func (b *branch) count() int {
	if b == nil {
		return 0
	}
	return b.size
}

// get returns the value of key, or nil.
func (b *branch) get(key string) any {
	for b != nil {
		switch {
		case key < b.key:
			b = b.left
		case key > b.key:
			b = b.right
		default:
			return b.value
		}
	}
	return nil
}

func (b *branch) rank(key string) int {
	n := 0
	for b != nil {
		if key <= b.key {
			b = b.left
		} else {
			n += b.left.count() + 1
			b = b.right
		}
	}
	return n
}

func (b *branch) walk(skip int, f func(string, any) bool) bool {
	if b == nil || skip >= b.size {
		return true
	}
	l := b.left.count()
	if skip < l && !b.left.walk(skip, f) {
		return false
	}
	if skip <= l && !f(b.key, b.value) {
		return false
	}
	return b.right.walk(max(0, skip-l-1), f)
}

func join(l *branch, key string, value any, r *branch) *branch {
	return &branch{left: l, right: r, size: l.count() + r.count() + 1, key: key, value: value}
}

// balance joins two subtrees of which one has changed by one entry.
func balance(l *branch, key string, value any, r *branch) *branch {
	ln, rn := l.count(), r.count()
	switch {
	case ln+rn <= 1:
	case rn > weight*ln:
		if r.left.count() < ratio*r.right.count() {
			return join(join(l, key, value, r.left), r.key, r.value, r.right)
		}
		m := r.left
		return join(join(l, key, value, m.left), m.key, m.value, join(m.right, r.key, r.value, r.right))
	case ln > weight*rn:
		if l.right.count() < ratio*l.left.count() {
			return join(l.left, l.key, l.value, join(l.right, key, value, r))
		}
		m := l.right
		return join(join(l.left, l.key, l.value, m.left), m.key, m.value, join(m.right, key, value, r))
	}
	return join(l, key, value, r)
}

func (b *branch) put(batch *Batch, key string, value any) *branch {
	if b == nil {
		return &branch{size: 1, key: key, value: value, batch: batch}
	}
	if batch == nil || b.batch != batch {
		b = new(*b)
		b.batch = batch
	}
	switch strings.Compare(key, b.key) {
	case -1:
		b.left = b.left.put(batch, key, value)
	case 1:
		b.right = b.right.put(batch, key, value)
	default:
		b.value = value
	}
	ln, rn := b.left.count(), b.right.count()
	b.size = ln + rn + 1
	if ln+rn > 1 && max(ln, rn) > weight*min(ln, rn) {
		b = balance(b.left, b.key, b.value, b.right) // a new branch
		b.batch = batch
	}
	return b
}

func (b *branch) drop(key string) *branch {
	switch {
	case b == nil:
		return nil
	case key < b.key:
		if l := b.left.drop(key); l != b.left {
			return balance(l, b.key, b.value, b.right)
		}
		return b
	case key > b.key:
		if r := b.right.drop(key); r != b.right {
			return balance(b.left, b.key, b.value, r)
		}
		return b
	case b.left == nil:
		return b.right
	case b.right == nil:
		return b.left
	default:
		least := b.right
		for least.left != nil {
			least = least.left
		}
		return balance(b.left, least.key, least.value, b.right.drop(least.key))
	}
}

// Diff calls f, in order, for each key that only one of the trees has, or whose values are not the same. It skips the
// subtrees that both share, so for two versions of one tree its cost depends on the number of changes.
func Diff[V any](t, other Map[V], same func(a, b V) bool, f func(key string)) {
	diffBranches(t.root, other.root, func(a, b any) bool { return same(a.(V), b.(V)) }, f)
}

func diffBranches(one, other *branch, same func(a, b any) bool, f func(key string)) {
	a, b := rest{next: one}, rest{next: other}
	for {
		switch {
		case a.next == b.next:
			a.next, b.next = nil, nil
		case a.next.count() >= b.next.count():
			a.descend()
			continue
		default:
			b.descend()
			continue
		}
		switch x, y := a.first(), b.first(); {
		case x == nil && y == nil:
			return
		case y == nil || x != nil && x.key < y.key:
			f(a.pop().key)
		case x == nil || y.key < x.key:
			f(b.pop().key)
		case !same(a.pop().value, b.pop().value):
			f(x.key)
		}
	}
}

// rest is what remains of a walk: the subtree next, and then, from the last to the first, each of parents with its right
// subtree.
type rest struct {
	next    *branch
	parents []*branch
}

func (r *rest) descend() { r.parents, r.next = append(r.parents, r.next), r.next.left }

// first returns the entry that follows r.next, or nil.
func (r *rest) first() *branch {
	if len(r.parents) == 0 {
		return nil
	}
	return r.parents[len(r.parents)-1]
}

// pop removes the first entry. r.next must be nil.
func (r *rest) pop() *branch {
	b := r.first()
	r.parents, r.next = r.parents[:len(r.parents)-1], b.right
	return b
}
