package topic

import (
	"strings"
	"sync"
	"sync/atomic"
)

// Trie is an index from topic filters to values. [Trie.Match] finds the values whose filters match a name. The zero
// value is an empty index. A Trie must not be copied.
//
// It is safe for concurrent use. Readers (Match, Exact, Wild, Get, Len and Generation) take no lock, and writers are
// serialized. A Match that overlaps a write may or may not see that change. A Match that starts after the write has
// returned sees it.
type Trie[T any, P Keyed[T]] struct {
	exact      table[T]       // the filters without wildcards
	levels     table[node[T]] // the nodes of the filters with wildcards
	root       node[T]
	generation atomic.Uint64
	length     atomic.Int64
	mu         sync.Mutex // serializes writers
}

// node is one level of a filter with wildcards. It is 64 bytes, one cache line.
type node[T any] struct {
	parent   *node[T]
	key      string
	hash     uint64
	value    atomic.Pointer[T]       // the value of the filter that ends at this level
	rest     atomic.Pointer[T]       // the value of the filter that continues with #
	plus     atomic.Pointer[node[T]] // the + child
	literals atomic.Int32            // number of literal children, which are stored in Trie.levels
}

// hashBelow returns the hash of the child of n with the given level.
func hashBelow[T any, S text](n *node[T], level S) uint64 {
	h := (hashOf(level) ^ n.hash) * 0x9E3779B97F4A7C15
	return h ^ h>>32
}

func (n *node[T]) rehash() uint64 { return n.hash }

// child returns the literal child of n with the given level, or nil.
func child[T any, S text](levels *table[node[T]], n *node[T], level S) *node[T] {
	return levels.get(hashBelow(n, level), func(m *node[T]) bool { return m.parent == n && m.key == string(level) })
}

// keyHash returns the hash of v's key.
func keyHash[T any, P Keyed[T]](v *T) uint64 { return hashOf(P(v).Key()) }

// lookup returns the slot of a name or filter in t, or nil.
func lookup[T any, P Keyed[T], S text](t *table[T], key S) *atomic.Pointer[T] {
	return t.find(hashOf(key), func(v *T) bool { return P(v).Key() == string(key) })
}

// Match appends the values of all filters that match name, a valid topic name, to dst, in no particular order. A filter
// that begins with a wildcard does not match a name that begins with $ [MQTT-4.7.2-1]. It allocates only when dst is
// too small.
func (t *Trie[T, P]) Match(name []byte, dst []*T) []*T {
	if v := t.Exact(name, Hash(name)); v != nil {
		dst = append(dst, v)
	}
	return t.Wild(name, dst)
}

// Hash returns the hash of name that Exact and Peek take. It cannot be predicted outside the process.
func Hash(name []byte) uint64 { return hashOf(name) }

// Exact is the first half of Match. It returns the value of the filter that equals name, or nil. h is Hash(name).
func (t *Trie[T, P]) Exact(name []byte, h uint64) *T {
	return t.exact.get(h, func(v *T) bool { return P(v).Key() == string(name) })
}

// Wild is the second half of Match. It appends the values of the matching filters that have wildcards.
func (t *Trie[T, P]) Wild(name []byte, dst []*T) []*T {
	n, more := &t.root, true
	if len(name) > 0 && name[0] == '$' {
		if n.literals.Load() == 0 {
			return dst
		}
		var level []byte
		level, name, more = cutLevel(name)
		if n = child(&t.levels, n, level); n == nil {
			return dst
		}
	}
	return t.walk(n, name, more, dst)
}

// Peek returns the probable value of the filter that equals the name with hash h, or nil. It does not dereference the
// value. Callers use it to prefetch memory before calling Match.
func (t *Trie[T, P]) Peek(h uint64) *T { return t.exact.peek(h) }

// walk appends the values of the filters under n that match name, the remaining levels of a topic. more is false if
// no level remains, not even an empty one.
func (t *Trie[T, P]) walk(n *node[T], name []byte, more bool, dst []*T) []*T {
	for {
		if v := n.rest.Load(); v != nil { // # also matches zero levels
			dst = append(dst, v)
		}
		if !more {
			if v := n.value.Load(); v != nil {
				dst = append(dst, v)
			}
			return dst
		}
		var level []byte
		level, name, more = cutLevel(name)
		if plus := n.plus.Load(); plus != nil {
			dst = t.walk(plus, name, more, dst)
		}
		if n.literals.Load() == 0 {
			return dst
		}
		if n = child(&t.levels, n, level); n == nil {
			return dst
		}
	}
}

// cutLevel splits the first level off name. more reports whether another level follows.
func cutLevel(name []byte) (level, rest []byte, more bool) {
	for i, c := range name {
		if c == '/' {
			return name[:i], name[i+1:], true
		}
	}
	return name, nil, false
}

