// Package ordered implements [Tree], a counted B-tree. It finds the page of a listing that starts at the nth row
// without visiting the earlier rows.
package ordered

import "iter"

// Dimensions is the number of weights per entry.
const Dimensions = 4

// Weights holds the weights of one entry. The caller defines what they count, such as rows, rows in some state, or
// child rows.
type Weights [Dimensions]uint32

// Sums are sums of Weights.
type Sums [Dimensions]int64

func (s *Sums) add(d Sums) {
	for i := range s {
		s[i] += d[i]
	}
}

func (s *Sums) addWeights(w Weights) {
	for i := range s {
		s[i] += int64(w[i])
	}
}

func (s *Sums) subWeights(w Weights) {
	for i := range s {
		s[i] -= int64(w[i])
	}
}

// Any is a pseudo-dimension in which every entry has weight 1.
const Any = -1

// Node capacities. They make a leaf 768 bytes with string keys and pointer values, or 512 bytes with keys only, which
// are allocator size classes. Random insertion fills a leaf to about two thirds.
const (
	leafCap  = 31
	innerCap = 32
	leafMin  = leafCap / 4
	innerMin = innerCap / 4
)

// Tree is a map whose keys are in bytewise order. Each entry has Weights, and the tree maintains their sums. Set,
// Delete, SetWeights, Get, Rank and Seek take O(log n) time. The zero value is an empty tree.
//
// A Tree is not safe for concurrent use, and must not be modified during an iteration.
type Tree[K ~string, V any] struct {
	root   link[K, V]
	total  Sums
	length int
}

// Map is the interface of [Tree]. A struct that holds a tree through it spares its importers from compiling the tree.
type Map[K ~string, V any] interface {
	Len() int
	Total(dim int) int64
	Get(key K) (value V, ok bool)
	Weights(key K) (w Weights)
	Set(key K, value V, w Weights) (replaced bool)
	SetWeights(key K, w Weights) bool
	Delete(key K) (value V, ok bool)
	Seek(dim int, offset int64) (key K, remainder int64, ok bool)
	Rank(dim int, key K) (n int64)
	Ascend(dim int, from K) iter.Seq2[K, V]
}

// link points to a node. Exactly one field is set, except in the root of an empty tree.
type link[K ~string, V any] struct {
	leaf  *leaf[K, V]
	inner *inner[K, V]
}

type leaf[K ~string, V any] struct {
	keys    [leafCap]K
	values  [leafCap]V
	weights *[leafCap]Weights // nil while all weights equal plain, which saves memory in trees that only count rows
	n       int
}

// plain is the weights of an entry that counts as one row and nothing else.
var plain = Weights{1}

// weight returns the weights of entry i.
func (l *leaf[K, V]) weight(i int) Weights {
	if l.weights == nil {
		return plain
	}
	return l.weights[i]
}

// weigh sets the weights of entry i.
func (l *leaf[K, V]) weigh(i int, w Weights) {
	if l.weights == nil {
		if w == plain {
			return
		}
		l.weights = new([leafCap]Weights)
		for j := range l.n {
			l.weights[j] = plain
		}
	}
	l.weights[i] = w
}

// inner is an inner node. Every key k under kids[i] satisfies keys[i] <= k < keys[i+1]. keys[0] is unused.
type inner[K ~string, V any] struct {
	keys [innerCap]K
	sums [innerCap]Sums
	kids [innerCap]link[K, V]
	n    int
}

// Len returns the number of entries.
func (t *Tree[K, V]) Len() int { return t.length }

// Total returns the sum of weight dim over all entries. dim is 0 to Dimensions-1, or Any for Len.
func (t *Tree[K, V]) Total(dim int) int64 {
	if dim == Any {
		return int64(t.length)
	}
	return t.total[dim]
}

// search returns the position of the first key that is not below key.
func (l *leaf[K, V]) search(key K) (i int, found bool) {
	i, j := 0, l.n
	for i < j {
		m := int(uint(i+j) >> 1)
		if l.keys[m] < key {
			i = m + 1
		} else {
			j = m
		}
	}
	return i, i < l.n && l.keys[i] == key
}

