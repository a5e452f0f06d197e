// Package lossyfs is an in-memory file system that simulates power loss. A crash loses unsynced writes, and directory
// entries whose directory was not synced. It can also inject errors. Mounting it requires Linux, root and /dev/fuse.
//
// It is stricter than real file systems: syncing a file does not persist its name. As on Linux, a failed sync marks the
// dirty pages as clean, so a second sync succeeds without saving them.
package lossyfs

import (
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	pageSize   = 4096
	sectorSize = 512
)

// Disk is the state of the file system, independent of any mount. It is safe for concurrent use.
type Disk struct {
	mu      sync.Mutex
	root    *inode
	next    uint64
	pending []change // unsynced directory changes, in order
	faults  Faults
	stats   Stats
}

// Faults are the errors that a disk injects. The zero value injects none.
type Faults struct {
	// Match selects the affected files by their path from the root. If nil, all files are affected.
	Match func(path string) bool
	// Full makes growing a file or creating a name fail with ENOSPC.
	Full bool
	// Writes and Syncs are the numbers of writes and syncs that fail with EIO. A negative number means all.
	Writes, Syncs int
	// SyncTime delays every sync before it saves anything.
	SyncTime time.Duration
}

// Stats counts the operations of a disk.
type Stats struct {
	Writes, Syncs, Failed int
	Bytes                 int64
}

// Crash describes which unsynced changes survive a power loss.
type Crash struct {
	// Random decides for each unsynced page whether it survives, is lost or is torn at sector boundaries. It also picks
	// a prefix of the unsynced directory changes that survives. If nil, nothing unsynced survives.
	Random *rand.Rand
}

// inode is a file or directory.
type inode struct {
	ino   uint64
	dir   bool
	mode  uint32
	mtime time.Time

	names, savedNames map[string]*inode // entries of a directory: now, and after a crash

	pages map[int64]*page // pages of a file by number; a missing page is zeros
	size  int64
	saved int64 // size after a crash
}

// page is a part of a file, now and after a crash. A nil slice means zeros.
type page struct {
	seen, saved []byte
	dirty       bool
}

// change is a directory change. It removes a name from one directory, adds a name to another, or both.
type change struct {
	from, to         *inode // directories; either may be nil
	fromName, toName string
	node             *inode // the file that gets the new name
}

// New returns an empty disk.
func New() *Disk {
	d := &Disk{next: 1}
	d.root = d.make(true, 0o700)
	return d
}

func (d *Disk) make(dir bool, mode uint32) *inode {
	n := &inode{ino: d.next, dir: dir, mode: mode, mtime: time.Now()}
	d.next++
	if dir {
		n.names, n.savedNames = map[string]*inode{}, map[string]*inode{}
	} else {
		n.pages = map[int64]*page{}
	}
	return n
}

// Fail sets the faults to inject from now on.
func (d *Disk) Fail(f Faults) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults = f
}

// Stats returns the counters.
func (d *Disk) Stats() Stats {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stats
}

// Crash simulates a power loss. The disk must not be mounted.
func (d *Disk) Crash(c Crash) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if c.Random != nil {
		for _, x := range d.pending[:c.Random.IntN(len(d.pending)+1)] {
			x.save()
		}
	}
	d.pending = nil
	d.root.crash(c, map[*inode]bool{})
}

func (n *inode) crash(c Crash, done map[*inode]bool) {
	if done[n] {
		return
	}
	done[n] = true
	if n.dir {
		n.names = map[string]*inode{}
		for _, name := range sorted(n.savedNames) {
			n.names[name] = n.savedNames[name]
			n.savedNames[name].crash(c, done)
		}
		return
	}
	if c.Random != nil && c.Random.IntN(2) == 0 {
		n.saved = n.size
	}
	n.size = n.saved
	for _, number := range sorted(n.pages) {
		p := n.pages[number]
		if p.dirty && c.Random != nil {
			p.tear(c.Random)
		}
		p.seen, p.dirty = slices.Clone(p.saved), false
	}
	n.clip(n.size)
	for _, p := range n.pages {
		p.saved, p.dirty = slices.Clone(p.seen), false
	}
}

