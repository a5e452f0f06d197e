//go:build !unix

package ctl

import "os/exec"

// detach does nothing, because processes outlive their terminal on these systems.
func detach(*exec.Cmd) {}
