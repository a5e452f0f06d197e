package lacewing

import (
	"io"
	"net/http"
	"time"
)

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
