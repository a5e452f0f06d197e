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
	general                []int32 // rules that are not limited to certain names
}

// names holds rule numbers by name.
type names struct {
	exact  map[string][]int32
	folded map[string][]int32 // rules that may apply to other spellings, by folded key
}

// bucket returns the map and the key under which the rules for n are indexed.
func (x *index) bucket(n named) (map[string][]int32, string) {
	t := &x.byUsername
	if n.clientID {
		t = &x.byClientID
	}
	if t.exact == nil {
		t.exact, t.folded = map[string][]int32{}, map[string][]int32{}
	}
	if n.spelling == exactly {
		return t.exact, n.name
	}
	return t.folded, fold.Name(n.name)
}

// add indexes a rule. Rules must be added in ascending order.
func (x *index) add(number int32, w selector) {
	keys, _, ok := x.keys(w)
	if !ok {
		x.general = append(x.general, number)
		return
	}
	for _, n := range keys {
		m, key := x.bucket(n)
		if l := m[key]; len(l) == 0 || l[len(l)-1] != number {
			m[key] = append(l, number)
		}
	}
}

// keys returns a set of names such that every client matching w has at least one of them. filed is the number of
// rules already indexed under those names. ok is false if no such set exists.
func (x *index) keys(w selector) (keys []named, filed int, ok bool) {
	switch w := w.(type) {
	case named:
		m, key := x.bucket(w)
		return []named{w}, len(m[key]), true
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
func (t *names) find(name string) (exact, folded []int32) {
	if len(t.folded) > 0 {
		var room [64]byte
		folded = t.folded[string(fold.Append(room[:0], name))]
	}
	return t.exact[name], folded
}

// listsFor returns the numbers of the rules that may select c.
func (x *index) listsFor(c *engine.ClientInfo) [5][]int32 {
	lists := [5][]int32{4: x.general}
	lists[0], lists[1] = x.byUsername.find(c.Username)
	lists[2], lists[3] = x.byClientID.find(c.ClientID)
	return lists
}

// first returns the index of the first matching rule, or -1.
func (x *index) first(rules []rule, c *engine.ClientInfo, action engine.Action, topic string) int {
	best := -1
	for _, list := range x.listsFor(c) {
		for _, number := range list {
			if best >= 0 && int(number) >= best {
				break
			}
			if rules[number].matches(c, action, topic) {
				best = int(number)
			}
		}
	}
	return best
}
