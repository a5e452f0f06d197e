//go:build !unix

package ctl

import "os/exec"

// detach does nothing: processes outlive the terminal here.
func detach(*exec.Cmd) {}
