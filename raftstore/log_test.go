package raftstore

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
)

// Raft reports routine events as errors, such as the closed connections of a node that stops.
func TestRaftLines(t *testing.T) {
	for err, want := range map[error]string{
		raft.ErrTransportShutdown: "DEBUG",
		raft.ErrLogNotFound:       "DEBUG",
		io.ErrClosedPipe:          "DEBUG",
		net.ErrClosed:             "DEBUG",
		&net.OpError{Op: "read", Err: syscall.ECONNRESET}: "DEBUG",
		&net.OpError{Op: "write", Err: syscall.EPIPE}:     "DEBUG",
		errors.New("a full disk"):                         "ERROR",
	} {
		var out bytes.Buffer
		raftLogger(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})), false).
			Error("failed to decode incoming command", "error", err)
		if !strings.Contains(out.String(), "level="+want) {
			t.Errorf("%v: got %q, want %s", err, &out, want)
		}
	}
}
