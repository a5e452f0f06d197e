//go:build !linux

package history

import "os"

// reserve makes f that long. It gets its place on the disk when it is written.
func reserve(f *os.File, size int64) error { return f.Truncate(size) }
