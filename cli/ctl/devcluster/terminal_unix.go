//go:build unix

package devcluster

import (
	"os"
	"os/signal"

	"golang.org/x/sys/unix"
)

// takeForeground makes this process the terminal's foreground process group, so that Ctrl-C reaches only it and its
// children. Otherwise a parent such as make or "go run" would get the signal too and report a failure after a graceful
// shutdown. restore returns the terminal to the previous group.
func takeForeground() (restore func()) {
	none := func() {}
	terminal, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
	if err != nil {
		return none // without a terminal there is no Ctrl-C
	}
	fd, executable := int(terminal.Fd()), os.Getpid()
	before, err := unix.IoctlGetInt(fd, unix.TIOCGPGRP)
	if err != nil || before != unix.Getpgrp() || before == executable { // running in the background, or already in its own group
		terminal.Close()
		return none
	}
	// SIGTTOU would stop this process when it takes the terminal. SIGTSTP (Ctrl-Z) would stop it without stopping the
	// parent that waits for it.
	signal.Ignore(unix.SIGTTOU, unix.SIGTSTP)
	if unix.Setpgid(0, 0) != nil || unix.IoctlSetPointerInt(fd, unix.TIOCSPGRP, executable) != nil {
		terminal.Close()
		return none
	}
	return func() {
		_ = unix.IoctlSetPointerInt(fd, unix.TIOCSPGRP, before) // the terminal may be gone
		terminal.Close()
	}
}
