//go:build unix

package ctl

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestInterruptedDownloadLeavesNoFile(t *testing.T) {
	dir := t.TempDir()
	testkit.WriteFile(t, filepath.Join(dir, ".nightly-123.partial"), []byte("from a killed process"))
	testkit.WriteFile(t, filepath.Join(dir, ".nightly-2027"), []byte("the user's own"))
	r, w := io.Pipe()
	go func() {
		if _, err := w.Write([]byte("secret")); err == nil { // it has been read, so the signal is handled
			_ = syscall.Kill(os.Getpid(), syscall.SIGTERM)
		}
	}()
	if err := saveTo(filepath.Join(dir, "nightly"), r); err == nil {
		t.Error("an interrupted download succeeded")
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 || left[0].Name() != ".nightly-2027" {
		t.Errorf("got the files %v (%v), want only the user's own", left, err)
	}
}

func TestOutputKeepsLinksAndFIFOs(t *testing.T) {
	dir := t.TempDir()
	target, link, dangling, fifo := filepath.Join(dir, "target"), filepath.Join(dir, "link"), filepath.Join(dir, "dangling"), filepath.Join(dir, "fifo")
	testkit.WriteFile(t, target, []byte("old"))
	testkit.Must(t, errors.Join(os.Symlink("target", link), os.Symlink("nothing", dangling), syscall.Mkfifo(fifo, 0o600)))
	reader, err := os.OpenFile(fifo, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	testkit.Must(t, err)
	defer reader.Close()
	for name, kind := range map[string]fs.FileMode{link: fs.ModeSymlink, dangling: fs.ModeSymlink, fifo: fs.ModeNamedPipe} {
		if err := saveTo(name, io.NopCloser(strings.NewReader("new"))); (err != nil) != (name == dangling) {
			t.Errorf("%s: got the error %v", name, err)
		}
		if info, err := os.Lstat(name); err != nil || info.Mode().Type() != kind {
			t.Errorf("%s was replaced (%v)", name, err)
		}
	}
	if got, err := os.ReadFile(target); string(got) != "new" {
		t.Errorf("got %q, %v in the link's target", got, err)
	}
	if got, err := io.ReadAll(reader); string(got) != "new" {
		t.Errorf("got %q, %v from the FIFO", got, err)
	}
}

func TestInterruptedRestoreSaysThatItMayContinue(t *testing.T) {
	err := awaitRestore(t.Context(), func(context.Context) error {
		_ = syscall.Kill(os.Getpid(), syscall.SIGTERM)
		<-t.Context().Done() // like a read of standard input, it ignores the signal
		return nil
	})
	if !errors.Is(err, errRestoreInterrupted) {
		t.Errorf("got %v, want %v", err, errRestoreInterrupted)
	}
}
