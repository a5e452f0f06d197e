package store

import (
	"maps"
	"slices"
)

// numbered is a table of sessions or messages by their numbers. The engine assigns those in ascending order, so most lookups are for a
// neighbor of the previous one. Consecutive numbers therefore share a row, which saves most of the work and memory of a map.
type numbered[T any] struct {
	rows map[uint64]*[rowLength]*T
	len  int

	latest    *[rowLength]*T // the last lookup, or nil
	latestKey uint64
	spare     *[rowLength]*T // an empty row, or nil
}

// rowLength makes a row one cache line.
const rowLength = 8

// row returns the row of a number, or nil.
func (t *numbered[T]) row(number uint64) *[rowLength]*T {
	if key := number / rowLength; t.latest == nil || t.latestKey != key {
		t.latest, t.latestKey = t.rows[key], key
	}
	return t.latest
}

// get returns the value of a number, or nil.
func (t *numbered[T]) get(number uint64) *T {
	if row := t.row(number); row != nil {
		return row[number%rowLength]
	}
	return nil
}

// add adds a value for a number that has none.
func (t *numbered[T]) add(number uint64, v *T) {
	if t.row(number) == nil {
		if t.latest, t.spare = t.spare, nil; t.latest == nil {
			t.latest = new([rowLength]*T)
		}
		if t.rows == nil {
			t.rows = map[uint64]*[rowLength]*T{}
		}
		t.rows[t.latestKey] = t.latest
	}
	t.latest[number%rowLength] = v
	t.len++
}

// remove removes the value of a number that has one.
func (t *numbered[T]) remove(number uint64) {
	row := t.row(number)
	row[number%rowLength] = nil
	t.len--
	if *row == [rowLength]*T{} {
		delete(t.rows, t.latestKey)
		t.latest, t.spare = nil, row
	}
}

// all yields the values in the order of their numbers.
func (t *numbered[T]) all(yield func(*T) bool) {
	for _, key := range slices.Sorted(maps.Keys(t.rows)) {
		for _, v := range t.rows[key] {
			if v != nil && !yield(v) {
				return
			}
		}
	}
}
