package badblock

import (
	"errors"
	"io"
	"os"
	"syscall"
)

// The page cache reports most failed reads as EIO, but a direct read and a sync get the code of the block layer. The kernel lists
// those codes as blk_errors in block/blk-core.c.
var (
	// blockErrors are a general failure, a medium error and a failed integrity check.
	blockErrors = []syscall.Errno{syscall.EIO, syscall.ENODATA, syscall.EILSEQ}
	// outageErrors are two timeouts, a failed transport, a failed target, a reservation conflict and a device that is offline.
	outageErrors = []syscall.Errno{syscall.ETIMEDOUT, syscall.ETIME, syscall.ENOLINK, syscall.EREMOTEIO, syscall.EBADE, syscall.ENODEV}
)

// readDirect fills b from the block at an offset, and bypasses the page cache. Not every file system supports that.
func readDirect(path string, b []byte, at int64) (err error) {
	defer func() {
		if errors.Is(err, syscall.EINVAL) {
			err = errors.ErrUnsupported
		}
	}()
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECT, 0)
	if err != nil {
		return err
	}
	defer f.Close() // read-only
	aligned, err := syscall.Mmap(-1, 0, Size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		return err
	}
	defer syscall.Munmap(aligned) // it fails only for an invalid range
	n, err := f.ReadAt(aligned, at)
	if copy(b, aligned[:n]) == len(b) {
		return nil
	}
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

func isSameDevice(a, b string) bool {
	var x, y syscall.Stat_t
	return syscall.Stat(a, &x) == nil && syscall.Stat(b, &y) == nil && x.Dev == y.Dev
}
