package apiclient

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/lacewing-mqtt/lacewing/internal/controlsocket"
	"github.com/lacewing-mqtt/lacewing/internal/healthcheck"
	"github.com/lacewing-mqtt/lacewing/node"
)

// CheckHealth returns nil if the node passes the check. It does not wait for a node that is starting, which is live, but not ready.
func (w Target) CheckHealth(ctx context.Context, check healthcheck.Check) error {
	w.NoWait = true
	base, transport, err := w.locate()
	switch {
	case err == nil:
		return check.Probe(ctx, base, transport)
	case !w.isStarting(err):
		return check.Failure(err)
	case check == healthcheck.Live:
		return nil
	}
	return check.Failure(errors.New("it is starting or stopping"))
}

// isStarting reports whether the search for the node has failed with err because it runs without a control socket.
func (w Target) isStarting(err error) bool {
	if !errors.Is(err, errNoNode) {
		return false
	}
	dirs, _ := w.dirs() // the search has found them before
	return slices.ContainsFunc(dirs, controlsocket.IsLocked)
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
