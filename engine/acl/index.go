package acl

import (
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/fold"
)

// fewRules is the length of the longest list that is searched without an index. Plugins build a list for each
// connection, and most of those lists are shorter.
const fewRules = 16

// index finds the rules that may apply to a client without looking at the rules of other clients
// (BenchmarkRulePerClient). It holds rule numbers in ascending order.
type index struct {
	byUsername, byClientID names
	general                ruleList // rules that are not limited to certain names
	isCrowded              bool     // some topicIndex is
}

// A ruleList has the rules for the same clients.
type ruleList struct {
	numbers []int32
	byTopic *topicIndex // nil while the list is short
}

// with returns the list with a further rule, unless that is its last one already.
func (l ruleList) with(rules []rule, number int32) ruleList {
	if n := len(l.numbers); n > 0 && l.numbers[n-1] == number {
		return l
	}
	l.numbers = append(l.numbers, number)
	switch {
	case l.byTopic != nil:
		l.byTopic.add(number, &rules[number])
	case len(l.numbers) > fewRules:
		l.byTopic = newTopicIndex()
		for _, n := range l.numbers {
			l.byTopic.add(n, &rules[n])
		}
	}
	return l
}

// names holds rule numbers by name.
type names struct {
	exact  map[string]ruleList
	folded map[string]ruleList // rules that may apply to other spellings, by folded key
}

// bucket returns the map and the key under which the rules for n are indexed.
func (x *index) bucket(n named) (map[string]ruleList, string) {
	t := &x.byUsername
	if n.clientID {
		t = &x.byClientID
	}
	if t.exact == nil {
		t.exact, t.folded = map[string]ruleList{}, map[string]ruleList{}
	}
	if n.spelling == exactly {
		return t.exact, n.name
	}
	return t.folded, fold.Name(n.name)
}

// add indexes a rule. Rules must be added in ascending order.
func (x *index) add(rules []rule, number int32) {
	keys, _, ok := x.keys(rules[number].selector)
	with := func(l ruleList) ruleList {
		l = l.with(rules, number)
		x.isCrowded = x.isCrowded || l.byTopic != nil && l.byTopic.isCrowded
		return l
	}
	if !ok {
		x.general = with(x.general)
		return
	}
	for _, n := range keys {
		m, key := x.bucket(n)
		m[key] = with(m[key])
	}
}

// keys returns a set of names such that every client matching w has at least one of them. filed is the number of
// rules already indexed under those names. ok is false if no such set exists.
func (x *index) keys(w selector) (keys []named, filed int, ok bool) {
	switch w := w.(type) {
	case named:
		m, key := x.bucket(w)
		return []named{w}, len(m[key].numbers), true
	case allOf: // any operand works; the rarest is best when a fleet shares one username
		for _, member := range w {
			if k, n, found := x.keys(member); found && (!ok || n < filed) {
				keys, filed, ok = k, n, true
			}
		}
	case anyOf:
		for _, member := range w {
			k, n, found := x.keys(member)
			if !found {
				return nil, 0, false
			}
			keys, filed, ok = append(keys, k...), filed+n, true
		}
	}
	return keys, filed, ok
}

// find returns the numbers of the rules for exactly this name, and of those for any of its spellings.
func (t *names) find(name string) (exact, folded ruleList) {
	if len(t.folded) > 0 {
		var room [64]byte
		folded = t.folded[string(fold.Append(room[:0], name))]
	}
	return t.exact[name], folded
}

// listsFor returns the numbers of the rules that may select c.
func (x *index) listsFor(c *engine.ClientInfo) [5]ruleList {
	lists := [5]ruleList{4: x.general}
	lists[0], lists[1] = x.byUsername.find(c.Username)
	lists[2], lists[3] = x.byClientID.find(c.ClientID)
	return lists
}

// first returns the index of the first matching rule, or -1.
func (x *index) first(rules []rule, c *engine.ClientInfo, action engine.Action, topic string, o options) int {
	s := search{rules: rules, c: c, action: action, topic: topic, options: o, best: -1}
	for _, list := range x.listsFor(c) {
		if list.byTopic.canSearch(topic) {
			s.scan(list.byTopic.nodes[0])
			list.byTopic.search(&s, 0, topic)
		} else {
			s.scan(list.numbers)
		}
	}
	return s.best
}

// A search finds the first matching rule in several lists.
type search struct {
	rules   []rule
	c       *engine.ClientInfo
	action  engine.Action
	topic   string
	options options
	best    int // -1 until a rule has matched
}

// scan checks those of the numbered rules that precede the best match so far.
func (s *search) scan(numbers []int32) {
	for _, number := range numbers {
		if s.best >= 0 && int(number) >= s.best {
			return
		}
		if s.rules[number].matchesWith(s.c, s.action, s.topic, s.options) {
			s.best = int(number)
		}
	}
}
