// Package filelock gives one process the exclusive use of a file. The operating system releases the lock when that process exits for any reason.
package filelock

import (
	"errors"
	"os"
)

// ErrHeld means that another process, or another open file of this one, has the lock.
var ErrHeld = errors.New("the file is locked")

// A File is an open file that can be locked.
type File struct{ *os.File }

// Close releases the lock, if the file has it, and closes the file.
//
// Closing alone would not do. A child process shares all open files between its fork and its exec, so it would keep the lock for that moment.
func (f File) Close() error {
	_ = f.unlock() // it fails for a file that was never locked, and otherwise the close releases the lock a moment later
	return f.File.Close()
}
