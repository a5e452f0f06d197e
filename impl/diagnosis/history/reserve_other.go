//go:build !linux

package history

import "os"

// reserve extends f to size. Disk space is allocated on write.
func reserve(f *os.File, size int64) error { return f.Truncate(size) }
