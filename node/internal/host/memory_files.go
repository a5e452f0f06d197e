package host

import (
	"hash/maphash"
	"os"
	"path/filepath"
)

// limitFiles keeps the cgroup files open that decide the memory limit. Looking for a change in them takes one system call for each
// file and makes no garbage, whereas reading the limit takes about 80 calls.
type limitFiles struct {
	files []*os.File
	hash  maphash.Hash
	sum   uint64
	buf   [1024]byte
}

// listLimitFiles returns the files that have a limit, and those that change when the process gets other files.
func listLimitFiles() []string {
	names := []string{"/proc/self/cgroup"}
	for _, root := range cgroupRoots("memory") {
		names = append(names, filepath.Join(root, "cgroup.controllers"))
		for _, f := range memoryFiles {
			names = append(names, filepath.Join(root, f.limit))
		}
	}
	return names
}

// hasChanged reports whether the files differ from the last call. It then opens the result of list in their place.
func (l *limitFiles) hasChanged(list func() []string) bool {
	if l.digest() == l.sum {
		return false
	}
	l.close()
	for _, name := range list() {
		if f, err := os.Open(name); err == nil { // each version of cgroups has only some of them
			l.files = append(l.files, f)
		}
	}
	l.sum = l.digest()
	return true
}

func (l *limitFiles) digest() uint64 {
	l.hash.Reset()
	for _, f := range l.files {
		n, _ := f.ReadAt(l.buf[:], 0) // a file that can no longer be read counts as changed
		_, _ = l.hash.Write(l.buf[:n])
	}
	return l.hash.Sum64()
}

func (l *limitFiles) close() {
	for _, f := range l.files {
		_ = f.Close() // nothing was written
	}
	l.files = nil
}
