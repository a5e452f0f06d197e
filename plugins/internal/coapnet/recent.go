package coapnet

import "time"

// entryCost is about what an entry of a table takes besides its content, bytes.
const entryCost = 256

// recent is a table of what strangers can make grow. An entry lasts for exchangeLifetime, or until twice the budget was
// put in behind it. Entries go in generations, so that their memory is given back.
type recent[K comparable, V any] struct {
	budget       int // bytes of a generation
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

// put enters a value that holds size bytes.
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

// age forgets the old generation.
func (r *recent[K, V]) age() { r.current, r.old, r.used = nil, r.current, 0 }
