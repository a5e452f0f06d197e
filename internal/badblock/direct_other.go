//go:build !linux

package badblock

import (
	"errors"
	"path/filepath"
)

func readDirect(string, []byte, int64) error { return errors.ErrUnsupported }

func isSameDevice(a, b string) bool { return filepath.Dir(a) == filepath.Dir(b) }
