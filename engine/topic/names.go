package topic

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/ordered"
)

// Names is an index from topic names to values. [Names.Match] finds the values whose names match a filter, in chunks.
// The zero value is an empty index. A Names must not be copied.
//
// It is safe for concurrent use. Get, Len, and Set of an existing name take no lock that Match holds.
type Names[T any, P Keyed[T]] struct {
	mu     sync.Mutex // serializes writers
	table  table[T]
	length atomic.Int64

	treeMu sync.RWMutex                   // guards tree; acquired after mu
	tree   ordered.Tree[string, struct{}] // the names in order; each is also in table
}

// Get returns the value for name, or nil.
func (n *Names[T, P]) Get(name string) *T {
	if slot := lookup[T, P](&n.table, name); slot != nil {
		return slot.Load()
	}
	return nil
}

// Len returns the number of names.
func (n *Names[T, P]) Len() int { return int(n.length.Load()) }

// Set stores value under a valid name, which must equal the value's Key. It returns the previous value, or nil. The
// index retains name without copying it.
func (n *Names[T, P]) Set(name string, value *T) (old *T) {
	n.Update(name, func(v *T) *T {
		old = v
		return value
	})
	return old
}

// Delete removes name and returns its value, or nil if it did not exist.
func (n *Names[T, P]) Delete(name string) (old *T) {
	n.Update(name, func(v *T) *T {
		old = v
		return nil
	})
	return old
}

// Update atomically replaces the value for a valid name, and returns the new value. change receives the old value or
// nil. It returns a value whose Key is name, or nil to delete the name. change runs under the writer lock, so it must
// be quick and must not use the index.
func (n *Names[T, P]) Update(name string, change func(old *T) *T) *T {
	n.mu.Lock()
	defer n.mu.Unlock()
	slot := lookup[T, P](&n.table, name)
	var old *T
	if slot != nil {
		old = slot.Load()
	}
	value := change(old)
	switch {
	case value == old:
	case old == nil:
		n.table.insert(value, keyHash[T, P])
		n.treeMu.Lock()
		n.tree.Set(name, struct{}{}, ordered.Weights{1})
		n.treeMu.Unlock()
		n.length.Add(1)
	case value == nil:
		n.treeMu.Lock()
		n.tree.Delete(name)
		n.treeMu.Unlock()
		n.table.remove(slot, keyHash[T, P])
		n.length.Add(-1)
	default:
		slot.Store(value)
	}
	return value
}

// Cursor is the position from which Match continues. The zero Cursor is the start.
type Cursor struct {
	next string // the lowest name not yet examined
	done bool
}

// Behind returns a Cursor that continues after name.
func Behind(name string) Cursor { return Cursor{next: name + "\x00"} }

// Done reports whether the iteration is complete.
func (c Cursor) Done() bool { return c.done }

// stepsPerResult limits the names that Match examines for each requested result, so that a filter with few matches
// does not block writers for long.
const stepsPerResult = 4

// Match appends to dst the values of up to limit names that match a valid filter, in name order. limit must be at
// least 1. Call Match again with the returned Cursor until it is done; a call may find nothing and still not be done.
// A filter that begins with a wildcard does not match a name that begins with $ [MQTT-4.7.2-1].
//
// The cost is proportional to the matches, plus one search for each value of a + level that has no match. No lock is
// held between calls. Names that are added or deleted during the iteration may or may not be returned, and all other
// names are returned exactly once.
func (n *Names[T, P]) Match(filter string, c Cursor, limit int, dst []*T) ([]*T, Cursor) {
	if c.done {
		return dst, c
	}
	if !HasWildcard(filter) {
		if v := n.Get(filter); v != nil {
			dst = append(dst, v)
		}
		return dst, Cursor{done: true}
	}
	n.treeMu.RLock()
	defer n.treeMu.RUnlock()
	found, steps := 0, limit*stepsPerResult
	at := c.next
	if at == "" {
		at = firstCandidate(filter)
	}
search:
	for {
		for name := range n.tree.Ascend(ordered.Any, at) {
			if found == limit || steps == 0 {
				return dst, Cursor{next: name}
			}
			steps--
			next, verdict := advance(filter, name)
			switch verdict {
			case matches:
				dst = append(dst, n.Get(name))
				found++
			case seek:
				at = next
				continue search
			case over:
				return dst, Cursor{done: true}
			}
		}
		return dst, Cursor{done: true}
	}
}

