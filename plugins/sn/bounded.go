package sn

import "container/list"

// bounded is a map with a size limit in bytes. At the limit, it evicts the least recently written entries.
type bounded[K comparable, V any] struct {
	freeBytes int
	evicted   func()
	entries   map[K]*list.Element
	order     *list.List // holds entry values, oldest first
}

type entry[K comparable, V any] struct {
	key   K
	value V
	size  int
}

func newBounded[K comparable, V any](room int, evicted func()) bounded[K, V] {
	return bounded[K, V]{room, evicted, map[K]*list.Element{}, list.New()}
}

func (b *bounded[K, V]) get(key K) (value V, ok bool) {
	if e := b.entries[key]; e != nil {
		return e.Value.(entry[K, V]).value, true
	}
	return value, false
}

func (b *bounded[K, V]) put(key K, value V, size int) {
	b.remove(key)
	b.entries[key] = b.order.PushBack(entry[K, V]{key, value, size})
	b.freeBytes -= size
	for b.freeBytes < 0 {
		b.remove(b.order.Front().Value.(entry[K, V]).key)
		b.evicted()
	}
}

func (b *bounded[K, V]) remove(key K) {
	if e := b.entries[key]; e != nil {
		b.freeBytes += b.order.Remove(e).(entry[K, V]).size
		delete(b.entries, key)
	}
}

// expire removes entries, oldest first, until it finds one that has not expired.
func (b *bounded[K, V]) expire(over func(V) bool) {
	for b.order.Len() > 0 {
		e := b.order.Front().Value.(entry[K, V])
		if !over(e.value) {
			return
		}
		b.remove(e.key)
	}
}
