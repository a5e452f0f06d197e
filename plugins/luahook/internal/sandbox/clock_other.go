//go:build !linux && !darwin && !freebsd

package sandbox

import "time"

// threadTime returns the elapsed time, because this platform has no precise CPU clock for threads.
func threadTime() time.Duration { return time.Since(epoch) }
