package impl

import (
	"net/http"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// errStopping has the kind that every API reports with 503 and Retry-After.
var errStopping = &admin.Error{Kind: admin.Retryable, Code: admin.Stopping, Message: "the node is stopping"}

// stoppingWriter replaces the response to a read with 503 if the node has begun to stop in the meantime, because the
// result may then lack what has already stopped.
type stoppingWriter struct {
	http.ResponseWriter
	server   *Server
	api      *restAPI
	started  bool
	replaced bool
}

// WriteHeader implements [http.ResponseWriter].
func (w *stoppingWriter) WriteHeader(status int) {
	if w.started {
		return
	}
	if w.started, w.replaced = true, w.server.o.Stopping(); w.replaced {
		clear(w.Header())
		w.server.refuse(w.ResponseWriter, w.api, errStopping)
		return
	}
	w.ResponseWriter.WriteHeader(status)
}

// Write implements [http.ResponseWriter].
func (w *stoppingWriter) Write(p []byte) (int, error) {
	if w.WriteHeader(http.StatusOK); w.replaced {
		return len(p), nil
	}
	return w.ResponseWriter.Write(p)
}

// Unwrap gives [http.ResponseController] access to the underlying writer.
func (w *stoppingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
