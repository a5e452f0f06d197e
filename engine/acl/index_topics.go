package acl

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// A topicIndex is a trie that finds the rules of a long list that may match a topic (BenchmarkRulePerTopic). A rule is filed under the
// first levels of each of its patterns, and is a candidate for every topic that begins with such levels.
type topicIndex struct {
	nodes      [][]int32 // the rule numbers of each node, in ascending order; the first node is the root
	children   map[edge]int32
	hasOverlap bool // a pattern can match a wildcard with a literal level
	isCrowded  bool // a node has more than fewRules rules
}

type edge struct {
	parent int32
	level  string
}

// anyLevel is the edge for a level with a wildcard or a placeholder.
const anyLevel = "+"

// maxIndexedLevels bounds the number of nodes for one pattern.
const maxIndexedLevels = 16

func newTopicIndex() *topicIndex {
	return &topicIndex{nodes: make([][]int32, 1), children: map[edge]int32{}}
}

// add indexes a rule. Rules must be added in ascending order.
func (x *topicIndex) add(number int32, u *rule) {
	if u.topics == nil {
		x.file(0, number)
	}
	for i := range u.topics {
		x.hasOverlap = x.hasOverlap || u.topics[i].overlap
		var node int32
		for _, level := range u.topics[i].leadingLevels() {
			child, exists := x.children[edge{node, level}]
			if !exists {
				child, x.nodes = int32(len(x.nodes)), append(x.nodes, nil)
				x.children[edge{node, level}] = child
			}
			node = child
		}
		x.file(node, number)
	}
}

// file adds a rule to a node, unless it is there already.
func (x *topicIndex) file(node, number int32) {
	if l := x.nodes[node]; len(l) == 0 || l[len(l)-1] != number {
		x.nodes[node], x.isCrowded = append(l, number), x.isCrowded || len(l) >= fewRules
	}
}

// leadingLevels returns the levels with which every topic that p matches begins. The last one is not anyLevel.
func (p *pattern) leadingLevels() []string {
	text := p.text
	if p.parts != nil {
		text = ""
	}
	for _, x := range p.parts {
		switch {
		case x.kind == literal:
			text += x.text
		case p.slashes: // the positions of the later levels are unknown
			text += "#"
		default:
			text += anyLevel
		}
	}
	var levels []string
	for level := range strings.SplitSeq(text, "/") {
		if strings.Contains(level, "#") || len(levels) == maxIndexedLevels {
			break
		}
		if strings.Contains(level, "+") {
			level = anyLevel
		}
		levels = append(levels, level)
	}
	for i, level := range slices.Backward(levels) {
		if level != anyLevel {
			return levels[:i+1]
		}
	}
	return nil
}

// canSearch reports whether search finds all rules that may match a topic or filter. x may be nil.
func (x *topicIndex) canSearch(name string) bool {
	return x != nil && !(x.hasOverlap && topic.HasWildcard(name))
}

// search checks the rules of the nodes below the given one. rest has the levels of the topic that follow that node.
func (x *topicIndex) search(s *search, node int32, rest string) {
	level, rest, hasMore := strings.Cut(rest, "/")
	for _, key := range [...]string{level, anyLevel} {
		if child, exists := x.children[edge{node, key}]; exists {
			if s.scan(x.nodes[child]); hasMore {
				x.search(s, child, rest)
			}
		}
		if level == anyLevel {
			return
		}
	}
}

// manyTopics is the number of topics above which a rule has an index of its own.
const manyTopics = 64

// indexTopics indexes the patterns of a long rule as if each were a rule. A wide filter checks such a rule once for each of its patterns.
func (u *rule) indexTopics() {
	if u.byTopic = nil; len(u.topics) <= manyTopics {
		return
	}
	u.byTopic = newTopicIndex()
	for i := range u.topics {
		u.byTopic.add(int32(i), &rule{topics: u.topics[i : i+1]})
	}
}

// hasTopicBelow is hasTopic for the patterns in a node of u.byTopic and below it. If hasMore, rest has the levels of name that follow the node.
func (u *rule) hasTopicBelow(c *engine.ClientInfo, name string, node int32, rest string, hasMore bool) bool {
	for _, i := range u.byTopic.nodes[node] {
		if u.topics[i].matches(c, name) {
			return true
		}
	}
	if !hasMore {
		return false
	}
	level, rest, hasMore := strings.Cut(rest, "/")
	for _, key := range [...]string{level, anyLevel} {
		if child, exists := u.byTopic.children[edge{node, key}]; exists && u.hasTopicBelow(c, name, child, rest, hasMore) {
			return true
		}
		if level == anyLevel {
			break
		}
	}
	return false
}
