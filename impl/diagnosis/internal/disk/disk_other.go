//go:build !linux && !darwin

package disk

// Free is not implemented on this platform.
func Free(string) (free, size int64, ok bool) { return 0, 0, false }

// DescribeVolatile recognizes no file system on this platform.
func DescribeVolatile(string) string { return "" }
