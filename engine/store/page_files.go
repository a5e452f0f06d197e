package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/internal/bufpool"
	"github.com/lacewing-mqtt/lacewing/internal/badblock"
)

// A page file is a sequence of blocks, each of which ends with its checksum. Without the checksums, it is a header and the
// engine's data. DESIGN.md has the layout.
const (
	pageSuffix = ".page"

	pageMagic      = "LWPAGE\n\x01" // the last byte is the version
	pageHeaderSize = 16             // the magic, and the length of the data

	blockSize = 4096
	blockData = blockSize - 4

	// MaxPageFile is the most data that a page file can hold: a file of the usual size, and the largest MQTT message.
	MaxPageFile = 1 << 29
	// blocksPerStep is the number of blocks in one write, or in one read of a whole file.
	blocksPerStep = 64
)

func pageFileName(id uint64) string { return fmt.Sprintf("%016x%s", id, pageSuffix) }

// pageFileID returns the number in the name of a page file, and whether name is one.
func pageFileID(name string) (uint64, bool) {
	id, err := strconv.ParseUint(strings.TrimSuffix(name, pageSuffix), 16, 64)
	return id, err == nil && pageFileName(id) == name
}

// pageFileSize returns the size on disk of a file with n bytes of data, and pageDataSize is its inverse.
func pageFileSize(n int64) int64 {
	n += pageHeaderSize
	return n + (n+blockData-1)/blockData*(blockSize-blockData)
}

func pageDataSize(size int64) int64 {
	return max(size-(size+blockSize-1)/blockSize*(blockSize-blockData)-pageHeaderSize, 0)
}

// blockChecksum depends on the file and the block's place, so that a misplaced block is not valid.
func blockChecksum(id uint64, block int64, data []byte) uint32 {
	return crc32.Update(uint32(id)^uint32(id>>32)*0x9E3779B1^uint32(block)*0x85EBCA6B, castagnoli, data)
}

// PageFiles holds the page files in the directory of a store. A file never changes once it has its name. The methods
// are safe for concurrent use, as long as no two of them write the same file.
type PageFiles struct {
	fsys FS
	dir  string
	// admit returns an error if a file of the given size must not be written.
	admit func(size int64) error
	// checkDir returns an error if the directory is not in its place, as when its disk is not mounted.
	checkDir func() error

	bytes     atomic.Int64 // on disk
	capacity  atomic.Int64 // see PageSpace
	displaced atomic.Bool  // see IsDisplaced

	mu     sync.Mutex
	sizes  map[uint64]int64 // on disk, by number
	newest uint64           // the highest number that has been seen
}

func newPageFiles(fsys FS, dir string) *PageFiles {
	return &PageFiles{fsys: fsys, dir: dir, sizes: map[uint64]int64{}, admit: func(int64) error { return nil }, checkDir: func() error { return nil }}
}

func (p *PageFiles) path(id uint64) string { return filepath.Join(p.dir, pageFileName(id)) }

// adopt takes over the files that an earlier process has left.
func (p *PageFiles) adopt(ids []uint64) error {
	for _, id := range ids {
		var w window
		done, err := w.open(p.fsys, p.path(id))
		if err == nil {
			err = done()
		}
		if err != nil {
			return err
		}
		p.note(id, int64(w.size))
	}
	return nil
}

// note records the size of a file, or with a negative one that it does not exist.
func (p *PageFiles) note(id uint64, size int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes.Add(max(size, 0) - p.sizes[id])
	p.sizes[id], p.newest = size, max(p.newest, id)
	if size < 0 {
		delete(p.sizes, id)
	}
}

// NextID returns a number for a new file that is greater than floor and than all numbers so far.
func (p *PageFiles) NextID(floor uint64) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.newest = max(p.newest, floor) + 1
	return p.newest
}

// IDs returns the numbers of the files, in ascending order.
func (p *PageFiles) IDs() []uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Sorted(maps.Keys(p.sizes))
}

// Bytes returns the size of all files on disk.
func (p *PageFiles) Bytes() int64 { return p.bytes.Load() }

