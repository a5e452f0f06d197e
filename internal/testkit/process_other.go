//go:build !unix

package testkit

import (
	"errors"
	"os"
	"time"
)

func lock(*os.File) error { return errors.ErrUnsupported }

// cpuTime is unknown here, so the watchdog ends only a process that is idle.
func cpuTime() time.Duration { return 0 }
