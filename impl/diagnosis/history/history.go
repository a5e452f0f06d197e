// Package history stores a week of a node's metrics in one fixed-size file, together with marks that annotate changes.
//
// A record's offset is computed from its time, so the file has no write pointer that could become inconsistent. A torn
// write, a clock step or downtime affects only the records for those times. Each record has a checksum, and a record
// with a wrong checksum is treated as missing.
package history

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
)

// The layout of file format version 1. Changing any of these values requires a new version.
const (
	Step  = 10 * time.Second   // time between two records
	Keep  = 7 * 24 * time.Hour // retention period
	Width = 28                 // metrics per record, including spare columns

	version    = 1
	magic      = "LWhistry"
	headSize   = 4096
	recordSize = 8 + 4*Width // step number, checksum, metrics
	slots      = int64(Keep / Step)
	marksAt    = headSize + slots*recordSize
	size       = marksAt + maxMarks*markSize
)

var (
	order      = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// none marks an unknown value.
var none = float32(math.NaN())

// File is an open history file. One goroutine may write while others read.
type File struct {
	f *os.File

	mu    sync.Mutex
	marks []Mark // guarded by mu: the oldest first
	next  uint64 // guarded by mu: sequence number of the next mark
}

// errUnreadable means that a file is truncated, corrupt or not a history file.
var errUnreadable = errors.New("the file is damaged or is not a history file")

// Open opens or creates the named history file. An unreadable file is renamed with the suffix ".damaged", replacing any
// earlier such file, and a new history is started.
func Open(name string, log *slog.Logger) (*File, error) {
	h, err := open(name)
	switch {
	case err == nil:
		return h, nil
	case errors.Is(err, errUnreadable):
		if err := os.Rename(name, name+".damaged"); err != nil {
			return nil, fmt.Errorf("rename the damaged history file: %w", err)
		}
		log.Warn("metrics history is unreadable: starting a new one", "file", name, "aside", name+".damaged", "err", err)
	case !errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("open the history: %w", err)
	}
	if err := create(name); err != nil {
		return nil, fmt.Errorf("create the history file: %w", err)
	}
	return open(name)
}

func open(name string) (_ *File, err error) {
	info, err := os.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%w: not a regular file", errUnreadable)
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
		return nil, fmt.Errorf("%w: its size is %d bytes instead of %d", errUnreadable, info.Size(), size)
	}
	if _, err := f.ReadAt(first[:], 0); err != nil {
		return nil, err
	}
	if first != head {
		return nil, fmt.Errorf("%w: its header does not match format version %d", errUnreadable, version)
	}
	h := &File{f: f}
	return h, h.readMarks()
}

// head is the file header.
var head = func() (b [12]byte) {
	order.PutUint32(b[copy(b[:], magic):], version)
	return b
}()

// create atomically creates a history file and preallocates its space, so that the history keeps working when the disk
// fills up.
func create(name string) error {
	// A crash during an earlier attempt may have left a temporary file of the full size.
	dir := filepath.Dir(name)
	entries, _ := os.ReadDir(dir) // if this fails, so does the write below
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), "."+filepath.Base(name)+"-") {
			_ = os.Remove(filepath.Join(dir, e.Name())) // at worst it keeps taking up space
		}
	}
	return atomicfile.Write(name, 0o600, func(w io.Writer) error {
		if _, err := w.Write(head[:]); err != nil {
			return err
		}
		return reserve(w.(*os.File), size)
	})
}

// stepOf returns the number of the step nearest to a time. Rounding allows a timer to fire slightly early.
func stepOf(at time.Time) (number uint32, ok bool) {
	n := (at.UnixMilli() + Step.Milliseconds()/2) / Step.Milliseconds()
	return uint32(n), n > 0 && n < math.MaxUint32
}

// Put writes the metrics for a time, overwriting the record from a week earlier. NaN means unknown. Put does not sync;
// see [File.Sync].
func (h *File) Put(at time.Time, figures *[Width]float32) error {
	n, ok := stepOf(at)
	if !ok {
		return nil // the clock has not been set
	}
	var b [recordSize]byte
	encode(&b, n, figures)
	if _, err := h.f.WriteAt(b[:], offsetOf(n)); err != nil {
		return fmt.Errorf("write the history: %w", err)
	}
	return nil
}

func offsetOf(n uint32) int64 { return headSize + int64(n)%slots*recordSize }

func encode(b *[recordSize]byte, n uint32, figures *[Width]float32) {
	order.PutUint32(b[0:], n)
	for i, v := range figures {
		order.PutUint32(b[8+4*i:], math.Float32bits(v))
	}
	order.PutUint32(b[4:], sum(b[:4], b[8:]))
}

// isRecord reports whether b is an intact record for step n.
func isRecord(b []byte, n uint32) bool {
	return order.Uint32(b) == n && order.Uint32(b[4:]) == sum(b[:4], b[8:])
}

func sum(a, b []byte) uint32 { return crc32.Update(crc32.Checksum(a, castagnoli), castagnoli, b) }

// Sync flushes the file to disk. A power loss can lose anything written since the last Sync.
func (h *File) Sync() error {
	if err := h.f.Sync(); err != nil {
		return fmt.Errorf("sync the history: %w", err)
	}
	return nil
}

// Close syncs and closes the file.
func (h *File) Close() error { return errors.Join(h.Sync(), h.f.Close()) }