// tear saves all, some or none of a page's sectors.
func (p *page) tear(r *rand.Rand) {
	kind := r.IntN(3)
	if kind == 0 {
		return
	}
	if p.saved == nil {
		p.saved = make([]byte, pageSize)
	}
	for i := 0; i < pageSize; i += sectorSize {
		if kind != 1 && r.IntN(2) != 0 {
			continue
		}
		sector := p.saved[i : i+sectorSize]
		if p.seen == nil { // the file was truncated
			clear(sector)
		} else {
			copy(sector, p.seen[i:])
		}
	}
}

// save makes a directory change durable.
func (x *change) save() {
	if x.from != nil {
		delete(x.from.savedNames, x.fromName)
	}
	if x.to != nil {
		x.to.savedNames[x.toName] = x.node
	}
}

func sorted[K int64 | string, V any](m map[K]V) []K {
	keys := make([]K, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

// pathOf returns the path of an inode, or "" for the root or a deleted file. The caller holds d.mu.
func (d *Disk) pathOf(n *inode) string {
	var find func(dir *inode, at string) string
	find = func(dir *inode, at string) string {
		for name, x := range dir.names {
			if x == n {
				return path.Join(at, name)
			}
			if x.dir {
				if p := find(x, path.Join(at, name)); p != "" {
					return p
				}
			}
		}
		return ""
	}
	return find(d.root, "")
}

// affected reports whether the faults apply to a file. The caller holds d.mu.
func (d *Disk) affected(p string) bool { return d.faults.Match == nil || d.faults.Match(p) }

// checkSpace returns ENOSPC if the file may not grow or be created. The caller holds d.mu.
func (d *Disk) checkSpace(p string) syscall.Errno {
	if d.faults.Full && d.affected(p) {
		d.stats.Failed++
		return syscall.ENOSPC
	}
	return 0
}

// shouldFail reports whether this operation fails, and counts it against left. The caller holds d.mu.
func (d *Disk) shouldFail(n *inode, left *int) bool {
	if *left == 0 || !d.affected(d.pathOf(n)) {
		return false
	}
	if *left > 0 {
		*left--
	}
	d.stats.Failed++
	return true
}

// create adds a file or directory to dir.
func (d *Disk) create(dir *inode, name string, isDir bool, mode uint32) (*inode, syscall.Errno) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if dir.names[name] != nil {
		return nil, syscall.EEXIST
	}
	if errno := d.checkSpace(path.Join(d.pathOf(dir), name)); errno != 0 {
		return nil, errno
	}
	n := d.make(isDir, mode)
	dir.names[name] = n
	d.pending = append(d.pending, change{to: dir, toName: name, node: n})
	return n, 0
}

func (d *Disk) remove(dir *inode, name string, isDir bool) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := dir.names[name]
	switch {
	case n == nil:
		return syscall.ENOENT
	case n.dir && !isDir:
		return syscall.EISDIR
	case !n.dir && isDir:
		return syscall.ENOTDIR
	case len(n.names) > 0:
		return syscall.ENOTEMPTY
	}
	delete(dir.names, name)
	d.pending = append(d.pending, change{from: dir, fromName: name})
	return 0
}

func (d *Disk) rename(from *inode, name string, to *inode, newName string) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, old := from.names[name], to.names[newName]
	switch {
	case n == nil:
		return syscall.ENOENT
	case old != nil && old.dir && len(old.names) > 0:
		return syscall.ENOTEMPTY
	}
	if errno := d.checkSpace(path.Join(d.pathOf(to), newName)); errno != 0 {
		return errno
	}
	delete(from.names, name)
	to.names[newName] = n
	d.pending = append(d.pending, change{from: from, fromName: name, to: to, toName: newName, node: n})
	return 0
}

