package engine

import "sync/atomic"

// A callback holds a function of the type F that can be replaced while the engine runs. The zero value holds nil.
type callback[F any] struct{ current atomic.Pointer[F] }

func (c *callback[F]) set(f F) { c.current.Store(&f) }

// get returns the function, or nil.
func (c *callback[F]) get() (f F) {
	if p := c.current.Load(); p != nil {
		return *p
	}
	return f
}