// search returns the child that a key belongs to.
func (in *inner[K, V]) search(key K) int {
	i, j := 1, in.n
	for i < j {
		m := int(uint(i+j) >> 1)
		if in.keys[m] <= key {
			i = m + 1
		} else {
			j = m
		}
	}
	return i - 1
}

// sum adds up the weights below a link.
func (l link[K, V]) sum() (s Sums) {
	if l.leaf != nil {
		for i := range l.leaf.n {
			s.addWeights(l.leaf.weight(i))
		}
		return s
	}
	for i := range l.inner.n {
		s.add(l.inner.sums[i])
	}
	return s
}

// find returns the leaf and position of a key.
func (t *Tree[K, V]) find(key K) (l *leaf[K, V], i int, found bool) {
	at := t.root
	for at.inner != nil {
		at = at.inner.kids[at.inner.search(key)]
	}
	if at.leaf == nil {
		return nil, 0, false
	}
	i, found = at.leaf.search(key)
	return at.leaf, i, found
}

// Get returns the value of a key.
func (t *Tree[K, V]) Get(key K) (value V, ok bool) {
	if l, i, found := t.find(key); found {
		return l.values[i], true
	}
	return value, false
}

// Weights returns the weights of a key, or zero if it does not exist.
func (t *Tree[K, V]) Weights(key K) (w Weights) {
	if l, i, found := t.find(key); found {
		return l.weight(i)
	}
	return w
}

// Set inserts an entry, or replaces the value and weights of an existing key.
func (t *Tree[K, V]) Set(key K, value V, w Weights) (replaced bool) {
	if t.root == (link[K, V]{}) {
		t.root.leaf = new(leaf[K, V])
	}
	before := t.length
	delta, right, sep := t.put(t.root, key, value, w, true)
	if right != (link[K, V]{}) {
		in := &inner[K, V]{n: 2}
		in.kids[0], in.kids[1] = t.root, right
		in.sums[0], in.sums[1] = t.root.sum(), right.sum()
		in.keys[1] = sep
		t.root.leaf, t.root.inner = nil, in
	}
	t.total.add(delta)
	return t.length == before
}

// put sets an entry in the subtree at. If the node splits, put returns the new right half and its lowest key. last
// means that the node is the rightmost of its level. Such a node splits with its left half full, because keys are
// often inserted in order.
func (t *Tree[K, V]) put(at link[K, V], key K, value V, w Weights, last bool) (delta Sums, right link[K, V], sep K) {
	delta.addWeights(w)
	if l := at.leaf; l != nil {
		i, found := l.search(key)
		if found {
			delta.subWeights(l.weight(i))
			l.values[i] = value
			l.weigh(i, w)
			return delta, right, sep
		}
		t.length++
		if l.n < leafCap {
			l.insert(i, key, value, w)
			return delta, right, sep
		}
		half := leafCap / 2
		if last && i == leafCap {
			half = leafCap
		}
		r := l.split(half)
		if i > half || half == leafCap {
			r.insert(i-half, key, value, w)
		} else {
			l.insert(i, key, value, w)
		}
		return delta, link[K, V]{leaf: r}, r.keys[0]
	}
	in := at.inner
	i := in.search(key)
	d, kid, kidKey := t.put(in.kids[i], key, value, w, last && i == in.n-1)
	if kid == (link[K, V]{}) {
		in.sums[i].add(d)
		return d, right, sep
	}
	in.sums[i] = in.kids[i].sum()
	if in.n < innerCap {
		in.insert(i+1, kidKey, kid)
		return d, right, sep
	}
	half := innerCap / 2
	if last && i == innerCap-1 {
		half = innerCap - 1
	}
	r := in.split(half)
	if i+1 > half {
		r.insert(i+1-half, kidKey, kid)
	} else {
		in.insert(i+1, kidKey, kid)
	}
	return d, link[K, V]{inner: r}, r.keys[0]
}

func (l *leaf[K, V]) insert(i int, key K, value V, w Weights) {
	copy(l.keys[i+1:l.n+1], l.keys[i:l.n])
	copy(l.values[i+1:l.n+1], l.values[i:l.n])
	if l.weights != nil {
		copy(l.weights[i+1:l.n+1], l.weights[i:l.n])
	}
	l.keys[i], l.values[i] = key, value
	l.n++
	l.weigh(i, w)
}

