//go:build !linux && !darwin

package diagnosis

// diskFree is not implemented on this platform.
func diskFree(string) (free, size int64, ok bool) { return 0, 0, false }

// volatileFileSystem recognizes no file system on this platform.
func volatileFileSystem(string) string { return "" }
