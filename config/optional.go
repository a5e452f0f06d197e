package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// IsAbsent reports whether the error of opening an optional file means that there is no such file. Any other error must be reported,
// because the file may restrict access. A working directory that cannot be searched has no files, as for a service that was started
// from the home directory of root.
func IsAbsent(path string, err error) bool {
	if errors.Is(err, fs.ErrPermission) && !filepath.IsAbs(path) {
		_, err := os.Stat(".")
		return err != nil
	}
	if info, linkErr := os.Lstat(path); linkErr == nil && info.Mode()&fs.ModeSymlink != 0 { // a link whose target is missing, as on a volume that is not mounted
		return false
	}
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// mayExist reports whether a file exists or cannot be examined. In the second case, reading it gives the error.
func mayExist(path string) bool {
	_, err := os.Stat(path)
	return !IsAbsent(path, err)
}

// exists reports whether an optional file exists, and records a fault if that cannot be determined.
func (l *loader) exists(path string) bool {
	_, err := os.Stat(path)
	if err != nil && !IsAbsent(path, err) {
		l.fault(path, "", "cannot check whether it exists: %v", FileError(err))
	}
	return err == nil
}

// FileError returns the cause of a failed file operation, without the path. A permission error names the user, because in a container
// that often differs from the owner of the file.
func FileError(err error) error {
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		err = failed.Err
	}
	if errors.Is(err, fs.ErrPermission) && os.Getuid() >= 0 {
		return fmt.Errorf("%w for user %d; let that user read the file and search its directories", err, os.Getuid())
	}
	return err
}
