package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
)

// saveTo writes a download to a file that only its owner can read. See writeOutput.
func saveTo(name string, from io.ReadCloser) error {
	return saveFile(name, 0o600, from)
}

// saveFile is like saveTo for a file with any mode.
func saveFile(name string, mode fs.FileMode, from io.ReadCloser) error {
	err := writeOutput(name, mode, func() { from.Close() }, func(w io.Writer) error {
		_, err := io.Copy(w, from)
		return err
	})
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", name, err)
	}
	return nil
}

// isStream reports whether name leads to a FIFO, a device or a socket, which must not be replaced.
func isStream(name string) bool {
	info, err := os.Stat(name)
	return err == nil && !info.Mode().IsRegular() && !info.IsDir()
}

// writeOutput writes to a path that the user has given. It follows symbolic links, and writes through a FIFO or a device.
// A regular file is either complete and on disk, or unchanged. A signal calls abort, which must make write fail, instead of
// ending the program, so that no temporary file with secrets remains.
func writeOutput(name string, mode fs.FileMode, abort func(), write func(io.Writer) error) error {
	if isStream(name) {
		return writeStream(name, write)
	}
	name, err := resolveOutput(name)
	if err != nil {
		return err
	}
	interrupted, stop := notifyInterrupt(context.Background())
	defer stop()
	defer context.AfterFunc(interrupted, func() {
		stop() // a second signal ends the program
		abort()
	})()
	_ = atomicfile.RemoveLeftovers(name) // those of another user must not prevent the backup
	return atomicfile.Write(name, mode, write)
}

// notifyInterrupt returns a context that ends at a signal that would otherwise end the program.
func notifyInterrupt(ctx context.Context) (context.Context, context.CancelFunc) {
	return signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
}

// resolveOutput returns the path of the regular file to create or replace.
func resolveOutput(name string) (string, error) {
	info, err := os.Stat(name) // unlike EvalSymlinks, this obeys the kernel's protection against other users' links
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if target, err := os.Readlink(name); err == nil {
			return "", fmt.Errorf("it is a symbolic link to %s, which does not exist", target)
		}
		return name, nil
	case err != nil:
		return "", err
	case info.IsDir():
		return "", errors.New("it is a directory")
	}
	return filepath.EvalSymlinks(name)
}

func writeStream(name string, write func(io.Writer) error) error {
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	err = write(f)
	if info, statErr := f.Stat(); err == nil && statErr == nil && info.Mode().Type() == fs.ModeDevice { // a block device
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
