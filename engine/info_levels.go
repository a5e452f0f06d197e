package engine

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// TopicLevel is a child of a node in the topic tree.
type TopicLevel struct {
	Level         string // the last level of Topic
	Topic         string // the full topic
	Deeper        bool   // the topic has children
	Retained      bool   // the topic has a retained message
	RetainedBelow int    // retained messages on the topic and its descendants
	Subscribers   int    // client subscriptions to exactly this filter
}

// levelIndex is a sorted set of topic names or filters.
type levelIndex interface {
	first(from string) (name string, ok bool) // the lowest name that is >= from
	has(name string) bool
}

// maxSearchCost limits the work of one TopicLevels call. A level costs about ten lookups, or hundreds for adversarial
// names.
const maxSearchCost = 25000

// search looks up names in several indexes. Its cost grows by one per lookup, and by one per 256 bytes compared.
type search struct {
	all  []levelIndex
	cost int
}

// first returns the lowest name that is >= from and starts with prefix.
func (s *search) first(from, prefix string) (name string, found bool) {
	for _, ix := range s.all {
		s.cost += 1 + len(from)>>8
		if n, ok := ix.first(from); ok && strings.HasPrefix(n, prefix) && (!found || n < name) {
			name, found = n, true
		}
	}
	return name, found
}

func (s *search) any(below string) bool {
	_, found := s.first(below, below)
	return found
}

// TopicLevels returns up to limit children of prefix in the topic tree, sorted by name. prefix is empty or ends with a
// slash. The tree consists of the retained topics, the subscribed filters, and the sorted names in others. If after is
// not nil, the result starts after that level.
//
// more reports that further levels may follow. If the search is expensive, the result has fewer than limit levels, but
// at least one. The cost of a level does not depend on the number of its descendants.
func (e *Engine) TopicLevels(prefix string, after *string, limit int, others []string) (levels []TopicLevel, more bool) {
	s := search{all: []levelIndex{retainedNames{&e.retainer}, filterNames{&e.router}, sortedNames(others)}}
	for len(levels) < limit && s.cost < maxSearchCost {
		level, ok := s.next(prefix, after)
		if !ok {
			return levels, false
		}
		name := prefix + level
		x := TopicLevel{Level: level, Topic: name, Retained: s.all[0].has(name), Subscribers: e.router.subscribers(name)}
		below := name + "/"
		_, x.RetainedBelow = e.retainer.table.Range(below, name+"0", 0, 0, nil) // '0' is the byte after '/'
		if x.Retained {
			x.RetainedBelow++
		}
		x.Deeper = s.any(below)
		levels = append(levels, x)
		after = &level
	}
	return levels, true
}

// maxPrefixProbes limits how many prefixes of a level are checked for being levels themselves. A level that exists only
// through its descendants may be missed if it is a prefix of a sibling with more bytes below '/' than this.
const maxPrefixProbes = 64

// next returns the lowest child level of prefix that is greater than after.
func (s *search) next(prefix string, after *string) (level string, ok bool) {
	from := prefix
	if after != nil {
		from += *after + "\x00"
	}
	for {
		name, found := s.first(from, prefix)
		if !found {
			return "", false
		}
		level, _, _ = strings.Cut(name[len(prefix):], "/")
		if after == nil || level > *after {
			break
		}
		from = prefix + level + "0" // skip the descendants of a level that was already returned
	}
	// The name "a/b" sorts after "a-c", but its level "a" sorts before "a-c". So check the prefixes of level too.
	begin := 0
	if after != nil {
		for begin < len(level) && begin < len(*after) && level[begin] == (*after)[begin] {
			begin++
		}
		begin++ // the common prefix is not greater than after
	}
	for i, looked := begin, 0; i < len(level) && looked < maxPrefixProbes; i++ {
		if level[i] < '/' {
			looked++
			if s.any(prefix + level[:i] + "/") {
				return level[:i], true
			}
		}
	}
	return level, true
}

type retainedNames struct{ r *retainer }

func (x retainedNames) has(name string) bool { return x.r.table.Get(name) != nil }

func (x retainedNames) first(from string) (string, bool) {
	found, _ := x.r.table.Range(from, "", 0, 1, nil)
	if len(found) == 0 || found[0] == nil {
		return "", false
	}
	return found[0].Key(), true
}

type filterNames struct{ r *router }

func (x filterNames) has(name string) bool {
	x.r.rowsMu.RLock()
	defer x.r.rowsMu.RUnlock()
	_, ok := x.r.rows.Get(name)
	return ok
}

func (x filterNames) first(from string) (string, bool) {
	x.r.rowsMu.RLock()
	defer x.r.rowsMu.RUnlock()
	for name := range x.r.rows.Ascend(anyWeight, from) {
		return name, true
	}
	return "", false
}

type sortedNames []string

func (x sortedNames) has(name string) bool {
	_, ok := slices.BinarySearch(x, name)
	return ok
}

func (x sortedNames) first(from string) (string, bool) {
	i, _ := slices.BinarySearch(x, from)
	if i == len(x) {
		return "", false
	}
	return x[i], true
}

// subscribers returns the number of client subscriptions to exactly this filter.
func (r *router) subscribers(filter string) int {
	bare, _ := topic.CutLocal(filter)
	node := r.trie.Get(bare)
	if node == nil {
		return 0
	}
	node.mu.Lock()
	defer node.mu.Unlock()
	n := len(node.subs()) - int(node.far+node.hidden)
	if node.wide != nil {
		n += len(node.wide.all)
	}
	for _, g := range node.groups.all() {
		n += len(g.members)
	}
	return max(n, 0)
}
