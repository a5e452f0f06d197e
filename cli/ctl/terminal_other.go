//go:build !unix

package ctl

// takeForeground does nothing on systems without process groups.
func takeForeground() (restore func()) { return func() {} }
