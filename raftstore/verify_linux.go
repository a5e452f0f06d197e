package raftstore

import (
	"bytes"
	"fmt"
	"os"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/internal/badblock"
)

// compareWithDisk returns an error if the disk has other content for a file than the page cache, from which the running
// node reads. It does nothing on a file system that cannot bypass the cache.
func compareWithDisk(path string) error {
	const chunk = 256 << 10
	direct, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECT, 0)
	if err != nil {
		return nil
	}
	defer direct.Close() // read-only
	cached, err := os.Open(path)
	if err != nil {
		return nil // the other checks report a missing file
	}
	defer cached.Close() // read-only
	// Direct reads need aligned memory.
	buf, err := syscall.Mmap(-1, 0, 3*chunk, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		return nil
	}
	defer syscall.Munmap(buf) // it fails only for an invalid range
	for at := int64(0); ; at += chunk {
		var parts [3][]byte
		for i, f := range [...]*os.File{cached, direct, cached} { // the second cached read detects a concurrent write
			n, err := syscall.Pread(int(f.Fd()), buf[i*chunk:(i+1)*chunk], at)
			if badblock.IsBlockError(err) {
				return fmt.Errorf("read %s: %w", path, err)
			} else if err != nil || n == 0 {
				return nil
			}
			parts[i] = buf[i*chunk:][:n]
		}
		if bytes.Equal(parts[0], parts[2]) && !bytes.Equal(parts[0], parts[1]) {
			return fmt.Errorf("%s differs on the disk from what was written", path)
		}
	}
}
