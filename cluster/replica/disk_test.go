package replica

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/store"
)

// disk is a file system in memory. A power loss keeps what was synced and a random part of the rest.
type disk struct {
	beforeRemove atomic.Pointer[func(path string)]

	mu      sync.Mutex
	names   map[string]*file // a directory is nil
	synced  map[string]*file
	changes []func(map[string]*file) // to names, since the last SyncDir
	locks   map[string]bool

	delay    time.Duration // of each sync
	fail     error         // of each write and sync
	failSync int           // number of syncs that fail next
	syncs    int           // of files, so far
	size     int64         // capacity; 0 means that it is unknown
	taken    int64         // by others
}

type file struct {
	data, synced []byte
	pending      []fileWrite
	readErr      error
}

// fileWrite is a write, or a change of the length to off if data is nil.
type fileWrite struct {
	off  int
	data []byte
}

func (w fileWrite) apply(b []byte) []byte {
	if end := w.off + len(w.data); end > len(b) {
		b = append(b, make([]byte, end-len(b))...)
	} else if w.data == nil {
		b = b[:end]
	}
	copy(b[w.off:], w.data)
	return b
}

func newDisk() *disk {
	return &disk{names: map[string]*file{}, synced: map[string]*file{}, locks: map[string]bool{}}
}

func (d *disk) set(change func(*disk)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change(d)
}

// powerLoss returns the disk as the next start finds it. Names change in order and writes in any order. A write may be
// torn, unless it is a file header, which lies in one sector.
func (d *disk) powerLoss(r *rand.Rand) *disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	out := newDisk()
	out.delay, out.size, out.taken = d.delay, d.size, d.taken
	names := maps.Clone(d.synced)
	for _, change := range d.changes[:r.IntN(len(d.changes)+1)] {
		change(names)
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		f := names[name]
		out.names[name] = nil
		if f == nil {
			continue
		}
		data := slices.Clone(f.synced)
		for _, w := range f.pending {
			switch n := r.IntN(4); {
			case n == 1 && w.off > 0 && len(w.data) > 0:
				data = fileWrite{w.off, w.data[:r.IntN(len(w.data))]}.apply(data)
			case n > 1:
				data = w.apply(data)
			}
		}
		out.names[name] = &file{data: data, synced: slices.Clone(data)}
	}
	out.synced = maps.Clone(out.names)
	return out
}

// image returns the disk as it is found after the process alone has ended.
func (d *disk) image() *disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	out := newDisk()
	out.delay, out.size, out.taken = d.delay, d.size, d.taken
	for name, f := range d.names {
		if f != nil {
			f = &file{data: slices.Clone(f.data), synced: slices.Clone(f.synced), pending: slices.Clone(f.pending)}
		}
		out.names[name] = f
	}
	out.synced = maps.Clone(out.names)
	return out
}

// segments returns the paths of the segments in dir, oldest first.
func (d *disk) segments(dir string) (paths []string) {
	names, _ := d.List(dir)
	for _, name := range names {
		if strings.HasSuffix(name, ".log") {
			paths = append(paths, filepath.Join(dir, name))
		}
	}
	return paths
}

func missing(path string) error { return &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist} }

func (d *disk) change(do func(map[string]*file)) {
	do(d.names)
	d.changes = append(d.changes, do)
}

func (d *disk) free() int64 {
	free := d.size - d.taken
	for _, f := range d.names {
		if f != nil {
			free -= int64(len(f.data))
		}
	}
	return max(free, 0)
}

func (d *disk) Space(string) (free, size int64, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.free(), d.size, nil
}

func (d *disk) MkdirAll(dir string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.names[dir]; !ok {
		d.change(func(names map[string]*file) { names[dir] = nil })
	}
	return nil
}

func (d *disk) List(dir string) (list []string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.names[dir]; !ok {
		return nil, missing(dir)
	}
	for name := range d.names {
		if filepath.Dir(name) == dir {
			list = append(list, filepath.Base(name))
		}
	}
	slices.Sort(list)
	return list, nil
}

func (d *disk) ReadFile(path string) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.names[path] == nil {
		return nil, missing(path)
	}
	if err := d.names[path].readErr; err != nil {
		return nil, err
	}
	return slices.Clone(d.names[path].data), nil
}

func (d *disk) Create(path string) (store.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.fail != nil {
		return nil, d.fail
	}
	f := &file{}
	d.change(func(names map[string]*file) { names[path] = f })
	return handle{d, f}, nil
}

func (d *disk) Open(path string) (store.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.names[path] == nil {
		return nil, missing(path)
	}
	return handle{d, d.names[path]}, nil
}

func (d *disk) Rename(from, to string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.names[from]; !ok {
		return missing(from)
	}
	d.change(func(names map[string]*file) {
		for name, f := range maps.Clone(names) {
			if name == from || strings.HasPrefix(name, from+"/") {
				delete(names, name)
				names[to+name[len(from):]] = f
			}
		}
	})
	return nil
}

func (d *disk) Remove(path string) error {
	if f := d.beforeRemove.Load(); f != nil {
		(*f)(path)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.names[path]; !ok {
		return missing(path)
	}
	d.change(func(names map[string]*file) { delete(names, path) })
	return nil
}

func (d *disk) SyncDir(string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.fail == nil {
		d.synced, d.changes = maps.Clone(d.names), nil
	}
	return d.fail
}

func (d *disk) Lock(path string) (io.Closer, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.locks[path] {
		return nil, fmt.Errorf("lock %s: %w", path, store.ErrInUse)
	}
	d.locks[path] = true
	return unlocker(func() { d.set(func(d *disk) { d.locks[path] = false }) }), nil
}

type unlocker func()

func (u unlocker) Close() error { u(); return nil }

type handle struct {
	d *disk
	f *file
}

func (h handle) write(w fileWrite) error {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	if grows := w.off + len(w.data) - len(h.f.data); h.d.size > 0 && int64(grows) > h.d.free() {
		return syscall.ENOSPC
	}
	if h.d.fail == nil {
		h.f.data, h.f.pending = w.apply(h.f.data), append(h.f.pending, w)
	}
	return h.d.fail
}

func (h handle) WriteAt(p []byte, off int64) (int, error) {
	return len(p), h.write(fileWrite{int(off), bytes.Clone(p)})
}

func (h handle) Truncate(size int64) error { return h.write(fileWrite{off: int(size)}) }
func (h handle) Close() error              { return nil }

func (h handle) Reserve(size int64) error {
	h.d.mu.Lock()
	size = max(size, int64(len(h.f.data)))
	h.d.mu.Unlock()
	return h.Truncate(size)
}

// Sync forgets the pending writes if it fails, as Linux does: they stay readable, but never reach the medium.
func (h handle) Sync() error {
	h.d.mu.Lock()
	delay := h.d.delay
	h.d.mu.Unlock()
	time.Sleep(delay)
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	err := h.d.fail
	h.d.syncs++
	if h.d.failSync > 0 {
		h.d.failSync, err = h.d.failSync-1, syscall.EIO
	}
	for _, w := range h.f.pending {
		if err == nil {
			h.f.synced = w.apply(h.f.synced)
		}
	}
	h.f.pending = nil
	return err
}
