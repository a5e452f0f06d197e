//go:build !unix

package cli

import "syscall"

func newSession() *syscall.SysProcAttr { return nil }

// dropPrivileges does nothing, because mosquitto ignores the option user on these systems.
func dropPrivileges(string) error { return nil }
