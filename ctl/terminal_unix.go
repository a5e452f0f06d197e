//go:build unix

package ctl

import (
	"os"
	"os/signal"

	"golang.org/x/sys/unix"
)

// ownTerminal sees to it that a Ctrl-C is for this command and its children alone. make
// and go run get it otherwise too, when they have started the command, and fail though it
// ends in order. giveBack undoes it.
func ownTerminal() (giveBack func()) {
	none := func() {}
	terminal, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
	if err != nil {
		return none // there is no Ctrl-C either
	}
	fd, me := int(terminal.Fd()), os.Getpid()
	before, err := unix.IoctlGetInt(fd, unix.TIOCGPGRP)
	if err != nil || before != unix.Getpgrp() || before == me { // in the background, or started by a shell that has seen to it
		terminal.Close()
		return none
	}
	// The first would stop who takes a terminal; by the second, a Ctrl-Z, those who wait for this command would not be stopped with it.
	signal.Ignore(unix.SIGTTOU, unix.SIGTSTP)
	if unix.Setpgid(0, 0) != nil || unix.IoctlSetPointerInt(fd, unix.TIOCSPGRP, me) != nil {
		terminal.Close()
		return none
	}
	return func() {
		_ = unix.IoctlSetPointerInt(fd, unix.TIOCSPGRP, before) // the terminal may be gone
		terminal.Close()
	}
}
