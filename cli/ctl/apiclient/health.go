package apiclient

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/node"
)

// probeTimeout ends the check of a node that accepts connections, but does not answer.
const probeTimeout = 8 * time.Second

// CheckReady returns nil if the node accepts clients or is a working tiebreaker, as /readyz/role reports it. It does not wait for a node
// that is starting.
func (w Target) CheckReady(ctx context.Context) error {
	err := w.probe(ctx, "/readyz/role")
	if w.isStarting(err) {
		return errors.New("it is starting or stopping")
	}
	return err
}

// CheckLive returns nil if the node runs and is not stuck, as /livez reports it. A node that is starting is live.
func (w Target) CheckLive(ctx context.Context) error {
	if err := w.probe(ctx, "/livez"); !w.isStarting(err) {
		return err
	}
	return nil
}

// isStarting reports whether a probe has failed with err because a running node has no control socket.
func (w Target) isStarting(err error) bool {
	if !errors.Is(err, errNoNode) {
		return false
	}
	dirs, _ := w.dirs() // the probe has found them before
	return slices.ContainsFunc(dirs, isLocked)
}

func (w Target) probe(ctx context.Context, path string) error {
	w.NoWait = true
	base, transport, err := w.locate()
	if err != nil {
		return err
	}
	defer transport.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, base+path, nil)
	if err != nil {
		return err
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close() // opened for reading only
	switch response.StatusCode {
	case http.StatusOK:
		return nil
	case http.StatusNotFound:
		return errors.New("the address does not have this health check")
	}
	reason, _ := io.ReadAll(io.LimitReader(response.Body, maxStartingRefusal)) // the status decides
	return errors.New(strings.TrimPrefix(strings.TrimSpace(string(reason)), "not ready: "))
}

// findNodeOfContainer returns the data directory of a node that runs in this container, or "". A health check or "docker exec" does not
// get the flags of that node.
func findNodeOfContainer() string {
	if !node.IsInImage() {
		return ""
	}
	self, err := os.Stat("/proc/self/exe")
	if err != nil {
		return ""
	}
	programs, _ := filepath.Glob("/proc/[0-9]*/exe") // the patterns are valid
	for _, program := range programs {
		if info, err := os.Stat(program); err != nil || !os.SameFile(info, self) {
			continue
		}
		if dir := findLockedDir(filepath.Join(filepath.Dir(program), "fd")); dir != "" {
			return dir
		}
	}
	return ""
}

// findLockedDir returns the data directory whose lock is among the open files of a process, or "". A node has a descriptor for each
// client, but it opens the lock early, so only the first ones are read.
func findLockedDir(descriptors string) string {
	const earlyDescriptors = 64
	f, err := os.Open(descriptors)
	if err != nil {
		return ""
	}
	defer f.Close()                              // read-only
	names, _ := f.Readdirnames(earlyDescriptors) // the process may have ended
	for _, name := range names {
		if path, err := os.Readlink(filepath.Join(descriptors, name)); err == nil && filepath.Base(path) == "lock" {
			return filepath.Dir(path)
		}
	}
	return ""
}
