package simulation

import (
	"bytes"
	"io"
	"runtime/debug"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/store"
)

const diskSize = 100 << 30

var system = store.SystemFS().(store.PartsFS)

// A disk keeps its data in real files. A sync takes simulated time, and does not reach the real disk.
type disk struct {
	syncTime atomic.Int64 // a time.Duration
	loadTime atomic.Int64 // a time.Duration for each file that an engine loads
	full     atomic.Bool  // no file can be extended with Reserve
}

func (*disk) MkdirAll(dir string) error            { return system.MkdirAll(dir) }
func (*disk) List(dir string) ([]string, error)    { return system.List(dir) }
func (*disk) ReadFile(path string) ([]byte, error) { return system.ReadFile(path) }
func (*disk) Rename(from, to string) error         { return system.Rename(from, to) }
func (*disk) Remove(path string) error             { return system.Remove(path) }
func (*disk) Lock(path string) (io.Closer, error)  { return system.Lock(path) }
func (*disk) SyncDir(string) error                 { return nil }

func (d *disk) OpenParts(path string) (store.FileParts, int64, error) {
	if wait := d.loadTime.Load(); wait > 0 && bytes.Contains(debug.Stack(), []byte(").LoadParts(")) {
		time.Sleep(time.Duration(wait))
	}
	return system.OpenParts(path)
}

func (d *disk) Create(path string) (store.File, error) { return d.wrap(system.Create(path)) }
func (d *disk) Open(path string) (store.File, error)   { return d.wrap(system.Open(path)) }

func (d *disk) wrap(f store.File, err error) (store.File, error) {
	if err != nil {
		return nil, err
	}
	return file{f, d}, nil
}

func (d *disk) Space(string) (free, size int64, err error) {
	if d.full.Load() {
		return 0, diskSize, nil
	}
	return diskSize, diskSize, nil
}

type file struct {
	store.File
	d *disk
}

func (f file) Sync() error {
	time.Sleep(time.Duration(f.d.syncTime.Load()))
	return nil
}

func (f file) Reserve(size int64) error {
	if f.d.full.Load() {
		return syscall.ENOSPC
	}
	return f.File.Reserve(size)
}
