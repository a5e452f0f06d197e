//go:build !unix

package admin

// maxFiles returns a nominal limit on systems that do not limit open files.
func maxFiles() int64 { return 1 << 24 }
