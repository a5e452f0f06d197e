package testkit

import (
	"time"
	"unsafe"
)

// StepWall returns what [time.Now] would have returned in place of now if the system clock had been set forward by step,
// in whole seconds: the wall reading moves and the monotonic reading does not. Package time cannot construct such a
// value, so StepWall edits its representation, and panics if that has changed.
func StepWall(now time.Time, step time.Duration) time.Time {
	const secondsShift = 30
	step = step.Truncate(time.Second)
	stepped := now
	*(*uint64)(unsafe.Pointer(&stepped)) += uint64(step/time.Second) << secondsShift
	if stepped.Sub(now) != 0 || stepped.UnixNano()-now.UnixNano() != int64(step) {
		panic("testkit: the time has no monotonic reading, or the layout of time.Time has changed")
	}
	return stepped
}
