package engine

import (
	"syscall"
	"time"
)

// The processor time of the process says more than a clock while others use the machine.
func init() {
	spent = func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			panic(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
}
