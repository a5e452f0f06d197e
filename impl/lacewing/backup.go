package lacewing

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/backup"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
)

// downloadTimeout is how long a client may take to read one block of a backup. The nodes keep the backup in memory
// meanwhile.
const downloadTimeout = time.Minute

// CreateBackup implements create_backup.
func (h *handlers) CreateBackup(ctx context.Context, r api.CreateBackupRequestObject) (api.CreateBackupResponseObject, error) {
	o := backup.CreateOptions{Partial: conv.Deref(r.Params.Partial), Wait: time.Duration(conv.Deref(r.Params.Wait)) * time.Second}
	return backupResponse{ctx, h.admin.Backups, o}, nil
}

// backupResponse makes the backup while it is written, because only then can it change the connection's deadlines.
type backupResponse struct {
	ctx     context.Context
	backups *backup.Service
	o       backup.CreateOptions
}

// VisitCreateBackupResponse implements the generated response interface.
func (r backupResponse) VisitCreateBackupResponse(w http.ResponseWriter) error {
	out := downloadWriter{w, http.NewResponseController(w)}
	_ = out.conn.SetWriteDeadline(time.Time{}) // only test writers lack deadlines
	// A backup can outlast the timeout of a request, but should not wait for a client that has gone.
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.ctx))
	defer cancel()
	defer context.AfterFunc(r.ctx, func() {
		if r.ctx.Err() == context.Canceled {
			cancel()
		}
	})()
	b, err := r.backups.Create(ctx, r.o)
	if err != nil {
		return err
	}
	h := w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Disposition", fmt.Sprintf(`attachment; filename="lacewing-%s.backup"`, b.Created.Format("20060102T150405Z")))
	h.Set("Cache-Control", "no-store")
	if len(b.Missing) > 0 {
		h.Set("X-Cluster-Partial", strings.Join(b.Missing, ", "))
	}
	w.WriteHeader(http.StatusOK)
	if err := b.Write(ctx, out); err != nil {
		audit.Fail(ctx, err)
		out.abort(err)
	}
	return nil
}

// downloadWriter gives each write its own deadline.
type downloadWriter struct {
	w    http.ResponseWriter
	conn *http.ResponseController
}

func (d downloadWriter) Write(p []byte) (int, error) {
	_ = d.conn.SetWriteDeadline(time.Now().Add(downloadTimeout)) // the write reports a broken connection
	return d.w.Write(p)
}

// abort ends the download with a line that has the cause, and breaks the connection. An incomplete download must not look like a
// complete response.
func (d downloadWriter) abort(cause error) {
	_, _ = fmt.Fprintf(d, "%s%.*s\n", admin.AbortMarker, admin.MaxAbortCause, cause.Error()) // the client may have gone
	_ = d.conn.Flush()
	panic(http.ErrAbortHandler)
}