// remove deletes entries i to j-1.
func (l *leaf[K, V]) remove(i, j int) {
	copy(l.keys[i:], l.keys[j:l.n])
	copy(l.values[i:], l.values[j:l.n])
	if l.weights != nil {
		copy(l.weights[i:], l.weights[j:l.n])
	}
	n := l.n - (j - i)
	clear(l.keys[n:l.n])
	clear(l.values[n:l.n])
	l.n = n
}

// split moves the entries from i on to a new leaf.
func (l *leaf[K, V]) split(i int) *leaf[K, V] {
	r := new(leaf[K, V])
	r.take(l, i, l.n)
	l.remove(i, l.n)
	return r
}

// take appends entries i to j-1 of o.
func (l *leaf[K, V]) take(o *leaf[K, V], i, j int) {
	copy(l.keys[l.n:], o.keys[i:j])
	copy(l.values[l.n:], o.values[i:j])
	at := l.n
	l.n += j - i
	for k := i; k < j; k++ {
		l.weigh(at+k-i, o.weight(k))
	}
}

func (in *inner[K, V]) insert(i int, key K, kid link[K, V]) {
	copy(in.keys[i+1:in.n+1], in.keys[i:in.n])
	copy(in.sums[i+1:in.n+1], in.sums[i:in.n])
	copy(in.kids[i+1:in.n+1], in.kids[i:in.n])
	in.keys[i], in.sums[i], in.kids[i] = key, kid.sum(), kid
	in.n++
}

func (in *inner[K, V]) remove(i, j int) {
	copy(in.keys[i:], in.keys[j:in.n])
	copy(in.sums[i:], in.sums[j:in.n])
	copy(in.kids[i:], in.kids[j:in.n])
	n := in.n - (j - i)
	clear(in.keys[n:in.n])
	clear(in.kids[n:in.n])
	in.n = n
}

func (in *inner[K, V]) split(i int) *inner[K, V] {
	r := new(inner[K, V])
	r.take(in, i, in.n)
	in.remove(i, in.n)
	return r
}

func (in *inner[K, V]) take(o *inner[K, V], i, j int) {
	copy(in.keys[in.n:], o.keys[i:j])
	copy(in.sums[in.n:], o.sums[i:j])
	copy(in.kids[in.n:], o.kids[i:j])
	in.n += j - i
}

// SetWeights changes the weights of key and reports whether the key exists.
func (t *Tree[K, V]) SetWeights(key K, w Weights) bool {
	l, i, found := t.find(key)
	if !found {
		return false
	}
	var delta Sums
	delta.addWeights(w)
	delta.subWeights(l.weight(i))
	if delta == (Sums{}) {
		return true
	}
	l.weigh(i, w)
	t.total.add(delta)
	for at := t.root; at.inner != nil; {
		i := at.inner.search(key)
		at.inner.sums[i].add(delta)
		at = at.inner.kids[i]
	}
	return true
}

// Delete removes key and returns its value.
func (t *Tree[K, V]) Delete(key K) (value V, ok bool) {
	if t.root == (link[K, V]{}) {
		return value, false
	}
	value, delta, ok := t.cut(t.root, key)
	if !ok {
		return value, false
	}
	t.length--
	t.total.add(delta)
	if in := t.root.inner; in != nil && in.n == 1 {
		t.root = in.kids[0]
	} else if t.length == 0 {
		t.root = link[K, V]{}
	}
	return value, true
}

// cut deletes key from the subtree at.
func (t *Tree[K, V]) cut(at link[K, V], key K) (value V, delta Sums, ok bool) {
	if l := at.leaf; l != nil {
		i, found := l.search(key)
		if !found {
			return value, delta, false
		}
		value = l.values[i]
		delta.subWeights(l.weight(i))
		l.remove(i, i+1)
		return value, delta, true
	}
	in := at.inner
	i := in.search(key)
	if value, delta, ok = t.cut(in.kids[i], key); !ok {
		return value, delta, false
	}
	in.sums[i].add(delta)
	in.refill(i)
	return value, delta, true
}

