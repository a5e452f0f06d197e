package impl

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// errStopping has the kind that every API reports with 503 and Retry-After. The SDKs repeat any request after it, so a change must
// not get it once it has begun.
var errStopping = &admin.Error{Kind: admin.Retryable, Code: admin.Stopping, Message: "the node is stopping"}

// maxDrain is how long a stopping node waits for the changes and the requests to devices that are in progress.
const maxDrain = 5 * time.Second

// shutdown is the state of [Server.Drain].
type shutdown struct {
	changes atomic.Int64 // the requests in progress that are not safe to repeat

	draining, waitsEnded    context.Context // they end when Drain begins and returns
	beginDraining, endWaits context.CancelFunc
}

func (d *shutdown) init() {
	d.draining, d.beginDraining = context.WithCancel(context.Background())
	d.waitsEnded, d.endWaits = context.WithCancel(context.Background())
}

// Drain gives the changes in progress a few seconds to finish, and then ends the requests that still wait for a device.
// Options.Stopping must be true already.
func (s *Server) Drain(ctx context.Context) {
	s.beginDraining()
	defer s.endWaits()
	ctx, cancel := context.WithTimeout(ctx, maxDrain)
	defer cancel()
	for s.changes.Load() > 0 && ctx.Err() == nil {
		periodic.Sleep(ctx, 5*time.Millisecond)
	}
}

// refuseIfStopped returns a writer that replaces the response to a read with 503 if the node has begun to stop in the meantime,
// because the result may then lack what has already stopped.
func (s *Server) refuseIfStopped(w http.ResponseWriter, a *restAPI) http.ResponseWriter {
	return &replacingWriter{ResponseWriter: w, replace: func(int) bool {
		if !s.o.Stopping() {
			return false
		}
		clear(w.Header())
		s.refuse(w, a, errStopping)
		return true
	}}
}

// replacingWriter calls replace when a response begins. If that has written another response, it discards the original one.
type replacingWriter struct {
	http.ResponseWriter
	replace           func(status int) bool
	started, replaced bool
}

// WriteHeader implements [http.ResponseWriter].
func (w *replacingWriter) WriteHeader(status int) {
	if w.started {
		return
	}
	if w.started, w.replaced = true, w.replace(status); !w.replaced {
		w.ResponseWriter.WriteHeader(status)
	}
}

// Write implements [http.ResponseWriter].
func (w *replacingWriter) Write(p []byte) (int, error) {
	if w.WriteHeader(http.StatusOK); w.replaced {
		return len(p), nil
	}
	return w.ResponseWriter.Write(p)
}

// Unwrap gives [http.ResponseController] access to the underlying writer.
func (w *replacingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
