package store

import (
	"cmp"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// subscriptions holds the subscriptions of one session during replay. A few are searched linearly, because a map for
// each of a million sessions would dominate the memory use.
type subscriptions struct {
	list  []engine.StoredSubscription
	first [1]engine.StoredSubscription // backs a short list
	at    map[string]int               // index by name, once there are many
}

const fewSubscriptions = 8

// index returns the index of the named subscription, or -1.
func (s *subscriptions) index(name string) int {
	if s.at == nil {
		return slices.IndexFunc(s.list, func(x engine.StoredSubscription) bool { return x.Name() == name })
	}
	if i, ok := s.at[name]; ok {
		return i
	}
	return -1
}

// find returns the named subscription, or nil.
func (s *subscriptions) find(name string) *engine.StoredSubscription {
	if i := s.index(name); i >= 0 {
		return &s.list[i]
	}
	return nil
}

func (s *subscriptions) put(x engine.StoredSubscription) {
	name := x.Name()
	if i := s.index(name); i >= 0 {
		s.list[i] = x
		return
	}
	if s.list == nil {
		s.list = s.first[:0]
	}
	s.list = append(s.list, x)
	switch {
	case s.at != nil:
		s.at[name] = len(s.list) - 1
	case len(s.list) > fewSubscriptions:
		s.at = make(map[string]int, 2*len(s.list))
		for i := range s.list {
			s.at[s.list[i].Name()] = i
		}
	}
}

func (s *subscriptions) remove(name string) {
	i := s.index(name)
	if i < 0 {
		return
	}
	last := len(s.list) - 1
	if s.at != nil {
		s.at[s.list[last].Name()] = i
		delete(s.at, name)
	}
	s.list[i], s.list[last] = s.list[last], engine.StoredSubscription{}
	s.list = s.list[:last]
}

// sorted returns the subscriptions ordered by name.
func (s *subscriptions) sorted() []engine.StoredSubscription {
	if len(s.list) == 0 {
		return nil
	}
	slices.SortFunc(s.list, func(a, b engine.StoredSubscription) int { return cmp.Compare(a.Name(), b.Name()) })
	return s.list
}