// lookup returns the named entry of dir, or nil.
func (d *Disk) lookup(dir *inode, name string) *inode {
	d.mu.Lock()
	defer d.mu.Unlock()
	return dir.names[name]
}

// list returns the entries of dir.
func (d *Disk) list(dir *inode) (names []string, nodes []*inode) {
	d.mu.Lock()
	defer d.mu.Unlock()
	names = sorted(dir.names)
	for _, name := range names {
		nodes = append(nodes, dir.names[name])
	}
	return names, nodes
}

func (d *Disk) read(n *inode, to []byte, off int64) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	if off >= n.size {
		return 0
	}
	to = to[:min(int64(len(to)), n.size-off)]
	clear(to)
	for done := 0; done < len(to); {
		at := off + int64(done)
		step := min(pageSize-int(at%pageSize), len(to)-done)
		if p := n.pages[at/pageSize]; p != nil && p.seen != nil {
			copy(to[done:done+step], p.seen[at%pageSize:])
		}
		done += step
	}
	return len(to)
}

func (d *Disk) write(n *inode, from []byte, off int64) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.shouldFail(n, &d.faults.Writes) {
		return syscall.EIO
	}
	if off+int64(len(from)) > n.size {
		if errno := d.checkSpace(d.pathOf(n)); errno != 0 {
			return errno
		}
	}
	d.stats.Writes++
	d.stats.Bytes += int64(len(from))
	n.put(from, off)
	n.size = max(n.size, off+int64(len(from)))
	n.mtime = time.Now()
	return 0
}

func (n *inode) put(from []byte, off int64) {
	for len(from) > 0 {
		p := n.pages[off/pageSize]
		if p == nil {
			p = &page{}
			n.pages[off/pageSize] = p
		}
		if p.seen == nil {
			p.seen = make([]byte, pageSize)
		}
		p.dirty = true
		k := copy(p.seen[off%pageSize:], from)
		from, off = from[k:], off+int64(k)
	}
}

// clip zeroes everything after size.
func (n *inode) clip(size int64) {
	for number, p := range n.pages {
		start := number * pageSize
		switch {
		case start >= size:
			p.seen, p.dirty = nil, true
		case start+pageSize > size && p.seen != nil:
			clear(p.seen[size-start:])
			p.dirty = true
		}
	}
}

func (d *Disk) truncate(n *inode, size int64) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	if size > n.size {
		if errno := d.checkSpace(d.pathOf(n)); errno != 0 {
			return errno
		}
	}
	if size < n.size {
		n.clip(size)
	}
	n.size = size
	n.mtime = time.Now()
	return 0
}

// allocate extends the file to end, unless keep is set.
func (d *Disk) allocate(n *inode, end int64, keep bool) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	if errno := d.checkSpace(d.pathOf(n)); errno != 0 {
		return errno
	}
	if !keep {
		n.size = max(n.size, end)
	}
	return 0
}

// sync makes a file's data or a directory's entries durable.
func (d *Disk) sync(n *inode) syscall.Errno {
	d.mu.Lock()
	wait := d.faults.SyncTime
	if wait > 0 && !d.affected(d.pathOf(n)) {
		wait = 0
	}
	d.mu.Unlock()
	time.Sleep(wait)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.shouldFail(n, &d.faults.Syncs) {
		for _, p := range n.pages { // as on Linux, they now count as written
			p.dirty = false
		}
		return syscall.EIO
	}
	d.stats.Syncs++
	if n.dir {
		d.pending = slices.DeleteFunc(d.pending, func(x change) bool {
			if x.from != n && x.to != n {
				return false
			}
			x.save()
			return true
		})
		return 0
	}
	n.saved = n.size
	for _, p := range n.pages {
		if p.dirty {
			p.saved, p.dirty = slices.Clone(p.seen), false
		}
	}
	return 0
}

// Under returns a Match function for dir and everything below it.
func Under(dir string) func(string) bool {
	return func(p string) bool { return p == dir || strings.HasPrefix(p, dir+"/") }
}
