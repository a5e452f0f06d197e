//go:build unix

package ctl

import (
	"os/exec"
	"syscall"
)

// detach makes the process outlive the terminal that started it.
func detach(c *exec.Cmd) { c.SysProcAttr = &syscall.SysProcAttr{Setsid: true} }
