package engine

import "github.com/lacewing-mqtt/lacewing/engine/topic"

// The compiler follows the fields and method signatures of every imported type, exported or not. In each importer, it
// compiles all methods of the generic instances that it reaches. These wrappers end that path. They are not interfaces,
// because the message path needs its calls inlined and its arguments on the stack. "make import-check" guards the result.

type (
	routeTrie struct{ trie any } // a *routeTrieOf
	tailTrie  struct{ trie any } // a *tailTrieOf
	partTrie  struct{ trie any } // a *partTrieOf
	filterSet struct{ trie any } // a *filterSetOf, or nil

	routeTrieOf = topic.Trie[filterNode, *filterNode]
	tailTrieOf  = topic.Trie[tailFilter, *tailFilter]
	partTrieOf  = topic.Trie[partNode, *partNode]
	filterSetOf = topic.Trie[plainFilter, *plainFilter]
)

func newRouteTrie() routeTrie                     { return routeTrie{new(routeTrieOf)} }
func (t routeTrie) Len() int                      { return t.trie.(*routeTrieOf).Len() }
func (t routeTrie) Generation() uint64            { return t.trie.(*routeTrieOf).Generation() }
func (t routeTrie) Peek(h uint64) *filterNode     { return t.trie.(*routeTrieOf).Peek(h) }
func (t routeTrie) Get(filter string) *filterNode { return t.trie.(*routeTrieOf).Get(filter) }
func (t routeTrie) Exact(name []byte, h uint64) *filterNode {
	return t.trie.(*routeTrieOf).Exact(name, h)
}
func (t routeTrie) Wild(name []byte, dst []*filterNode) []*filterNode {
	return t.trie.(*routeTrieOf).Wild(name, dst)
}
func (t routeTrie) Match(name []byte, dst []*filterNode) []*filterNode {
	return t.trie.(*routeTrieOf).Match(name, dst)
}
func (t routeTrie) GetOrInsert(filter string, newValue func() *filterNode) (value *filterNode, inserted bool) {
	return t.trie.(*routeTrieOf).GetOrInsert(filter, newValue)
}
func (t routeTrie) Delete(filter string) (old *filterNode) {
	return t.trie.(*routeTrieOf).Delete(filter)
}

func newTailTrie() tailTrie { return tailTrie{new(tailTrieOf)} }
func (t tailTrie) Match(name []byte, dst []*tailFilter) []*tailFilter {
	return t.trie.(*tailTrieOf).Match(name, dst)
}
func (t tailTrie) GetOrInsert(filter string, newValue func() *tailFilter) (value *tailFilter, inserted bool) {
	return t.trie.(*tailTrieOf).GetOrInsert(filter, newValue)
}
func (t tailTrie) Delete(filter string) (old *tailFilter) { return t.trie.(*tailTrieOf).Delete(filter) }

func newPartTrie() partTrie                    { return partTrie{new(partTrieOf)} }
func (t partTrie) Get(filter string) *partNode { return t.trie.(*partTrieOf).Get(filter) }
func (t partTrie) Match(name []byte, dst []*partNode) []*partNode {
	return t.trie.(*partTrieOf).Match(name, dst)
}
func (t partTrie) GetOrInsert(filter string, newValue func() *partNode) (value *partNode, inserted bool) {
	return t.trie.(*partTrieOf).GetOrInsert(filter, newValue)
}
func (t partTrie) Delete(filter string) (old *partNode) { return t.trie.(*partTrieOf).Delete(filter) }

type plainFilter string

// Key returns the filter.
func (f *plainFilter) Key() string { return string(*f) }

// set adds or removes a filter.
func (s *filterSet) set(filter string, isMember bool) {
	if s.trie == nil {
		s.trie = new(filterSetOf)
	}
	if t := s.trie.(*filterSetOf); isMember {
		t.GetOrInsert(filter, func() *plainFilter { return new(plainFilter(filter)) })
	} else {
		t.Delete(filter)
	}
}

// matches reports whether a filter of s matches a topic.
func (s *filterSet) matches(name string) bool {
	return s.trie != nil && len(s.trie.(*filterSetOf).Match([]byte(name), nil)) > 0
}