// MatchAny is like Match for the names that match any of several filters. If those are sorted, it searches only for the few that can
// match between the cursor and the limit.
func (n *Names[T, P]) MatchAny(filters []string, c Cursor, limit int, dst []*T) ([]*T, Cursor) {
	start, next := len(dst), Cursor{done: true}
	trim := func() {
		// Only the names before the cursor that is furthest behind are complete.
		found := slices.DeleteFunc(dst[start:], func(v *T) bool { return !next.done && P(v).Key() >= next.next })
		slices.SortFunc(found, func(a, b *T) int { return strings.Compare(P(a).Key(), P(b).Key()) })
		if found = slices.CompactFunc(found, func(a, b *T) bool { return P(a).Key() == P(b).Key() }); len(found) > limit {
			found, next = found[:limit], Cursor{next: P(found[limit]).Key()}
		}
		dst = dst[:start+len(found)]
	}
	for _, filter := range filters {
		lowest, isOpen := filter, HasWildcard(filter)
		if isOpen {
			lowest = firstCandidate(filter)
		}
		isPassed := lowest < c.next && !(isOpen && strings.HasPrefix(c.next, lowest))
		if isPassed || !next.done && lowest >= next.next {
			continue
		}
		var end Cursor
		if dst, end = n.Match(filter, c, limit, dst); !end.done && (next.done || end.next < next.next) {
			next = end
		}
		if (len(dst)-start)/2 > limit {
			trim()
		}
	}
	trim()
	return dst, next
}

// All is like Match for all names, including those that begin with $.
func (n *Names[T, P]) All(c Cursor, limit int, dst []*T) ([]*T, Cursor) {
	if c.done {
		return dst, c
	}
	n.treeMu.RLock()
	defer n.treeMu.RUnlock()
	found := 0
	for name := range n.tree.Ascend(ordered.Any, c.next) {
		if found == limit {
			return dst, Cursor{next: name}
		}
		dst = append(dst, n.Get(name))
		found++
	}
	return dst, Cursor{done: true}
}

// firstCandidate returns the lowest name that filter could match, which is its prefix up to the first wildcard.
func firstCandidate(filter string) string {
	i := strings.IndexAny(filter, "+#")
	if filter[i] == '#' && i > 0 {
		i-- // # also matches its parent level
	}
	return filter[:i]
}

// verdict is the result of advance for one name.
type verdict int

const (
	matches verdict = iota // the name matches
	skip                   // no match; try the following name
	seek                   // no match; continue at next
	over                   // no later name can match
)

// advance matches name against filter and tells an in-order scan how to continue.
//
// Names that share a prefix ending in a slash are adjacent. When a level does not match, the scan can therefore jump
// to the expected level if that sorts later, and otherwise past all names with the same preceding levels.
func advance(filter, name string) (next string, v verdict) {
	if name[0] == '$' && (filter[0] == '+' || filter[0] == '#') { // [MQTT-4.7.2-1]
		return "%", seek // the byte after $
	}
	f, i := filter, 0 // the rest of the filter, and the start of the current level in name
	for {
		level, rest, more := strings.Cut(f, "/")
		if level == "#" {
			return "", matches
		}
		end := i
		for end < len(name) && name[end] != '/' {
			end++
		}
		if level != "+" && name[i:end] != level {
			right := name[:i] + level
			if right > name {
				return right, seek
			}
			if right += "/"; right > name {
				return right, seek
			}
			return behind(name[:i])
		}
		if !more {
			if end == len(name) {
				return "", matches
			}
			return behind(name[:end+1])
		}
		if end == len(name) {
			if rest == "#" { // # also matches its parent level
				return "", matches
			}
			if level == "+" { // siblings may sort between this name and its children
				return "", skip
			}
			return name + "/", seek
		}
		f, i = rest, end+1
	}
}

// behind skips all names that begin with prefix, which is empty or ends in a slash.
func behind(prefix string) (next string, v verdict) {
	if prefix == "" {
		return "", over
	}
	return prefix[:len(prefix)-1] + "0", seek // the byte after the slash
}
