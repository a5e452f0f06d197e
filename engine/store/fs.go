package store

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/internal/filelock"
)

// FS is the file system interface of a store. The default is [SystemFS]; tests substitute their own.
type FS interface {
	MkdirAll(dir string) error
	// List returns the names of all entries of dir.
	List(dir string) ([]string, error)
	ReadFile(path string) ([]byte, error)
	// Create creates an empty file for writing. It replaces an existing one.
	Create(path string) (File, error)
	// Open opens an existing file for writing.
	Open(path string) (File, error)
	// Rename renames a file that is not open. It replaces an existing file of the new name.
	Rename(from, to string) error
	Remove(path string) error
	// SyncDir returns when the entries of dir are on disk.
	SyncDir(dir string) error
	// Lock locks path until the result is closed or the process exits. The error wraps [ErrInUse] if it is already
	// locked.
	Lock(path string) (io.Closer, error)
}

// PartsFS is an FS that can read parts of a file. With any other FS, the store reads whole files into memory.
type PartsFS interface {
	FS
	// OpenParts opens a file for reading and returns its length.
	OpenParts(path string) (FileParts, int64, error)
}

// SpaceFS is an FS that reports its free space. A store on a SpaceFS treats that space as a second limit and keeps a
// reserve. On other file systems, a full disk is a write error like any other.
type SpaceFS interface {
	FS
	// Space returns the bytes available to this process on the disk that holds dir, and the size of that disk.
	Space(dir string) (free, size int64, err error)
}

// FileParts is a file that is open for reading.
type FileParts interface {
	io.ReaderAt
	io.Closer
}

// File is a file that is open for writing.
type File interface {
	io.WriterAt
	// Sync returns when the written data and the file's length are on disk.
	Sync() error
	// Reserve extends the file to at least size bytes, and allocates its blocks if the system can.
	Reserve(size int64) error
	Truncate(size int64) error
	Close() error
}

// SystemFS returns the operating system's file system.
func SystemFS() FS { return systemFS{} }

type systemFS struct{}

func (systemFS) MkdirAll(dir string) error            { return os.MkdirAll(dir, 0o700) }
func (systemFS) ReadFile(path string) ([]byte, error) { return os.ReadFile(path) }
func (systemFS) Rename(from, to string) error         { return os.Rename(from, to) }
func (systemFS) Remove(path string) error             { return os.Remove(path) }
func (systemFS) SyncDir(dir string) error             { return syncDir(dir) }

func (systemFS) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

func (systemFS) Create(path string) (File, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	return systemFile{f}, nil
}

func (systemFS) Open(path string) (File, error) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	return systemFile{f}, nil
}

func (systemFS) OpenParts(path string) (FileParts, int64, error) {
	// O_NONBLOCK has no effect on a regular file. Without it, package os sets and clears that flag with four system calls.
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, 0, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, info.Size(), nil
}

type systemFile struct{ *os.File }

func (f systemFile) Sync() error              { return syncData(f.File) }
func (f systemFile) Reserve(size int64) error { return reserve(f.File, size) }

// lengthen extends a file to at least size bytes without allocating blocks.
func lengthen(f *os.File, size int64) error {
	info, err := f.Stat()
	if err != nil || info.Size() >= size {
		return err
	}
	return f.Truncate(size)
}

func (systemFS) Lock(path string) (io.Closer, error) {
	lock, err := filelock.TryLock(path)
	if errors.Is(err, filelock.ErrHeld) {
		err = ErrInUse
	}
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return lock, nil
}
