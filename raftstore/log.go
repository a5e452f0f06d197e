package raftstore

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// errorLogInterval limits repeated errors: on a full disk, raft fails several times a second.
const errorLogInterval = time.Minute

// raftLogger forwards raft's log to slog. Messages about elections and about unreachable peers are logged at debug
// level. So are the warnings of a standalone node, which concern peers that it does not have.
func raftLogger(to *slog.Logger, alone bool) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Debug})
	l.RegisterSink(sink{to, loglimit.Logger(to, 1, errorLogInterval), alone})
	return l
}

// routineErrors need no operator. Most are those of a connection that one side has closed. After ErrLogNotFound, the leader
// sends a snapshot to the follower, as it does after each restore. Where that error is fatal, raft also panics.
var routineErrors = []error{net.ErrClosed, io.ErrClosedPipe, raft.ErrTransportShutdown, syscall.ECONNRESET, syscall.EPIPE, raft.ErrLogNotFound}

type sink struct {
	to      *slog.Logger
	limited *slog.Logger // for errors
	alone   bool
}

// Accept logs one line.
func (s sink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	to := slog.LevelDebug
	aboutPeer, routine := false, false
	args = slices.Clone(args)
	for i := 0; i+1 < len(args); i += 2 {
		switch args[i] {
		case "error":
			args[i] = "err"
			err, is := args[i+1].(error)
			routine = is && slices.ContainsFunc(routineErrors, func(r error) bool { return errors.Is(err, r) })
		case "time", "level", "msg": // slog uses these keys itself
			args[i] = "raft_" + args[i].(string)
		case "peer", "target", "server-id":
			aboutPeer = true
		}
	}
	switch {
	case aboutPeer: // package cluster logs a node that is down, once
	case routine:
	case level >= hclog.Error:
		s.limited.Error("raft: "+msg, args...)
		return
	case level == hclog.Warn && !s.alone:
		to = slog.LevelInfo
	}
	s.to.Log(context.Background(), to, "raft: "+msg, args...)
}

var _ hclog.SinkAdapter = sink{}
