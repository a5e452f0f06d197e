package atomicfile

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestFailedWriteChangesNothing(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "file")
	for _, content := range []string{"first", "second"} {
		if err := WriteFile(name, []byte(content), 0o640); err != nil {
			t.Fatal(err)
		}
	}
	failure := errors.New("source failed")
	err := Write(name, 0o600, func(w io.Writer) error {
		_, err := io.WriteString(w, "partial")
		return errors.Join(err, failure)
	})
	if !errors.Is(err, failure) {
		t.Errorf("got %v, want the error of the write function", err)
	}
	if got, err := os.ReadFile(name); string(got) != "second" {
		t.Errorf("content is %q (%v), want %q", got, err, "second")
	}
	if info, err := os.Stat(name); err != nil || info.Mode().Perm() != 0o640 {
		t.Errorf("mode is %v (%v), want 0640", info, err)
	}
	if entries, err := os.ReadDir(dir); len(entries) != 1 {
		t.Errorf("directory has %v (%v), want only the file", entries, err)
	}
}