// Get returns the value stored under filter, or nil.
func (t *Trie[T, P]) Get(filter string) *T {
	if !HasWildcard(filter) {
		if slot := lookup[T, P](&t.exact, filter); slot != nil {
			return slot.Load()
		}
		return nil
	}
	n := &t.root
	for more := true; more; {
		var level string
		level, filter, more = strings.Cut(filter, "/")
		switch level {
		case "#":
			return n.rest.Load()
		case "+":
			n = n.plus.Load()
		default:
			n = child(&t.levels, n, level)
		}
		if n == nil {
			return nil
		}
	}
	return n.value.Load()
}

// Len returns the number of filters.
func (t *Trie[T, P]) Len() int { return int(t.length.Load()) }

// Generation returns a nonzero counter that increases after each change to a filter with wildcards. A caller that
// reads it before calling Wild may reuse the result while the counter stays the same.
func (t *Trie[T, P]) Generation() uint64 { return t.generation.Load() + 1 }

// GetOrInsert returns the value for a valid filter. If there is none, it inserts the result of newValue, which must
// not return nil or use the Trie.
func (t *Trie[T, P]) GetOrInsert(filter string, newValue func() *T) (value *T, inserted bool) {
	value = t.Update(filter, func(old *T) *T {
		if old != nil {
			return old
		}
		inserted = true
		return newValue()
	})
	return value, inserted
}

// Delete removes filter and returns its value, or nil if it did not exist.
func (t *Trie[T, P]) Delete(filter string) (old *T) {
	t.Update(filter, func(v *T) *T {
		old = v
		return nil
	})
	return old
}

// Update atomically replaces the value for a valid filter, and returns the new value. change receives the old value
// or nil. It returns a value whose Key is filter, or nil to delete the filter. change runs under the writer lock, so
// it must be quick and must not use the Trie.
func (t *Trie[T, P]) Update(filter string, change func(old *T) *T) *T {
	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.Get(filter)
	value := change(old)
	if value == old {
		return value
	}
	if value == nil {
		t.remove(filter)
		t.length.Add(-1)
	} else {
		t.store(filter, value)
		if old == nil {
			t.length.Add(1)
		}
	}
	if HasWildcard(filter) {
		t.generation.Add(1)
	}
	return value
}

// store sets the value of a filter. t.mu is held.
func (t *Trie[T, P]) store(filter string, value *T) {
	if !HasWildcard(filter) {
		if slot := lookup[T, P](&t.exact, filter); slot != nil {
			slot.Store(value)
		} else {
			t.exact.insert(value, keyHash[T, P])
		}
		return
	}
	n := &t.root
	size := len(filter)
	for more := true; more; {
		var level string
		level, filter, more = strings.Cut(filter, "/")
		if level == "#" {
			n.rest.Store(value)
			return
		}
		n = t.below(n, level, size)
	}
	n.value.Store(value)
}

// below returns the child of n for level, creating it if necessary. size is the length of the whole filter. t.mu is
// held.
func (t *Trie[T, P]) below(n *node[T], level string, size int) *node[T] {
	if level == "+" {
		plus := n.plus.Load()
		if plus == nil {
			// No literal level can be "+", so this hash is distinct from its siblings' hashes.
			plus = &node[T]{parent: n, key: "+", hash: hashBelow(n, "+")}
			n.plus.Store(plus)
		}
		return plus
	}
	m := child(&t.levels, n, level)
	if m == nil {
		if size > 4*len(level)+64 { // do not let a short level keep a long filter in memory
			level = strings.Clone(level)
		}
		m = &node[T]{parent: n, key: level, hash: hashBelow(n, level)}
		t.levels.insert(m, (*node[T]).rehash)
		n.literals.Add(1)
	}
	return m
}

// remove deletes an existing filter and the nodes that only it needed. t.mu is held.
func (t *Trie[T, P]) remove(filter string) {
	if !HasWildcard(filter) {
		t.exact.remove(lookup[T, P](&t.exact, filter), keyHash[T, P])
		return
	}
	n := &t.root
	for more := true; more; {
		var level string
		level, filter, more = strings.Cut(filter, "/")
		switch level {
		case "#":
			n.rest.Store(nil)
			t.prune(n)
			return
		case "+":
			n = n.plus.Load()
		default:
			n = child(&t.levels, n, level)
		}
	}
	n.value.Store(nil)
	t.prune(n)
}

// prune removes n and then its ancestors, as long as they are empty. t.mu is held.
func (t *Trie[T, P]) prune(n *node[T]) {
	for n != &t.root && n.value.Load() == nil && n.rest.Load() == nil && n.plus.Load() == nil && n.literals.Load() == 0 {
		parent := n.parent
		if n.key == "+" {
			parent.plus.Store(nil)
		} else {
			slot := t.levels.find(n.hash, func(m *node[T]) bool { return m == n })
			t.levels.remove(slot, (*node[T]).rehash)
			parent.literals.Add(-1)
		}
		n = parent
	}
}
