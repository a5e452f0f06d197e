package engine

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// TopicLevel is one level below a branch of the tree of topics.
type TopicLevel struct {
	Level         string // the last level alone
	Topic         string // all levels up to it
	Deeper        bool   // levels follow
	Retained      bool   // the topic has a retained message
	RetainedBelow int    // retained messages at and below it
	Subscribers   int    // subscriptions of clients to exactly this filter
}

// levelIndex is names in their order, of which some begin with the branch.
type levelIndex interface {
	first(from string) (name string, ok bool) // the first that is not below from
	has(name string) bool
}

// mostSearches is how much one call of TopicLevels searches. A level costs about ten searches, or hundreds where names
// have been made for that.
const mostSearches = 25000

// search counts what is searched: one for each search, and one for each 256 bytes that are compared.
type search struct {
	all  []levelIndex
	cost int
}

// first gives the lowest name that is not below from and begins with prefix.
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

// TopicLevels gives the levels that follow prefix, which is empty or ends with a slash: those of retained messages, of
// filters that clients have subscribed to, and of others, which are sorted. They come by name, at most limit of them,
// behind the level after; nil begins. more says that others may follow: there are fewer than limit, but one, where it
// would take long to find them. Each costs a few searches, whatever is below it.
func (e *Engine) TopicLevels(prefix string, after *string, limit int, others []string) (levels []TopicLevel, more bool) {
	s := search{all: []levelIndex{retainedNames{&e.retainer}, filterNames{&e.router}, sortedNames(others)}}
	for len(levels) < limit && s.cost < mostSearches {
		level, ok := s.next(prefix, after)
		if !ok {
			return levels, false
		}
		name := prefix + level
		x := TopicLevel{Level: level, Topic: name, Retained: s.all[0].has(name), Subscribers: e.router.subscribers(name)}
		below := name + "/"
		_, x.RetainedBelow = e.retainer.names.Range(below, name+"0", 0, 0, nil) // 0 is the byte after the slash
		if x.Retained {
			x.RetainedBelow++
		}
		x.Deeper = s.any(below)
		levels = append(levels, x)
		after = &level
	}
	return levels, true
}

// mostBeginnings is how many beginnings of a level are looked for as levels of their own. A level of which another one,
// with more such characters than that, is the beginning may be left out where nothing but what is below it is known.
const mostBeginnings = 64

// next gives the lowest level below prefix that is higher than after.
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
		from = prefix + level + "0" // behind all that is below it: it had its turn
	}
	// "a/b" comes behind "a-c", and its level a before a-c.
	begin := 0
	if after != nil {
		for begin < len(level) && begin < len(*after) && level[begin] == (*after)[begin] {
			begin++
		}
		begin++ // what is no longer than what both have in common is not higher
	}
	for i, looked := begin, 0; i < len(level) && looked < mostBeginnings; i++ {
		if level[i] < '/' {
			if looked++; s.any(prefix + level[:i] + "/") {
				return level[:i], true
			}
		}
	}
	return level, true
}

type retainedNames struct{ r *retainer }

func (x retainedNames) has(name string) bool { return x.r.names.Get(name) != nil }

func (x retainedNames) first(from string) (string, bool) {
	found, _ := x.r.names.Range(from, "", 0, 1, nil)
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

// subscribers is how many subscriptions clients have to exactly that filter.
func (r *router) subscribers(filter string) int {
	bare, _ := topic.CutLocal(filter)
	node := r.trie.Get(bare)
	if node == nil {
		return 0
	}
	node.mu.Lock()
	defer node.mu.Unlock()
	n := len(node.subs()) - int(node.far)
	for _, g := range node.groups.all() {
		n += len(g.members)
	}
	return max(n, 0)
}
