package logbuf

import (
	"fmt"
	"io"
	"os"
	"syscall"
)

// IsJournal reports whether w is connected to the systemd journal, which reads a prefix such as <3> as the priority of
// a line. A process inherits JOURNAL_STREAM even if its output is redirected, so the variable must identify w.
func IsJournal(w io.Writer) bool {
	f, isFile := w.(*os.File)
	if !isFile {
		return false
	}
	info, err := f.Stat()
	if err != nil {
		return false
	}
	stat := info.Sys().(*syscall.Stat_t)
	return os.Getenv("JOURNAL_STREAM") == fmt.Sprintf("%d:%d", stat.Dev, stat.Ino)
}
