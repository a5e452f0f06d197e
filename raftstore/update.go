package raftstore

import (
	"context"
	"errors"
	"reflect"
)

// errReadAgain makes Update repeat, because its record has changed.
var errReadAgain = errors.New("the record has changed since it was read")

// Update changes a record in a way that depends on its current value, so that simultaneous changes take effect in some order.
//
// read extracts the record from a view. write gets that record, edits it, and makes one write with the context that it is given. That
// write is applied only if read still returns an equal record, so every check that write has made, such as of an ETag, still applies.
// Otherwise Update calls both again. write must return the store's error unchanged or wrapped.
func Update[T any](ctx context.Context, s *Store, read func(View) T, write func(ctx context.Context, old T) error) error {
	s.Sync(ctx) // without a leader, the write fails and names the cause
	for {
		old := read(s.View())
		conditional := WithCondition(ctx, func(v View) error {
			if !reflect.DeepEqual(read(v), old) {
				return errReadAgain
			}
			return nil
		})
		if err := write(conditional, old); !errors.Is(err, errReadAgain) {
			return err
		}
	}
}

// Row adapts a lookup, such as [View.Rule], to [Update]. The record is nil if it does not exist.
func Row[T any](lookup func(View, string) (T, bool), name string) func(View) *T {
	return func(v View) *T {
		if row, found := lookup(v, name); found {
			return &row
		}
		return nil
	}
}
