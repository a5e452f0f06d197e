// Package history keeps a week of figures of a node in one file of fixed size, with marks where something was changed.
//
// The place of a record follows from its time, so nothing says where the newest one is, and nothing has to agree with it: a write that is torn, a
// clock that jumps and a node that was away cost the records that they hit, and no others. Every record has a sum; what does not add up is no record.
package history

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"sync"
	"time"
)

// The measures of a file of version 1. Another version begins where one of them changes.
const (
	Step  = 10 * time.Second   // between two records
	Keep  = 7 * 24 * time.Hour // how long they are kept
	Width = 28                 // figures of a record, those for later releases included

	version    = 1
	magic      = "LWhistry"
	headSize   = 4096
	recordSize = 8 + 4*Width // number of the step, sum, figures
	slots      = int64(Keep / Step)
	marksAt    = headSize + slots*recordSize
	size       = marksAt + maxMarks*markSize
)

var (
	order  = binary.LittleEndian
	castle = crc32.MakeTable(crc32.Castagnoli)
)

// none stands for a figure that nobody knows.
var none = float32(math.NaN())

// File is an open history. One goroutine may write while others read.
type File struct {
	f *os.File

	mu    sync.Mutex
	marks []Mark // guarded by mu: the oldest first
	next  uint64 // guarded by mu: number of the next mark
}

// errForeign says that a file is none of ours, or not whole.
var errForeign = errors.New("it is damaged, or no history")

// Open opens the history of that name, or makes one. A file that cannot be read as one is put aside, under the same name with ".damaged" behind it,
// where the one before it goes.
func Open(name string, log *slog.Logger) (*File, error) {
	h, err := open(name)
	switch {
	case err == nil:
		return h, nil
	case errors.Is(err, errForeign):
		if err := os.Rename(name, name+".damaged"); err != nil {
			return nil, fmt.Errorf("put the history aside: %w", err)
		}
		log.Warn("the history of figures cannot be read and begins anew", "file", name, "aside", name+".damaged", "err", err)
	case !errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("open the history: %w", err)
	}
	if err := create(name); err != nil {
		return nil, fmt.Errorf("make the history: %w", err)
	}
	return open(name)
}

func open(name string) (_ *File, err error) {
	info, err := os.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%w: it is no file", errForeign)
	}
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, f.Close())
		}
	}()
	var first [len(head)]byte
	if info.Size() != size {
		return nil, fmt.Errorf("%w: it has %d bytes and not %d", errForeign, info.Size(), size)
	}
	if _, err := f.ReadAt(first[:], 0); err != nil {
		return nil, err
	}
	if first != head {
		return nil, fmt.Errorf("%w: its head is not that of version %d", errForeign, version)
	}
	h := &File{f: f}
	return h, h.readMarks()
}

// head is the beginning of a file.
var head = func() (b [12]byte) {
	order.PutUint32(b[copy(b[:], magic):], version)
	return b
}()

// create makes a file that has its whole place on the disk, so that a disk that fills up later does no harm. It has its name when it is whole.
func create(name string) (err error) {
	f, err := os.OpenFile(name+".new", os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(head[:], 0)
	if err == nil {
		err = reserve(f, size)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), name)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

// stepOf is the number of the step that a time belongs to: that of the nearest border, so that a timer may be a little early.
func stepOf(at time.Time) (number uint32, ok bool) {
	n := (at.UnixMilli() + Step.Milliseconds()/2) / Step.Milliseconds()
	return uint32(n), n > 0 && n < math.MaxUint32
}

// Put writes the figures of a time, in the place of those that are a week older. NaN is one that is not known. It does not wait for the disk: see
// [File.Sync].
func (h *File) Put(at time.Time, figures *[Width]float32) error {
	n, ok := stepOf(at)
	if !ok {
		return nil // a clock that was never set
	}
	var b [recordSize]byte
	encode(&b, n, figures)
	if _, err := h.f.WriteAt(b[:], placeOf(n)); err != nil {
		return fmt.Errorf("write the history: %w", err)
	}
	return nil
}

func placeOf(n uint32) int64 { return headSize + int64(n)%slots*recordSize }

func encode(b *[recordSize]byte, n uint32, figures *[Width]float32) {
	order.PutUint32(b[0:], n)
	for i, v := range figures {
		order.PutUint32(b[8+4*i:], math.Float32bits(v))
	}
	order.PutUint32(b[4:], sum(b[:4], b[8:]))
}

// holds reports whether b is the record of step n.
func holds(b []byte, n uint32) bool {
	return order.Uint32(b) == n && order.Uint32(b[4:]) == sum(b[:4], b[8:])
}

func sum(a, b []byte) uint32 { return crc32.Update(crc32.Checksum(a, castle), castle, b) }

// Sync has the disk keep what was written: what comes after the last one a power cut may take.
func (h *File) Sync() error {
	if err := h.f.Sync(); err != nil {
		return fmt.Errorf("sync the history: %w", err)
	}
	return nil
}

// Close ends it.
func (h *File) Close() error { return errors.Join(h.Sync(), h.f.Close()) }