// dataSize returns the bytes of data in a file, and whether it exists.
func (p *PageFiles) dataSize(id uint64) (int64, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	size, ok := p.sizes[id]
	return pageDataSize(size), ok
}

// Write stores data as the file with the given number, in place of an existing one. It is on disk when Write returns.
func (p *PageFiles) Write(id uint64, data []byte) error {
	size := pageFileSize(int64(len(data)))
	if err := p.admit(size); err != nil {
		return err
	}
	temp := p.path(id) + tempSuffix
	err := p.fill(temp, id, data)
	if err == nil {
		err = p.fsys.Rename(temp, p.path(id))
	}
	if err != nil {
		return errors.Join(fmt.Errorf("write %s: %w", temp, err), ignoreMissing(p.fsys.Remove(temp)))
	}
	if err := p.fsys.SyncDir(p.dir); err != nil {
		return errors.Join(fmt.Errorf("sync %s: %w", p.dir, err), p.Remove(id))
	}
	p.note(id, size)
	return nil
}

// CheckRoom returns the error with which Write would refuse that many bytes of data at the moment, or nil.
func (p *PageFiles) CheckRoom(bytes int64) error { return p.admit(pageFileSize(bytes)) }

// fill creates the file at path and syncs it.
func (p *PageFiles) fill(path string, id uint64, data []byte) error {
	f, err := p.fsys.Create(path)
	if err != nil {
		return err
	}
	buf := bufpool.Get(blocksPerStep * blockSize)
	defer bufpool.Put(buf)
	buf = binary.LittleEndian.AppendUint64(append(buf, pageMagic...), uint64(len(data)))
	for block, written := int64(0), int64(0); err == nil && (len(data) > 0 || block == 0); block++ {
		start := len(buf) / blockSize * blockSize
		n := min(len(data), start+blockData-len(buf))
		buf, data = append(buf, data[:n]...), data[n:]
		buf = binary.LittleEndian.AppendUint32(buf, blockChecksum(id, block, buf[start:]))
		if len(buf) == cap(buf) || len(data) == 0 {
			_, err = f.WriteAt(buf, written)
			written, buf = written+int64(len(buf)), buf[:0]
		}
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// Read fills parts of a file's data. The error wraps [engine.ErrPageLost] if the file is missing or a part is damaged.
func (p *PageFiles) Read(id uint64, parts []engine.FilePart) error {
	return p.with(id, func(r *blockReader) error {
		for _, part := range parts {
			if err := r.read(pageHeaderSize+part.Offset, part.Data); err != nil {
				return err
			}
		}
		return nil
	})
}

// ReadAll returns all data of a file. Its errors are those of Read.
func (p *PageFiles) ReadAll(id uint64) ([]byte, error) { return p.ReadInto(nil, id) }

// ReadInto is like ReadAll, but overwrites and returns buf if that has the capacity.
func (p *PageFiles) ReadInto(buf []byte, id uint64) (data []byte, err error) {
	err = p.with(id, func(r *blockReader) error {
		n, err := r.length()
		if err != nil {
			return err
		}
		data = slices.Grow(buf[:0], int(n))[:n]
		return r.read(pageHeaderSize, data)
	})
	return data, err
}

// Verify checks a whole file, bypassing the page cache on Linux. It calls pace with the size of each part that it has read,
// and stops if that fails. Its other errors are those of Read.
func (p *PageFiles) Verify(id uint64, pace func(bytes int) error) error {
	return p.with(id, func(r *blockReader) error {
		if file, ok := r.w.file.(*os.File); ok {
			dropCache(file)
		}
		n, err := r.length()
		buf := make([]byte, blocksPerStep*blockData)
		for off := int64(0); err == nil && off < n; off += int64(len(buf)) {
			if err = r.read(pageHeaderSize+off, buf[:min(n-off, int64(len(buf)))]); err == nil {
				err = pace(len(buf))
			}
		}
		return err
	})
}

// with calls use with a reader for a file.
func (p *PageFiles) with(id uint64, use func(*blockReader) error) error {
	buf := bufpool.Get(blocksPerStep * blockSize) // a reader copies all that it returns
	defer bufpool.Put(buf)
	r := &blockReader{id: id, w: window{buf: buf}}
	done, err := r.w.open(p.fsys, p.path(id))
	if err == nil {
		err = use(r)
		if failed := done(); failed != nil {
			err = failed
		}
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.ErrUnexpectedEOF) {
		verdict := engine.ErrPageLost
		if p.checkDir() != nil {
			verdict = badblock.ErrUnavailable
		}
		err = fmt.Errorf("%w: %w", verdict, err)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", p.path(id), err)
	}
	return nil
}

// Remove deletes a file, if it exists. It forgets the file first, because a listed file that is missing counts as damaged.
func (p *PageFiles) Remove(id uint64) error {
	p.mu.Lock()
	size, listed := p.sizes[id]
	p.mu.Unlock()
	p.note(id, -1)
	err := ignoreMissing(p.fsys.Remove(p.path(id)))
	if err != nil && listed {
		p.note(id, size)
	}
	return err
}

// IsUnreadable reports whether err wraps [engine.ErrPageLost].
func IsUnreadable(err error) bool { return errors.Is(err, engine.ErrPageLost) }

// blockReader reads the content of a page file without its checksums.
type blockReader struct {
	id uint64
	w  window
}

// read fills into from the given offset of the content.
func (r *blockReader) read(off int64, into []byte) error {
	for ahead := len(r.w.buf); len(into) > 0; ahead = 0 {
		block, skip := off/blockData, int(off%blockData)
		blocks := min((skip+len(into)+blockData-1)/blockData, blocksPerStep)
		r.w.step = max(blocks*blockSize, ahead) // a small page, or the end of a large one, must not cost a large read
		raw := r.w.at(int(block*blockSize), blocks*blockSize)
		for range blocks {
			n := min(len(raw), blockSize) - (blockSize - blockData)
			if n <= skip || blockChecksum(r.id, block, raw[:n]) != binary.LittleEndian.Uint32(raw[n:]) {
				return fmt.Errorf("%w: the block at byte %d is damaged", engine.ErrPageLost, block*blockSize)
			}
			copied := copy(into, raw[skip:n])
			into, off, raw, block, skip = into[copied:], off+int64(copied), raw[min(len(raw), blockSize):], block+1, 0
		}
	}
	return nil
}

// length checks the header, and returns the bytes of data.
func (r *blockReader) length() (int64, error) {
	var header [pageHeaderSize]byte
	if err := r.read(0, header[:]); err != nil {
		return 0, err
	}
	n := binary.LittleEndian.Uint64(header[len(pageMagic):])
	if string(header[:len(pageMagic)]) != pageMagic || n > MaxPageFile || pageFileSize(int64(n)) != int64(r.w.size) {
		return 0, fmt.Errorf("%w: the file does not have the length that its header gives", engine.ErrPageLost)
	}
	return int64(n), nil
}

// PageFiles returns the store's page files. A replicated store has to copy them itself, in place of WritePageFile,
// ReadPageFile and RemovePageFiles.
func (d *Disk) PageFiles() *PageFiles { return d.pages }

// WritePageFile implements [engine.PageStore].
func (d *Disk) WritePageFile(_ context.Context, data []byte) (uint64, error) {
	id := d.pages.NextID(0)
	return id, d.pages.Write(id, data)
}

// ReadPageFile implements [engine.PageStore].
func (d *Disk) ReadPageFile(_ context.Context, file uint64, parts []engine.FilePart) error {
	return d.pages.Read(file, parts)
}

// VerifyPageFiles calls [PageFiles.Verify] for each page file, and failed for those with an error. It returns the first error of
// pace. It does nothing in a replicated store, whose copies are verified and replaced by their group.
func (d *Disk) VerifyPageFiles(pace func(bytes int) error, failed func(file uint64, err error)) (stopped error) {
	for _, id := range d.pages.IDs() {
		if d.feed.Load() != nil {
			break
		}
		err := d.pages.Verify(id, func(bytes int) error {
			stopped = pace(bytes)
			return stopped
		})
		if stopped != nil {
			break
		}
		if _, exists := d.pages.dataSize(id); err != nil && exists {
			failed(id, err)
		}
	}
	return stopped
}

// RemovePageFiles implements [engine.PageStore]. It syncs the journal first, because a committed change need not be on disk
// yet, and a power loss must not bring back a page without its file.
func (d *Disk) RemovePageFiles(ctx context.Context, files []uint64) error {
	w := d.writing()
	if err := w.awaitSync(ctx, w.Committed()); err != nil {
		return fmt.Errorf("delete page files: %w", err)
	}
	err := w.checkDirectory()
	for _, id := range files {
		if err == nil {
			err = d.pages.Remove(id)
		}
	}
	w.remeasure()
	return err
}

// awaitSync returns when the journal is on disk up to a position, whatever the durability.
func (d *Disk) awaitSync(ctx context.Context, to engine.Position) error {
	if !d.awaitOr(ctx.Done(), func() (done, failed bool) {
		d.syncTo = max(d.syncTo, to)
		return d.synced >= to, d.failing
	}) {
		return errors.Join(errors.New("the journal cannot be synced"), ctx.Err(), d.Err())
	}
	return nil
}

// PageSpace implements [engine.PageStore].
func (d *Disk) PageSpace() (capacity, fileSize int64) {
	return d.pages.capacity.Load(), d.o.SegmentSize
}

// writing returns the Disk whose committer writes the segments.
func (d *Disk) writing() *Disk {
	if f := d.feed.Load(); f != nil {
		return f.log.d
	}
	return d
}

// admitPageFile is PageFiles.admit. A page file may use the reserve of a full store, because it either replaces records of
// the journal or compacts other page files.
func (d *Disk) admitPageFile(size int64) error {
	w := d.writing()
	defer w.remeasure()
	w.mu.Lock()
	used := w.used
	w.mu.Unlock()
	if limit := w.o.maxBytes(); limit > 0 && used+w.pages.Bytes()+size > limit {
		return fullError(fmt.Sprintf("the store has reached its limit of %d bytes", limit))
	}
	if w.spaceFS != nil {
		if free, _, err := w.spaceFS.Space(w.o.Dir); err == nil && free-size < w.headroom/2 {
			return fullError(fmt.Sprintf("the disk that holds %s is full", filepath.Clean(w.o.Dir)))
		}
	}
	return w.checkDirectory()
}

// sizePages sets the file size of the loaded pages, and returns the files that are missing. No new file gets their numbers.
func (p *PageFiles) sizePages(pages []engine.StoredPage) (missing []uint64) {
	seen := map[uint64]bool{0: true}
	for i := range pages {
		x := &pages[i]
		size, exists := p.dataSize(x.File)
		x.FileSize = size
		if !exists && !seen[x.File] {
			seen[x.File], missing = true, append(missing, x.File)
			p.note(x.File, -1)
		}
	}
	return missing
}

// resumePages checks that the files of the loaded pages exist, and deletes all others. A crash leaves those behind, between
// the write of a file and the commit of its pages, or between their removal and its deletion. The end of the journal may
// not be on disk yet, so the deletion waits for Start.
func (d *Disk) resumePages(pages []engine.StoredPage) error {
	if missing := d.pages.sizePages(pages); len(missing) > 0 {
		return &DamageError{Damage: Damage{pageFileName(missing[0]), 0, "the whole file of queued messages"}, Dir: d.o.Dir, More: len(missing) - 1}
	}
	used := map[uint64]bool{}
	for i := range pages {
		used[pages[i].File] = true
	}
	d.unusedPages = slices.DeleteFunc(d.pages.IDs(), func(id uint64) bool { return used[id] })
	return nil
}

var _ engine.PageStore = (*Disk)(nil)
