package cli

import (
	"os"
	"syscall"
	"time"
)

// duplicateSignalWindow is the time within which two signals count as one. timeout(1), for example, signals the
// process and then its process group.
const duplicateSignalWindow = 250 * time.Millisecond

// handleSignals calls stop for the first termination signal and force for a later one. It passes SIGHUP on to reload.
func handleSignals(signals <-chan os.Signal, stop func(), reload chan<- struct{}, force func()) {
	var stopped time.Time
	for sig := range signals {
		switch {
		case sig == syscall.SIGHUP:
			select {
			case reload <- struct{}{}:
			default: // a reload is already pending
			}
		case stopped.IsZero():
			stopped = time.Now()
			stop()
		case time.Since(stopped) > duplicateSignalWindow:
			force()
		}
	}
}
