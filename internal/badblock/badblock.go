// Package badblock tells a damaged block from a disk that is unavailable. Both can fail a read with EIO, but only the first is a
// reason to give up data.
//
// A block is damaged if several attempts to read it fail, and a neighbor can be read before and after each of them. The neighbor has to
// come from the disk, so these reads bypass the page cache where that is possible. A block of zeros does not count as a neighbor, because
// a file system returns unwritten blocks without asking the disk.
package badblock

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
)

// Size is the size of a block in bytes.
const Size = 4096

// filler replaces the bytes of a damaged block. Zeros would look like space that was never written.
const filler = 0xBD

var (
	// ErrDamaged means that a file has a damaged block.
	ErrDamaged = errors.New("a block of the file is unreadable")
	// ErrUnavailable means that a read has failed, and that nothing shows the data to be lost.
	ErrUnavailable = errors.New("the disk may be unavailable")
)

// pauses precede the repeated attempts.
var pauses = [...]time.Duration{10 * time.Millisecond, 40 * time.Millisecond, 200 * time.Millisecond}

// lastDamaged is the path of the latest file with a damaged block. Its attempts need no pauses, which thousands of small reads would add up.
var lastDamaged atomic.Value

// File is a file that is open for reading.
type File struct {
	io.ReaderAt
	Path string
	Size int64
}

// Fill reads len(b) bytes at off, and returns the offsets of the damaged blocks among them. Their bytes in b are arbitrary, but not zero.
func (f File) Fill(b []byte, off int64) (damaged []int64, err error) {
	switch n, err := f.ReadAt(b, off); {
	case n == len(b):
		return nil, nil
	case errors.Is(err, io.EOF):
		return nil, io.ErrUnexpectedEOF
	case !IsDeviceError(err):
		return nil, err
	case !IsBlockError(err):
		return nil, fmt.Errorf("%w: %w", err, ErrUnavailable)
	}
	for at := off - off%Size; at < off+int64(len(b)); at += Size {
		damaged = append(damaged, at)
	}
	if damaged, err = f.fillBlocks(b, off, damaged); len(damaged) == 0 {
		return nil, err
	}
	canReadNeighbor := f.findNeighbor(damaged)
	isAvailable := true
	for _, pause := range pauses {
		if lastDamaged.Load() != f.Path {
			time.Sleep(pause)
		}
		isAvailable = isAvailable && canReadNeighbor()
		if damaged, err = f.fillBlocks(b, off, damaged); len(damaged) == 0 {
			return nil, err
		}
		isAvailable = isAvailable && canReadNeighbor()
	}
	if !isAvailable {
		return nil, fmt.Errorf("%w, also for the neighboring blocks: %w", syscall.EIO, ErrUnavailable)
	}
	lastDamaged.Store(f.Path)
	return damaged, nil
}

// fillBlocks copies blocks into b, which starts at the offset off, and returns those that may be damaged. It follows a failed read,
// so any other error leaves open whether the data is lost.
func (f File) fillBlocks(b []byte, off int64, blocks []int64) (failed []int64, err error) {
	for _, at := range blocks {
		data, err := f.readBlock(at)
		if IsBlockError(err) {
			data = bytes.Repeat([]byte{filler}, Size)
			failed = append(failed, at)
		} else if err != nil {
			return nil, fmt.Errorf("%w: %w", err, ErrUnavailable)
		}
		copy(b[max(at-off, 0):], data[max(off-at, 0):])
	}
	return failed, nil
}

// readBlock reads one block, which is shorter at the end of the file.
func (f File) readBlock(at int64) ([]byte, error) {
	b := make([]byte, min(Size, f.Size-at))
	if _, isReal := f.ReaderAt.(*os.File); isReal {
		if err := readDirect(f.Path, b, at); !errors.Is(err, errors.ErrUnsupported) {
			return b, err
		}
	}
	if n, err := f.ReadAt(b, at); n < len(b) {
		return nil, err
	}
	return b, nil
}

// hasData reports whether a block can be read, and is not all zeros.
func (f File) hasData(at int64) bool {
	if at < 0 || at >= f.Size {
		return false
	}
	b, err := f.readBlock(at)
	return err == nil && slices.ContainsFunc(b, func(c byte) bool { return c != 0 })
}

// findNeighbor returns a function that reports whether a neighbor of the failed blocks can be read.
func (f File) findNeighbor(failed []int64) func() bool {
	for distance := int64(Size); distance < 2*f.Size; distance *= 2 {
		for _, at := range [...]int64{max(failed[0]-distance, 0), failed[0] + distance} {
			if f.hasData(at) {
				return func() bool { return f.hasData(at) }
			}
		}
	}
	// If all data of the file is in one block, its neighbors are other files.
	_, isReal := f.ReaderAt.(*os.File)
	isSmall := isReal && slices.Equal(failed, []int64{0})
	if isSmall && f.Size > Size {
		_, err := f.readBlock(Size)
		isSmall = err == nil
	}
	return func() bool { return isSmall && canReadNearbyFile(f.Path) }
}

// canReadNearbyFile reports whether a file on the same disk can be read, in the directory of path or in its parent.
func canReadNearbyFile(path string) bool {
	for _, dir := range [...]string{filepath.Dir(path), filepath.Dir(filepath.Dir(path))} {
		entries, _ := os.ReadDir(dir) // an unreadable directory has no readable file
		for _, e := range entries {
			other := filepath.Join(dir, e.Name())
			if !e.Type().IsRegular() || !isSameDevice(path, other) {
				continue
			}
			if f, file, err := open(other); err == nil {
				readable := f.hasData(0)
				file.Close() // read-only
				if readable {
					return true
				}
			}
		}
	}
	return false
}

func open(path string) (File, io.Closer, error) {
	file, err := os.Open(path)
	if err != nil {
		return File{}, nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return File{}, nil, errors.Join(err, file.Close())
	}
	return File{file, path, info.Size()}, file, nil
}

// Copy writes the content of a file to w. The error wraps [ErrDamaged] if the file has a damaged block.
func Copy(w io.Writer, path string) error {
	f, file, err := open(path)
	if err != nil {
		return err
	}
	defer file.Close() // read-only
	buf := make([]byte, min(f.Size, 64*Size))
	for off := int64(0); off < f.Size; off += int64(len(buf)) {
		buf = buf[:min(int64(len(buf)), f.Size-off)]
		damaged, err := f.Fill(buf, off)
		if len(damaged) > 0 {
			err = ErrDamaged
		}
		if err != nil {
			return &os.PathError{Op: "read", Path: path, Err: err}
		}
		if _, err := w.Write(buf); err != nil {
			return err
		}
	}
	return nil
}

// ReadFile is like [os.ReadFile], with the errors of [Copy].
func ReadFile(path string) ([]byte, error) {
	var b bytes.Buffer
	if err := Copy(&b, path); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}

// Check reads a whole file, and returns the errors of [Copy].
func Check(path string) error { return Copy(io.Discard, path) }
