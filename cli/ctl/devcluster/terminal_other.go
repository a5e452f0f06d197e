//go:build !unix

package devcluster

// takeForeground does nothing on systems without process groups.
func takeForeground() (restore func()) { return func() {} }
