package apiclient

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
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

// isLocked reports whether a running process holds the data directory. It reads the process ID from the lock file
// instead of trying the lock, because holding the lock even briefly could make a starting node fail.
func isLocked(dir string) bool {
	path := filepath.Join(dir, "lock")
	text, err := os.ReadFile(path)
	if err != nil {
		return false
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil || pid <= 0 {
		return false
	}
	// The file outlives the node, and its process ID may have been reused. Where /proc exists, it shows whether
	// that process has the file open.
	descriptors := filepath.Join("/proc", strconv.Itoa(pid), "fd")
	entries, err := os.ReadDir(descriptors)
	if _, noProc := os.Stat("/proc/self/fd"); errors.Is(err, fs.ErrNotExist) && noProc != nil {
		p, err := os.FindProcess(pid)
		return err == nil && p.Signal(syscall.Signal(0)) == nil
	}
	lock, err := os.Stat(path)
	if err != nil {
		return false
	}
	for _, e := range entries {
		if open, err := os.Stat(filepath.Join(descriptors, e.Name())); err == nil && os.SameFile(open, lock) {
			return true
		}
	}
	return false
}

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
