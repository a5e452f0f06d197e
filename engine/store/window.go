package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// windowSize is how much of a file is read at a time, bytes: more than a group without long messages has.
const windowSize = 2 << 20

// window is a file that is read in parts, so that the memory for it is that for one group. What it gives is good until
// the next call, but for what is longer than windowSize: that is nobody else's.
type window struct {
	file io.ReaderAt // nil: all of it is at hand
	size int         // of the file
	step int         // how much is read at a time, windowSize at most
	buf  []byte      // at hand
	off  int         // where buf begins
	err  error       // what has kept it from being read; nothing is found from then on
}

// whole is a window on what is in memory.
func whole(b []byte) *window { return &window{size: len(b), buf: b} }

// open gives a window on a file of fsys. done closes it, and gives the error that has kept it from being read.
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
	*w = window{file: f, size: int(size), step: windowSize, buf: w.buf[:0]}
	return func() error {
		_ = f.Close() // nothing was written
		return w.err
	}, nil
}

// from gives what is at hand from off on, at least n bytes unless the file ends before.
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

// read makes n bytes from off on what is at hand.
func (w *window) read(off, n int) {
	if cap(w.buf) < n || cap(w.buf) > w.step {
		w.buf = make([]byte, max(n, w.step))
	}
	w.buf, w.off = w.buf[:n], off
	if got, err := w.file.ReadAt(w.buf, int64(off)); got < n {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		w.err, w.buf = fmt.Errorf("read %d bytes at %d: %w", n, off, err), nil
	}
}

// at gives n bytes from off on, or what there is of them.
func (w *window) at(off, n int) []byte {
	b := w.from(off, n)
	return b[:min(n, len(b))]
}

// header reads the head of a group; false: there is none.
func (w *window) header(off int, seed uint32) (groupHeader, bool) {
	return parseGroupHeader(w.at(off, groupHeaderSize), seed)
}

// group reads the group at off; false: there is none that is whole.
func (w *window) group(off int, seed uint32) (h groupHeader, payload []byte, ok bool) {
	h, ok = w.header(off, seed)
	if !ok || h.length > w.size-off-groupHeaderSize {
		return h, nil, false
	}
	return parseGroup(w.at(off, groupHeaderSize+h.length), seed)
}

// find looks for the header of a group from off on; -1: there is none.
func (w *window) find(off int, seed uint32) (int, groupHeader) {
	for {
		b := w.from(off, len(groupMagicText))
		if len(b) < len(groupMagicText) {
			return -1, groupHeader{}
		}
		i := bytes.Index(b, groupMagicText)
		if i < 0 {
			off += len(b) - len(groupMagicText) + 1
			continue
		}
		off += i
		if h, ok := w.header(off, seed); ok {
			return off, h
		}
		off++
	}
}

// rest is how many bytes there are from off on, without the zeros at the end.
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

// claims are the greatest positions that headers tell of.
type claims struct{ durable, discard engine.Position }

// gather adds what all group headers of w from off on tell, whether their payloads are whole or not.
func (c *claims) gather(w *window, off int, seed uint32) {
	for {
		h, ok := w.header(off, seed)
		if !ok {
			if off, h = w.find(off+1, seed); off < 0 {
				return
			}
		}
		c.durable, c.discard = max(c.durable, h.durable), max(c.discard, h.discard)
		off += groupHeaderSize
		if _, ok := w.header(off+h.length, seed); ok {
			off += h.length
		}
	}
}
