package testkit

import (
	"time"
	"unsafe"
)

// StepWall returns t as time.Now would have returned it after the wall clock was stepped by d, in whole seconds. The
// monotonic reading is unchanged. t must derive from time.Now. The standard library offers no way to build such a
// time, so this depends on the layout of time.Time, and panics if that has changed.
func StepWall(t time.Time, d time.Duration) time.Time {
	stepped := t
	*(*uint64)(unsafe.Pointer(&stepped)) += uint64(d/time.Second) << 30
	if stepped.Sub(t) != 0 || stepped.Unix()-t.Unix() != int64(d/time.Second) {
		panic("testkit: cannot step the wall clock of this time.Time")
	}
	return stepped
}
