package main

import (
	"os"
	"syscall"
	"time"
)

// oneAct is how far apart two signals are that somebody meant as one: timeout(1) sends
// its own to the process and then to the group that it is in.
const oneAct = 250 * time.Millisecond

// attend follows the signals of a node: the first that stops calls stop, a later one
// force. A SIGHUP is left in hup.
func attend(signals <-chan os.Signal, stop func(), hup chan<- struct{}, force func()) {
	var stopped time.Time
	for sig := range signals {
		switch {
		case sig == syscall.SIGHUP:
			select {
			case hup <- struct{}{}:
			default: // it will be read again
			}
		case stopped.IsZero():
			stopped = time.Now()
			stop()
		case time.Since(stopped) > oneAct:
			force()
		}
	}
}
