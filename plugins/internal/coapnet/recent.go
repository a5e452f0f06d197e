package coapnet

import "time"

// entryCost is the approximate overhead of a table entry in bytes.
const entryCost = 256

// recent is a size-limited cache for state that unauthenticated peers can create. An entry expires after
// exchangeLifetime, or earlier if newer entries fill the cache. The cache has two generations and drops the old one as
// a whole, which releases its memory.
type recent[K comparable, V any] struct {
	budget       int // bytes per generation
	used         int
	current, old map[K]entry[V]
}

type entry[V any] struct {
	value V
	cost  int
	at    time.Time
}

func (r *recent[K, V]) get(key K) (value V, ok bool) {
	e, ok := r.current[key]
	if !ok {
		e, ok = r.old[key]
	}
	if !ok || time.Since(e.at) > exchangeLifetime {
		return value, false
	}
	return e.value, true
}

// put adds a value of size bytes.
func (r *recent[K, V]) put(key K, value V, size int) {
	r.remove(key)
	if r.used >= r.budget {
		r.age()
	}
	if r.current == nil {
		r.current = map[K]entry[V]{}
	}
	r.current[key] = entry[V]{value, entryCost + size, time.Now()}
	r.used += entryCost + size
}

func (r *recent[K, V]) remove(key K) {
	r.used -= r.current[key].cost
	delete(r.current, key)
	delete(r.old, key)
}

// age drops the old generation and starts a new one.
func (r *recent[K, V]) age() { r.current, r.old, r.used = nil, r.current, 0 }
