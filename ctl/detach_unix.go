//go:build unix

package ctl

import (
	"os/exec"
	"syscall"
)

// detach has a process outlive the terminal that it is started from.
func detach(c *exec.Cmd) { c.SysProcAttr = &syscall.SysProcAttr{Setsid: true} }
