package lacewing

import (
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/userfile"
)

const (
	importExpansion = 10       // the memory that an import of users needs, relative to its file
	alwaysImported  = 64 << 20 // earlier releases accept such a file on any node
)

// MaxBody returns the limit in bytes for the body of an authenticated request, which is usual for most operations. spareMemory returns
// how many more bytes the node can use, and may be nil.
func MaxBody(r *http.Request, usual int64, spareMemory func() int64) int64 {
	if strings.HasPrefix(r.URL.Path, Path+"/schemas/") {
		return 4 << 20 // a schema of 1 MiB in Base64, or with its quotes escaped
	}
	switch strings.TrimPrefix(r.URL.Path, Path) {
	case "/acl", "/acl/dry_run":
		return 9 << 20 // 4 MiB of rules, with every character escaped
	case "/acl/users", "/publish":
		return 8 << 20
	case "/device_users/imports":
		if spareMemory == nil {
			return userfile.MaxSize
		}
		return min(max(spareMemory()/importExpansion, alwaysImported), userfile.MaxSize)
	}
	return usual
}

// Upload returns the body of a request that carries a file. The transfer may take as long as it makes progress. A file that is declared
// to exceed the limit fails without being read.
func Upload(w http.ResponseWriter, r *http.Request, limit int64) io.ReadCloser {
	u := uploadReader{ReadCloser: r.Body, conn: http.NewResponseController(w)}
	if r.ContentLength > limit {
		u.err = &http.MaxBytesError{Limit: limit}
	}
	return u
}

type uploadReader struct {
	io.ReadCloser
	conn *http.ResponseController
	err  error
}

// checkTimeout is the time between the end of an upload and its response, in which the file is checked.
const checkTimeout = 10 * time.Minute

// Read implements [io.Reader].
func (u uploadReader) Read(p []byte) (int, error) {
	if u.err != nil {
		return 0, u.err
	}
	_ = u.conn.SetReadDeadline(time.Now().Add(downloadTimeout)) // only test writers lack deadlines
	_ = u.conn.SetWriteDeadline(time.Now().Add(checkTimeout))
	return u.ReadCloser.Read(p)
}
