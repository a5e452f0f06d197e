//go:build !linux && !darwin && !freebsd

package sandbox

import "time"

// threadTime is the time that has passed, for want of a fine clock of the thread.
func threadTime() time.Duration { return time.Since(epoch) }
