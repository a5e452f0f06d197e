package engine

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// chain is an ordered list of authenticators or authorizers. It is copied on write, so readers take no lock. The
// operations that change it are functions, because importers would compile methods again.
type chain[T any] struct {
	entries atomic.Pointer[[]chainEntry[T]] // in evaluation order; never modified in place
	bare    atomic.Pointer[[]T]             // the values of entries

	mu    sync.Mutex
	next  int      // number of the last entry added; guarded by mu
	order []string // explicit order by name, from SetAuthOrder; guarded by mu
}

type chainEntry[T any] struct {
	name             string
	sequence, number int // higher values come first; number breaks ties, in favor of the newest entry
	value            T
}

func (c *chain[T]) get() []chainEntry[T] {
	if entries := c.entries.Load(); entries != nil {
		return *entries
	}
	return nil
}

func (c *chain[T]) values() []T {
	if values := c.bare.Load(); values != nil {
		return *values
	}
	return nil
}

// addToChain inserts v into the chain and returns a function that removes it.
func addToChain[T any](c *chain[T], name string, sequence int, v T) (remove func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.next++
	number := c.next
	storeChain(c, append(slices.Clone(c.get()), chainEntry[T]{name, sequence, number, v}))
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		storeChain(c, slices.DeleteFunc(slices.Clone(c.get()), func(l chainEntry[T]) bool { return l.number == number }))
	}
}

// setChainOrder sets the explicit order and reports whether it changed.
func setChainOrder[T any](c *chain[T], names []string) (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Equal(names, c.order) {
		return false
	}
	c.order = slices.Clone(names)
	storeChain(c, slices.Clone(c.get()))
	return true
}

// storeChain sorts entries and makes them the current chain. c.mu is held.
func storeChain[T any](c *chain[T], entries []chainEntry[T]) {
	slices.SortFunc(entries, func(a, b chainEntry[T]) int {
		aSequence, aRank := chainSortKey(c, a)
		bSequence, bRank := chainSortKey(c, b)
		return cmp.Or(cmp.Compare(bSequence, aSequence), cmp.Compare(aRank, bRank), cmp.Compare(b.number, a.number))
	})
	values := make([]T, len(entries))
	for i := range entries {
		values[i] = entries[i].value
	}
	c.bare.Store(&values)
	c.entries.Store(&entries)
}

// chainSortKey returns the effective sequence number of l and its rank in the explicit order. c.mu is held.
func chainSortKey[T any](c *chain[T], l chainEntry[T]) (sequence, rank int) {
	if i := slices.Index(c.order, l.name); i >= 0 {
		return 0, i + 1
	}
	return l.sequence, 0
}

// authEntry is an entry of the authenticator chain.
type authEntry struct {
	a        Authenticator
	pool     *authPool // nil unless a is Blocking
	screener Screener  // nil unless a is a Screener
}

// authenticatorsOf returns the authenticator chain for the listeners of a zone.
func (e *Engine) authenticatorsOf(z *Zone) []chainEntry[authEntry] {
	switch {
	case z.SkipAuthenticators:
		return nil
	case z.Authenticators == "":
		return e.authenticators.get()
	}
	return slices.DeleteFunc(slices.Clone(e.authenticators.get()), func(l chainEntry[authEntry]) bool { return !z.usesAuthenticator(l.name) })
}

func (z *Zone) usesAuthenticator(name string) bool {
	return z.Authenticators == "" || strings.Contains(name, ".") || slices.Contains(strings.Split(z.Authenticators, ","), name)
}

// An OwnedMethod is an AuthMethod that applies in the zones that use the authenticator with the name that Owner returns. Any other
// method applies only in zones that use all authenticators.
type OwnedMethod interface{ Owner() string }

func (z *Zone) usesMethod(m AuthMethod) bool {
	owned, hasOwner := m.(OwnedMethod)
	return z.Authenticators == "" || hasOwner && z.usesAuthenticator(owned.Owner())
}

// missingAuthenticator returns a name in z.Authenticators that the chain lacks, or "".
func (e *Engine) missingAuthenticator(z *Zone) string {
	for name := range strings.FieldsFuncSeq(z.Authenticators, func(r rune) bool { return r == ',' }) {
		if !slices.ContainsFunc(e.authenticators.get(), func(l chainEntry[authEntry]) bool { return l.name == name }) {
			return name
		}
	}
	return ""
}

// AddAuthenticator adds a to the authenticator chain. Authenticators with higher sequence numbers are called first, and
// among equal numbers the one added last. SetAuthOrder takes precedence over this order.
//
// Calling remove takes a out of the chain. If a is Blocking, its running calls are canceled, and the clients that were
// waiting for it are refused with reason code 0x88.
func (e *Engine) AddAuthenticator(name string, sequence int, a Authenticator) (remove func()) {
	l := authEntry{a: a, pool: e.authPoolIfBlocking(name, a)}
	l.screener, _ = a.(Screener)
	undo := addToChain(&e.authenticators, name, sequence, l)
	return func() {
		undo()
		if l.pool != nil {
			l.pool.close()
		}
	}
}

// SetAuthOrder makes the named authenticators and authorizers run in the given order, regardless of their sequence
// numbers. It also applies to those added later. Entries that are not named run before the named ones, or after them if
// their sequence number is negative. Calling it without names restores the order by sequence number.
func (e *Engine) SetAuthOrder(names ...string) {
	setChainOrder(&e.authenticators, names)
	if setChainOrder(&e.authorizers, names) {
		e.CleanACLAll()
	}
}

// AuthOrder returns the names of the authenticators in the order in which they are called.
func (e *Engine) AuthOrder() []string {
	var names []string
	for _, l := range e.authenticators.get() {
		if !slices.Contains(names, l.name) {
			names = append(names, l.name)
		}
	}
	return names
}
