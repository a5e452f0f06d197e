package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"
)

// watchInterval is how often a busy store checks that its files still exist. Checking before every commit would not
// save any message: one that was acknowledged just before the deletion is lost in the same way.
const watchInterval = 100 * time.Millisecond

// errDeleted means that the store's directory or current segment is no longer the one that it opened. Writes to a
// deleted file succeed, so without this check the store would go on committing data that no restart can find.
var errDeleted = errors.New("was deleted or replaced while the node was running")

// watchFS is an FS that can detect the deletion of an open file.
type watchFS interface {
	watch(path string) (*watched, error)
}

// watched is a file or directory that is held open, so that no other file can get its inode. A nil *watched checks
// nothing.
type watched struct {
	file *os.File
	info fs.FileInfo
}

// check returns an error if the path no longer leads to the watched file.
func (w *watched) check() error {
	if w == nil {
		return nil
	}
	info, err := os.Stat(w.file.Name())
	if errors.Is(err, fs.ErrNotExist) || err == nil && !os.SameFile(info, w.info) {
		return fmt.Errorf("%s %w", w.file.Name(), errDeleted)
	}
	return err
}

func (w *watched) close() {
	if w != nil {
		_ = w.file.Close() // nothing was written, so the error does not matter
	}
}

// watch starts to watch path, if the file system supports that.
func (d *Disk) watch(path string) (*watched, error) {
	if fsys, ok := d.o.FS.(watchFS); ok {
		return fsys.watch(path)
	}
	return nil, nil
}

// checkDirectory must pass before any file is created or deleted: a directory that has replaced the store's own, such
// as a restored backup, must stay untouched.
func (d *Disk) checkDirectory() error { return d.watchedDir.check() }

// checkFiles checks the directory and the current segment if a check is due.
func (d *Disk) checkFiles(now time.Time, force bool) error {
	if !force && now.Before(d.watchAt) {
		return nil
	}
	d.watchAt = now.Add(watchInterval)
	if err := d.checkDirectory(); err != nil {
		return err
	}
	return d.watchedFile.check()
}
