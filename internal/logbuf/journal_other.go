//go:build !linux

package logbuf

import "io"

// IsJournal reports whether w is connected to the systemd journal, which only Linux has.
func IsJournal(io.Writer) bool { return false }
