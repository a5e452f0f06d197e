package sn

// queue is a list that tracks its size in bytes. An empty queue holds no memory.
type queue[T interface{ size() int }] struct {
	items []T
	bytes int
}

func (q *queue[T]) empty() bool { return len(q.items) == 0 }

func (q *queue[T]) push(item T) {
	q.items = append(q.items, item)
	q.bytes += item.size()
}

// take removes and returns item i, in time proportional to i.
func (q *queue[T]) take(i int) T {
	item := q.items[i]
	copy(q.items[1:], q.items[:i])
	clear(q.items[:1])
	q.items, q.bytes = q.items[1:], q.bytes-item.size()
	if q.empty() {
		q.items = nil
	}
	return item
}
