package badblock

import (
	"errors"
	"slices"
	"syscall"
)

// IsBlockError reports whether a damaged block can cause err. The error alone proves no damage: see [File.Fill].
func IsBlockError(err error) bool { return wrapsErrno(err, blockErrors) }

// IsDeviceError reports whether err comes from a damaged block, or from a device that does not respond.
func IsDeviceError(err error) bool { return IsBlockError(err) || wrapsErrno(err, outageErrors) }

func wrapsErrno(err error, list []syscall.Errno) bool {
	return slices.ContainsFunc(list, func(errno syscall.Errno) bool { return errors.Is(err, errno) })
}
