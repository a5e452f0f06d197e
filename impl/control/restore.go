package control

import (
	"context"
	"io"
	"net/http"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin/backup"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
)

// RestoreFull implements restore_full.
func (h *handlers) RestoreFull(ctx context.Context, r api.RestoreFullRequestObject) (api.RestoreFullResponseObject, error) {
	o := backup.RestoreOptions{Replace: conv.Deref(r.Params.Replace), ResumeBridges: conv.Deref(r.Params.ResumeBridges)}
	return restoreResponse{ctx, h.o.Services().Backups, r.Body, o}, nil
}

// restoreResponse runs the restore while it is written, because only then can it change the connection's deadlines.
type restoreResponse struct {
	ctx     context.Context
	backups *backup.Service
	body    io.Reader
	o       backup.RestoreOptions
}

// VisitRestoreFullResponse implements the generated response interface.
func (r restoreResponse) VisitRestoreFullResponse(w http.ResponseWriter) error {
	body := uploadReader{r.body, http.NewResponseController(w)}
	_ = body.conn.SetWriteDeadline(time.Time{}) // only test writers lack deadlines
	sum, err := r.backups.Restore(r.ctx, body, r.o)
	if err != nil {
		_, _ = io.Copy(io.Discard, body) // a client that is still sending would miss the response
		return api.RestoreFull409JSONResponse{Message: err.Error()}.VisitRestoreFullResponse(w)
	}
	audit.Change(r.ctx, nil, sum)
	return api.RestoreFull200JSONResponse(sum.Describe()).VisitRestoreFullResponse(w)
}

// uploadReader gives each read its own deadline.
type uploadReader struct {
	r    io.Reader
	conn *http.ResponseController
}

func (u uploadReader) Read(p []byte) (int, error) {
	_ = u.conn.SetReadDeadline(time.Now().Add(Timeout)) // the read reports a broken connection
	return u.r.Read(p)
}

// AcceptRestore implements accept_restore.
func (h *handlers) AcceptRestore(ctx context.Context, _ api.AcceptRestoreRequestObject) (api.AcceptRestoreResponseObject, error) {
	if err := h.o.Services().Backups.Accept(ctx); err != nil {
		return api.AcceptRestore409JSONResponse{RefusedJSONResponse: refused(err)}, nil
	}
	return api.AcceptRestore204Response{}, nil
}
