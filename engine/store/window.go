package store

import (
	"bytes"
	"fmt"
	"io"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/badblock"
)

// windowSize is how many bytes are read at a time. It exceeds any group without very large messages.
const windowSize = 2 << 20

// window reads a file in parts, to bound the memory of a load. A slice that it returns is valid until the next call,
// unless it is longer than windowSize: such a buffer is never reused.
//
// All reads of segments and page files go through a window. A damaged block yields wrong bytes, so it fails a checksum like any
// other damage. A read error therefore never means that data is lost.
type window struct {
	file io.ReaderAt // nil if buf holds the whole file
	size int         // of the file
	step int         // bytes per read, at most windowSize
	buf  []byte      // the part that has been read
	off  int         // file offset of buf
	err  error       // the first read error; after it, every read returns nothing

	path       string
	unreadable []int64 // the offsets of the damaged blocks that have been met
}

// whole returns a window onto b.
func whole(b []byte) *window { return &window{size: len(b), buf: b} }

// open points the window at a file. done closes the file and returns the first read error.
func (w *window) open(fsys FS, path string) (done func() error, err error) {
	p, ok := fsys.(PartsFS)
	if !ok {
		data, err := fsys.ReadFile(path)
		*w = *whole(data)
		return func() error { return nil }, err
	}
	f, size, err := p.OpenParts(path)
	if err != nil {
		return nil, err
	}
	*w = window{file: f, path: path, size: int(size), step: windowSize, buf: w.buf[:0]}
	return func() error {
		_ = f.Close() // nothing was written, so the error does not matter
		return w.err
	}, nil
}

// from returns the buffered bytes from off on. There are at least n, unless the file ends first.
func (w *window) from(off, n int) []byte {
	n = min(n, w.size-off)
	if n <= 0 || w.err != nil {
		return nil
	}
	if off < w.off || off+n > w.off+len(w.buf) {
		w.read(off, max(n, min(w.step, w.size-off)))
		if w.err != nil {
			return nil
		}
	}
	return w.buf[off-w.off:]
}

// read fills the buffer with n bytes from off.
func (w *window) read(off, n int) {
	if cap(w.buf) < n || cap(w.buf) > windowSize {
		w.buf = make([]byte, max(n, w.step))
	}
	w.buf, w.off = w.buf[:n], off
	damaged, err := badblock.File{ReaderAt: w.file, Path: w.path, Size: int64(w.size)}.Fill(w.buf, int64(off))
	w.unreadable = append(w.unreadable, damaged...)
	if err != nil {
		w.err = fmt.Errorf("read %d bytes at %d: %w", n, off, err)
		w.buf = nil
	}
}

// isUnreadable reports whether the n bytes from off, which have been read, overlap a damaged block.
func (w *window) isUnreadable(off, n int) bool {
	return slices.ContainsFunc(w.unreadable, func(at int64) bool { return at < int64(off+n) && int64(off) < at+badblock.Size })
}

// at returns n bytes from off, or fewer at the end of the file.
func (w *window) at(off, n int) []byte {
	b := w.from(off, n)
	return b[:min(n, len(b))]
}

// header reads the group header at off, and reports whether it is valid.
func (w *window) header(off int, seed uint32) (groupHeader, bool) {
	return parseGroupHeader(w.at(off, groupHeaderSize), seed)
}

// group reads the group at off, and reports whether it is intact.
func (w *window) group(off int, seed uint32) (h groupHeader, payload []byte, ok bool) {
	h, ok = w.header(off, seed)
	if !ok || h.length > w.size-off-groupHeaderSize {
		return h, nil, false
	}
	return parseGroup(w.at(off, groupHeaderSize+h.length), seed)
}

// find returns the first valid group header at or after off, or the offset -1.
func (w *window) find(off int, seed uint32) (int, groupHeader) {
	for off = w.findMagic(off); off >= 0; off = w.findMagic(off + 1) {
		if h, ok := w.header(off, seed); ok {
			return off, h
		}
	}
	return -1, groupHeader{}
}

// findMagic returns the first offset from off on that has the magic number of a group, or -1.
func (w *window) findMagic(off int) int {
	for {
		b := w.from(off, len(groupMagicText))
		if len(b) < len(groupMagicText) {
			return -1
		}
		if i := bytes.Index(b, groupMagicText); i >= 0 {
			return off + i
		}
		off += len(b) - len(groupMagicText) + 1
	}
}

// rest returns the number of bytes from off to the end of the file, without trailing zeros.
func (w *window) rest(off int) int {
	n := 0
	for at := off; ; {
		b := w.from(at, 1)
		if len(b) == 0 {
			return n
		}
		if k := used(b); k > 0 {
			n = at - off + k
		}
		at += len(b)
	}
}

// headerPositions are the highest positions that group headers record.
type headerPositions struct{ durable, discard engine.Position }

// gather includes all group headers of w from off on, even those whose payload is damaged.
func (c *headerPositions) gather(w *window, off int, seed uint32) {
	for {
		h, ok := w.header(off, seed)
		if !ok {
			h, _, ok = w.correctedHeader(off, seed)
		}
		if !ok {
			if off, h = w.find(off+1, seed); off < 0 {
				return
			}
		}
		c.durable, c.discard = max(c.durable, h.durable), max(c.discard, h.discard)
		off += groupHeaderSize
		if _, ok = w.header(off+h.length, seed); !ok {
			_, _, ok = w.correctedHeader(off+h.length, seed)
		}
		if ok {
			off += h.length
		}
	}
}
