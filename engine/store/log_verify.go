package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// Verify reads the log's files while the log is in use, and returns a [*DamageError] if a part that is still needed has
// changed or cannot be read. It calls pace with the size of each part that it has read, and stops if that fails.
func (l *Log) Verify(pace func(bytes int) error) error {
	d, end := l.d, l.Written()
	d.mu.Lock()
	segments := slices.Clone(d.segments)
	d.mu.Unlock()
	var w window
	for i, s := range segments {
		limit := end
		if i+1 < len(segments) {
			limit = min(end, segments[i+1].base)
		}
		err := l.files.verify(&w, s.base, limit, pace)
		if err != nil { // the committer may have been sealing the file or updating its header
			err = l.files.verify(&w, s.base, limit, pace)
		}
		d.mu.Lock()
		discarded := s.base < d.discarding
		d.mu.Unlock()
		switch {
		case err == nil || discarded:
		case errors.Is(err, syscall.EIO) || errors.Is(err, fs.ErrNotExist):
			return l.files.damage(s.base, 0, fmt.Errorf("%w: %w", errLogRecord, err))
		default:
			return err
		}
	}
	return nil
}

// verify checks the header of the segment base, and its groups up to the position end.
func (f logFiles) verify(w *window, base, end engine.Position, pace func(bytes int) error) error {
	done, err := w.open(f.fsys, filepath.Join(f.dir, segmentName(base)))
	if err != nil {
		return err
	}
	if file, ok := w.file.(*os.File); ok {
		dropCache(file)
	}
	_, invalid := parseSegmentHeader(w.at(0, segmentHeaderSize))
	if err := done(); err != nil {
		return err
	}
	if invalid != nil {
		return f.damage(base, 0, fmt.Errorf("%w: %w", errLogRecord, invalid))
	}
	return f.eachGroup(w, base, end, func(_ int, _ groupHeader, payload []byte) error { return pace(groupHeaderSize + len(payload)) })
}
