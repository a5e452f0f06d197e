//go:build !unix

package ctl

// ownTerminal does nothing where processes have no groups.
func ownTerminal() (giveBack func()) { return func() {} }