// refill rebalances child i if it has become too small, by merging it with a neighbor or borrowing entries from one.
func (in *inner[K, V]) refill(i int) {
	if k := in.kids[i]; k.leaf != nil && k.leaf.n >= leafMin || k.inner != nil && k.inner.n >= innerMin || in.n == 1 {
		return
	}
	if i == in.n-1 {
		i--
	}
	// Merge children i and i+1, or even out their sizes.
	a, b := in.kids[i], in.kids[i+1]
	merged := false
	if a.leaf != nil {
		l, r := a.leaf, b.leaf
		if merged = l.n+r.n <= leafCap; merged {
			l.take(r, 0, r.n)
		} else if half := (l.n + r.n) / 2; l.n < half {
			k := half - l.n
			l.take(r, 0, k)
			r.remove(0, k)
		} else {
			moved := l.split(half)
			moved.take(r, 0, r.n)
			*r = *moved
		}
		in.keys[i+1] = r.keys[0]
	} else {
		l, r := a.inner, b.inner
		r.keys[0] = in.keys[i+1]
		if merged = l.n+r.n <= innerCap; merged {
			l.take(r, 0, r.n)
		} else if half := (l.n + r.n) / 2; l.n < half {
			k := half - l.n
			l.take(r, 0, k)
			r.remove(0, k)
		} else {
			moved := l.split(half)
			moved.take(r, 0, r.n)
			*r = *moved
		}
		in.keys[i+1] = r.keys[0]
	}
	in.sums[i] = in.kids[i].sum()
	if merged {
		in.remove(i+1, i+2)
	} else {
		in.sums[i+1] = in.kids[i+1].sum()
	}
}

// Seek is the inverse of Rank. It treats each entry as a run of as many units as its weight dim (0 to Dimensions-1),
// and returns the key that contains unit number offset, counted from 0. remainder is the unit's position within that
// entry. ok is false unless 0 <= offset < Total(dim).
func (t *Tree[K, V]) Seek(dim int, offset int64) (key K, remainder int64, ok bool) {
	if offset < 0 || offset >= t.total[dim] {
		return key, 0, false
	}
	at := t.root
	for at.inner != nil {
		in, i := at.inner, 0
		for offset >= in.sums[i][dim] {
			offset -= in.sums[i][dim]
			i++
		}
		at = in.kids[i]
	}
	l, i := at.leaf, 0
	for offset >= int64(l.weight(i)[dim]) {
		offset -= int64(l.weight(i)[dim])
		i++
	}
	return l.keys[i], offset, true
}

// Rank returns the sum of weight dim (0 to Dimensions-1) over all keys less than key.
func (t *Tree[K, V]) Rank(dim int, key K) (n int64) {
	at := t.root
	for at.inner != nil {
		i := at.inner.search(key)
		for j := range i {
			n += at.inner.sums[j][dim]
		}
		at = at.inner.kids[i]
	}
	if at.leaf != nil {
		end, _ := at.leaf.search(key)
		for i := range end {
			n += int64(at.leaf.weight(i)[dim])
		}
	}
	return n
}

// Ascend iterates in order over the entries whose key is at least from and whose weight dim is not 0. Any selects all
// entries. Subtrees with weight 0 are skipped at no cost.
func (t *Tree[K, V]) Ascend(dim int, from K) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		t.root.ascend(dim, from, true, yield)
	}
}

// ascend yields the entries under l. bounded means that from may exclude some of them. It returns false if yield did.
func (l link[K, V]) ascend(dim int, from K, bounded bool, yield func(K, V) bool) bool {
	if l.leaf != nil {
		i := 0
		if bounded {
			i, _ = l.leaf.search(from)
		}
		for ; i < l.leaf.n; i++ {
			if (dim == Any || l.leaf.weight(i)[dim] != 0) && !yield(l.leaf.keys[i], l.leaf.values[i]) {
				return false
			}
		}
		return true
	}
	if l.inner == nil {
		return true
	}
	i := 0
	if bounded {
		i = l.inner.search(from)
	}
	for ; i < l.inner.n; i++ {
		if (dim == Any || l.inner.sums[i][dim] != 0) && !l.inner.kids[i].ascend(dim, from, bounded, yield) {
			return false
		}
		bounded = false
	}
	return true
}
