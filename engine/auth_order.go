package engine

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
)

// chain is who is asked, one after the other: a list that is read often and changed seldom.
type chain[T any] struct {
	links atomic.Pointer[[]chainEntry[T]] // as they are asked; never changed in place

	mu    sync.Mutex
	next  int      // under mu
	order []string // under mu: the names that have a place of their own, first asked first
}

type chainEntry[T any] struct {
	name             string
	sequence, number int // of equal sequences the highest number is asked first
	value            T
}

func (c *chain[T]) get() []chainEntry[T] {
	if p := c.links.Load(); p != nil {
		return *p
	}
	return nil
}

// add puts v at its place until remove is called.
func (c *chain[T]) add(name string, sequence int, v T) (remove func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.next++
	number := c.next
	c.put(append(slices.Clone(c.get()), chainEntry[T]{name, sequence, number, v}))
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.put(slices.DeleteFunc(slices.Clone(c.get()), func(l chainEntry[T]) bool { return l.number == number }))
	}
}

// arrange gives names a place of their own. It reports whether that was another one before.
func (c *chain[T]) arrange(names []string) (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Equal(names, c.order) {
		return false
	}
	c.order = slices.Clone(names)
	c.put(slices.Clone(c.get()))
	return true
}

// put has links asked from now on. c.mu is held, as for place.
func (c *chain[T]) put(links []chainEntry[T]) {
	slices.SortFunc(links, func(a, b chainEntry[T]) int {
		aSequence, aRank := c.place(a)
		bSequence, bRank := c.place(b)
		return cmp.Or(cmp.Compare(bSequence, aSequence), cmp.Compare(aRank, bRank), cmp.Compare(b.number, a.number))
	})
	c.links.Store(&links)
}

// place gives the sequence number of l, and its rank among equal ones.
func (c *chain[T]) place(l chainEntry[T]) (sequence, rank int) {
	if i := slices.Index(c.order, l.name); i >= 0 {
		return 0, i + 1
	}
	return l.sequence, 0
}

// authEntry is one authenticator of the chain.
type authEntry struct {
	a        Authenticator
	pool     *authPool // where its clients wait; nil: it does not block
	screener Screener  // nil: it is none
}

// AddAuthenticator adds a link to the chain of authenticators. Higher sequence numbers are asked first, of equal ones
// the latest, unless SetAuthOrder says otherwise. When one that is Blocking is removed, the clients that wait for it
// are refused (0x88), and the contexts of those that it is asked about end.
func (e *Engine) AddAuthenticator(name string, sequence int, a Authenticator) (remove func()) {
	l := authEntry{a: a, pool: e.authPoolIfBlocking(name, a)}
	l.screener, _ = a.(Screener)
	undo := e.authenticators.add(name, sequence, l)
	return func() {
		undo()
		if l.pool != nil {
			l.pool.close()
		}
	}
}

// SetAuthOrder has the authenticators and authorizers of these names asked in this order, now and when they are added
// later, whatever their sequence numbers. Those of other names are asked before all of them, or after if their sequence
// number is below 0. Without names the sequence numbers hold for all again.
func (e *Engine) SetAuthOrder(names ...string) {
	e.authenticators.arrange(names)
	if e.authorizers.arrange(names) {
		e.CleanACLAll()
	}
}

// AuthOrder gives the names of the authenticators, first asked first.
func (e *Engine) AuthOrder() []string {
	var names []string
	for _, l := range e.authenticators.get() {
		if !slices.Contains(names, l.name) {
			names = append(names, l.name)
		}
	}
	return names
}
