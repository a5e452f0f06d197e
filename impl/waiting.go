package impl

import (
	"context"
	"net/http"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/control"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

var errTooManyWaiting = &admin.Error{
	Kind: admin.Retryable, Code: admin.Overloaded,
	Message: "the caller has too many requests that wait for a reply or a message on this node, so this one was not carried out: send it again later",
}

// runWaiting runs an operation that waits for messages (x-waits). It may give back its turn, and ends early when the node stops. Its
// caller is checked again before the result is sent, which may have messages from after a revocation.
func (s *Server) runWaiting(c *call, w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	stopped := s.waitsEnded
	if c.op.safe { // another node can repeat it
		stopped = s.draining
	}
	defer context.AfterFunc(stopped, func() { cancel(errStopping) })()
	ctx = admin.WithWaiting(ctx, func() error {
		if conn, limited := r.Context().Value(limitedConnKey{}).(*limitedConn); limited && !conn.beginWait(r.Context(), c.actor) {
			return errTooManyWaiting
		}
		// An expired read deadline would cancel the request. Only test writers lack deadlines.
		deadlines := http.NewResponseController(w)
		_ = deadlines.SetReadDeadline(noDeadline)
		_ = deadlines.SetWriteDeadline(time.Now().Add(control.Timeout + maxQueueWait))
		return nil
	})
	out := &replacingWriter{ResponseWriter: w, replace: func(status int) bool {
		return status == http.StatusOK && c.listener != Control && s.rejectIfRevoked(c, w, r)
	}}
	c.api.run(c, out, r.WithContext(ctx))
}

// rejectIfRevoked responds with an error unless the caller of a running request still has its rights, and reports whether it did.
func (s *Server) rejectIfRevoked(c *call, w http.ResponseWriter, r *http.Request) bool {
	switch {
	case !admin.CatchUp(r.Context(), s.o.SyncLeased):
		s.refuse(w, c.api, admin.StoreError(raftstore.ErrNoLeader))
	case s.isRevoked(*c, r):
		c.api.format.reject(w, r, http.StatusForbidden, "the account was deleted or restricted while the request was waiting")
	default:
		return false
	}
	return true
}
