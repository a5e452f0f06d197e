package apiclient

import (
	"bytes"
	"io"
	"net/http"
	"time"
)

// Scripts often run a command right after they start a node, so commands wait for a node that is starting.
const (
	// startTimeout limits the wait for a node that is known to be starting.
	startTimeout = 10 * time.Second
	// launchGrace limits the wait when there is no sign of a node. A process that has just been launched needs this
	// time to lock its data directory.
	launchGrace  = 500 * time.Millisecond
	pollInterval = 50 * time.Millisecond
)

// retryWhileStarting is a transport that repeats a request for as long as the node refuses it because it is starting,
// up to startTimeout. Such a refusal means that the request had no effect.
type retryWhileStarting struct{ next http.RoundTripper }

// maxStartingRefusal is how much of an error response is searched for the refusal.
const maxStartingRefusal = 1024

func (t retryWhileStarting) RoundTrip(r *http.Request) (*http.Response, error) {
	deadline := time.Now().Add(startTimeout)
	repeatable := r.Body == nil || r.GetBody != nil
	for {
		resp, err := t.next.RoundTrip(r)
		if err != nil || resp.StatusCode < http.StatusBadRequest || !repeatable || time.Now().After(deadline) {
			return resp, err
		}
		head, _ := io.ReadAll(io.LimitReader(resp.Body, maxStartingRefusal)) // the caller gets the error when it reads on
		if !bytes.Contains(head, []byte("node is starting")) {
			resp.Body = struct {
				io.Reader
				io.Closer
			}{io.MultiReader(bytes.NewReader(head), resp.Body), resp.Body}
			return resp, nil
		}
		resp.Body.Close() // opened for reading only
		select {
		case <-r.Context().Done():
			return nil, r.Context().Err()
		case <-time.After(pollInterval):
		}
		if r.GetBody != nil {
			r = r.Clone(r.Context())
			if r.Body, err = r.GetBody(); err != nil {
				return nil, err
			}
		}
	}
}
