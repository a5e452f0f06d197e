package topic

import (
	"strings"
	"sync"
	"sync/atomic"
)

// Trie is an index of topic filters, one value for each, which knows its filter. Match finds the values of all filters
// that match a name. The zero value is an empty index. A Trie must not be copied.
//
// Readers (Match, Exact, Wild, Get, Len, Generation) take no lock and may run beside writers; writers exclude each
// other. A Match beside a writer sees each filter either with or without the change; one that begins after a writer has
// returned sees its change.
type Trie[T any, P Keyed[T]] struct {
	exact      table[T]       // the filters without wildcards
	levels     table[node[T]] // of the others
	root       node[T]
	generation atomic.Uint64
	length     atomic.Int64
	mu         sync.Mutex // excludes writers
}

// node is one level of filters with wildcards below its parent level. 64 bytes, one cache line.
type node[T any] struct {
	parent   *node[T]
	key      string
	hash     uint64
	value    atomic.Pointer[T]       // of the filter that ends here
	rest     atomic.Pointer[T]       // of the filter that ends with # below here
	plus     atomic.Pointer[node[T]] // the level + below here
	literals atomic.Int32            // levels below here that are in the table
}

// hashBelow hashes a level below n.
func hashBelow[T any, S text](n *node[T], level S) uint64 {
	h := (hashOf(level) ^ n.hash) * 0x9E3779B97F4A7C15
	return h ^ h>>32
}

func (n *node[T]) rehash() uint64 { return n.hash }

// child gives the level below n, or nil.
func child[T any, S text](levels *table[node[T]], n *node[T], level S) *node[T] {
	return levels.get(hashBelow(n, level), func(m *node[T]) bool { return m.parent == n && m.key == string(level) })
}

// keyHash gives the hash of a value in a table of names or filters.
func keyHash[T any, P Keyed[T]](v *T) uint64 { return hashOf(P(v).Key()) }

// lookup gives the place of a name or filter in a table, or nil.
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

// Hash is what Exact and Peek want to know of a name besides: a hash that nobody outside of the process can predict.
func Hash(name []byte) uint64 { return hashOf(name) }

// Exact is the part of Match that looks for the filter that equals name, whose Hash is h. It gives nil if there is
// none.
func (t *Trie[T, P]) Exact(name []byte, h uint64) *T {
	return t.exact.get(h, func(v *T) bool { return P(v).Key() == string(name) })
}

// Wild is the part of Match that looks for filters with wildcards.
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

// Peek gives what is most likely the value of the filter that equals the name with that Hash, or nil. It is for callers
// that want memory to be on its way before they Match: it does not look at the value, and waits for nothing but the
// place in which that stands.
func (t *Trie[T, P]) Peek(h uint64) *T { return t.exact.peek(h) }

// walk appends the values of all filters in the branch of n that match what is left of a name; more is false if nothing
// is, not even an empty level.
func (t *Trie[T, P]) walk(n *node[T], name []byte, more bool, dst []*T) []*T {
	for {
		if v := n.rest.Load(); v != nil { // # also stands for no level at all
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

// cutLevel takes the first level off a name; more tells whether another follows.
func cutLevel(name []byte) (level, rest []byte, more bool) {
	for i, c := range name {
		if c == '/' {
			return name[:i], name[i+1:], true
		}
	}
	return name, nil, false
}

// Get gives the value of exactly that filter, nil if it is not there.
func (t *Trie[T, P]) Get(filter string) *T {
	if !HasWildcard(filter) {
		if place := lookup[T, P](&t.exact, filter); place != nil {
			return place.Load()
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

// Len is the number of filters.
func (t *Trie[T, P]) Len() int { return int(t.length.Load()) }

// Generation changes with each filter with wildcards that is inserted, deleted or gets another value, after the change
// can be seen. The result of a Wild that began after Generation gave g is current as long as Generation gives g. It is
// never 0.
func (t *Trie[T, P]) Generation() uint64 { return t.generation.Load() + 1 }

// GetOrInsert gives the value of a valid filter. If the filter is not there it is inserted with the value that newValue
// returns, which must not be nil; newValue must not use the Trie.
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

// Delete removes a filter and gives the value that it had, nil if it was not there.
func (t *Trie[T, P]) Delete(filter string) (old *T) {
	t.Update(filter, func(v *T) *T {
		old = v
		return nil
	})
	return old
}

// Update replaces the value of a valid filter in one step: change gets the value, nil if the filter is not there, and
// returns the new one, whose Key is filter, or nil to delete the filter. No other change happens between the two, so
// change must be short and must not use the Trie. Update returns what change returned.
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
		if place := lookup[T, P](&t.exact, filter); place != nil {
			place.Store(value)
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

// below gives the node of a level below n and makes it if need be. size is the length of the whole filter. t.mu is
// held.
func (t *Trie[T, P]) below(n *node[T], level string, size int) *node[T] {
	if level == "+" {
		plus := n.plus.Load()
		if plus == nil {
			// The hash is that of a level of this name, which no level in the table can have.
			plus = &node[T]{parent: n, key: "+", hash: hashBelow(n, "+")}
			n.plus.Store(plus)
		}
		return plus
	}
	m := child(&t.levels, n, level)
	if m == nil {
		if size > 4*len(level)+64 { // a small level must not keep a large filter alive
			level = strings.Clone(level)
		}
		m = &node[T]{parent: n, key: level, hash: hashBelow(n, level)}
		t.levels.insert(m, (*node[T]).rehash)
		n.literals.Add(1)
	}
	return m
}

// remove takes a filter out that is there, and the levels that nothing needs without it. t.mu is held.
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

// prune removes n if it has become useless, and then its parents. t.mu is held.
func (t *Trie[T, P]) prune(n *node[T]) {
	for n != &t.root && n.value.Load() == nil && n.rest.Load() == nil && n.plus.Load() == nil && n.literals.Load() == 0 {
		parent := n.parent
		if n.key == "+" {
			parent.plus.Store(nil)
		} else {
			place := t.levels.find(n.hash, func(m *node[T]) bool { return m == n })
			t.levels.remove(place, (*node[T]).rehash)
			parent.literals.Add(-1)
		}
		n = parent
	}
}
