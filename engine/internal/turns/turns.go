// Package turns provides a mutex for each key. Unlike with a striped lock, a key that is held for long delays no other key.
package turns

import (
	"hash/maphash"
	"slices"
	"sync"
)

// Table holds the turns that are taken or awaited. The zero value is ready to use.
type Table struct{ shards [64]shard }

type shard struct {
	mu    sync.Mutex
	turns []*Turn  // one without users is free for any key
	_     [32]byte // fills the cache line
}

// A Turn is the lock of one key.
type Turn struct {
	held  sync.Mutex
	shard *shard
	key   string // guarded by shard.mu
	users int    // the holder and those that wait; guarded by shard.mu
}

var seed = maphash.MakeSeed()

// Take waits for the turn of key. The caller must release it.
func (t *Table) Take(key string) *Turn {
	turn := t.shards[maphash.String(seed, key)%uint64(len(t.shards))].join(key)
	turn.held.Lock()
	return turn
}

// IsTaken reports whether somebody has the turn of key, or waits for it.
func (t *Table) IsTaken(key string) bool {
	s := &t.shards[maphash.String(seed, key)%uint64(len(t.shards))]
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.turns, func(t *Turn) bool { return t.key == key && t.users > 0 })
}

func (s *shard) join(key string) *Turn {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.turns, func(t *Turn) bool { return t.key == key })
	if i < 0 {
		i = slices.IndexFunc(s.turns, func(t *Turn) bool { return t.users == 0 })
	}
	if i < 0 {
		i = len(s.turns)
		s.turns = append(s.turns, &Turn{shard: s})
	}
	turn := s.turns[i]
	turn.key = key
	turn.users++
	return turn
}

// Release passes the turn on.
func (t *Turn) Release() {
	t.held.Unlock()
	t.shard.mu.Lock()
	defer t.shard.mu.Unlock()
	t.users--
}
