//go:build !linux

package badblock

import (
	"errors"
	"path/filepath"
	"syscall"
)

var (
	blockErrors  = []syscall.Errno{syscall.EIO}
	outageErrors = []syscall.Errno{syscall.ETIMEDOUT, syscall.ENODEV}
)

func readDirect(string, []byte, int64) error { return errors.ErrUnsupported }

func isSameDevice(a, b string) bool { return filepath.Dir(a) == filepath.Dir(b) }
