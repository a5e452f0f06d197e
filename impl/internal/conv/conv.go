// Package conv converts to and from the optional fields and lists of the generated API types.
package conv

import "time"

// Deref returns the value of an optional field, or the zero value.
func Deref[T any](p *T) (zero T) { return Or(p, zero) }

// Or returns the value of an optional field, or otherwise.
func Or[T any](p *T, otherwise T) T {
	if p == nil {
		return otherwise
	}
	return *p
}

// NonZero returns a pointer to v, or nil if v is the zero value.
func NonZero[T comparable](v T) *T {
	if v == *new(T) {
		return nil
	}
	return &v
}

// Map converts each element of a list. The result is never nil, so it is encoded as [] instead of null.
func Map[A, B any](in []A, f func(A) B) []B {
	out := make([]B, len(in))
	for i, a := range in {
		out[i] = f(a)
	}
	return out
}

// NonNil returns an empty slice in place of nil, which JSON would encode as null.
func NonNil[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}

// The first and the last Unix second that RFC 3339 can express in UTC.
const firstSecond, lastSecond = -62167219200, 253402300799

// OptionalTime converts stored Unix seconds, where 0 means that there is no such time. A time that RFC 3339 cannot express becomes the
// nearest one that it can, because it would make the whole response fail.
func OptionalTime(seconds int64) *time.Time {
	if seconds == 0 {
		return nil
	}
	return new(time.Unix(min(max(seconds, firstSecond), lastSecond), 0).UTC())
}
