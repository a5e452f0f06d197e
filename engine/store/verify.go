package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// This file finds damage in the segments of a running store, and replaces those of a plain journal.

// verifyStep is how many bytes a check reads at a time. With windowSize, its buffer would be a sixth of an idle node's memory.
const verifyStep = 128 << 10

// Verify reads the log's files while the log is in use, and returns a [*DamageError] if a part that is still needed is
// damaged. It calls pace with the size of each part that it has read, and stops if that fails.
func (l *Log) Verify(pace func(bytes int) error) error {
	return l.d.verifySegments(l.Written(), dropCache, pace)
}

// VerifyJournal is [Log.Verify] for a started journal. It does nothing if that is replicated, because its group verifies the copies.
func (d *Disk) VerifyJournal(pace func(bytes int) error) error {
	d.recordHome() // the disk may have been full at the start
	return d.verifyJournal(dropCache, pace)
}

// VerifyCachedJournal is a fast [Disk.VerifyJournal] for a shutdown. It reads through the page cache, as the next start does.
func (d *Disk) VerifyCachedJournal(ctx context.Context) error {
	return d.verifyJournal(func(*os.File) {}, func(int) error { return ctx.Err() })
}

func (d *Disk) verifyJournal(prepare func(*os.File), pace func(bytes int) error) error {
	if d.feed.Load() != nil {
		return nil
	}
	d.mu.Lock()
	end := d.synced
	d.mu.Unlock()
	err := d.verifySegments(end, prepare, pace)
	if d.feed.Load() != nil { // its log has taken over the files meanwhile
		return nil
	}
	if damage, ok := errors.AsType[*DamageError](err); ok {
		damage.Replicated = false
	}
	return err
}

// RewriteJournal has the engine stage all live data again, and returns when the present segments are no longer needed. It waits for as
// long as the disk is failing or lacks the room, unless ctx ends.
func (d *Disk) RewriteJournal(ctx context.Context) error {
	d.mu.Lock()
	d.mustRoll = true
	d.mu.Unlock()
	for d.feed.Load() == nil { // the conversion to a log rewrites everything too
		d.mu.Lock()
		done := !d.mustRoll && !d.isSettling()
		d.mu.Unlock()
		if done {
			break
		}
		d.wakeCommitter()
		d.wakeCleaner()
		if !periodic.Sleep(ctx, kickAfter) {
			return ctx.Err()
		}
	}
	return nil
}

// rollIfAsked is the committer's half of RewriteJournal.
func (d *Disk) rollIfAsked() error {
	d.mu.Lock()
	asked := d.mustRoll
	d.mu.Unlock()
	if !asked || d.file == nil || d.diskFull { // a full disk needs the rest of the current segment for removals
		return nil
	}
	err := d.roll(true)
	d.mu.Lock()
	d.mustRoll = err != nil
	d.mu.Unlock()
	return err
}

// verifySegments checks the segments up to the position end. It calls prepare before it reads a file.
func (d *Disk) verifySegments(end engine.Position, prepare func(*os.File), pace func(bytes int) error) error {
	files := logFiles{d.o.FS, d.o.Dir, d.seed}
	d.mu.Lock()
	segments := slices.Clone(d.segments)
	d.mu.Unlock()
	var w window
	for i, s := range segments {
		limit := end
		if i+1 < len(segments) {
			limit = min(end, segments[i+1].base)
		}
		err := files.verify(&w, s.base, limit, prepare, pace)
		if err != nil { // the committer may have been sealing the file or updating its header
			err = files.verify(&w, s.base, limit, prepare, pace)
		}
		d.mu.Lock()
		discarded := s.base < d.discarding
		d.mu.Unlock()
		switch {
		case err == nil || discarded:
		case errors.Is(err, fs.ErrNotExist):
			return files.damage(s.base, 0, fmt.Errorf("%w: %w", errLogRecord, err))
		default:
			return err
		}
	}
	return nil
}

// verify checks the header of the segment base, and its groups up to the position end.
func (f logFiles) verify(w *window, base, end engine.Position, prepare func(*os.File), pace func(bytes int) error) error {
	done, err := w.open(f.fsys, filepath.Join(f.dir, segmentName(base)))
	if err != nil {
		return err
	}
	w.step = verifyStep
	if file, ok := w.file.(*os.File); ok {
		prepare(file)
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
