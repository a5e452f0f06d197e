package controlsocket

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// IsLocked reports whether a running process holds the data directory. It reads the process ID from the lock file
// instead of trying the lock, because holding the lock even briefly could make a starting node fail.
func IsLocked(dataDir string) bool {
	path := filepath.Join(dataDir, "lock")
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
	descriptors, err := os.Open(filepath.Join("/proc", strconv.Itoa(pid), "fd"))
	if err != nil {
		_, noProc := os.Stat("/proc/self/fd")
		return errors.Is(err, fs.ErrNotExist) && noProc != nil && isRunning(pid)
	}
	defer descriptors.Close() // read-only
	lock, err := os.Stat(path)
	for err == nil { // a node has a descriptor for each client, but it opens the lock early
		var names []string
		names, err = descriptors.Readdirnames(16)
		for _, name := range names {
			if open, err := os.Stat(filepath.Join(descriptors.Name(), name)); err == nil && os.SameFile(open, lock) {
				return true
			}
		}
	}
	return false
}

func isRunning(pid int) bool {
	p, err := os.FindProcess(pid)
	return err == nil && p.Signal(syscall.Signal(0)) == nil
}
