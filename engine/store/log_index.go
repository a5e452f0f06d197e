package store

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sort"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// runSize is the number of bytes after which the index starts a new run. It bounds the read for a single entry.
const runSize = 256 << 10

// run locates consecutive entries that lie in one file, with no replaced entries between them.
type run struct {
	first, last uint64          // indexes
	segment     engine.Position // base of the file
	off, stop   int             // the groups that hold the entries
	skip        int             // offset of the first entry in the payload of the first group
	from, to    engine.Position // of the entries in the files; these are not positions of the engine
}

// termStart is the first entry of a term.
type termStart struct{ index, term uint64 }

// logIndex describes the entries of a Log that are on disk. It is the result of applying all records in order.
type logIndex struct {
	state        LogState
	stateSegment engine.Position // the file with the last state record
	runs         []run
	terms        []termStart

	// controls collects the entries that are not batches, while the log is being opened.
	controls    []Entry
	keepControl bool
}

// last returns the index of the last entry.
func (x *logIndex) last() uint64 {
	if n := len(x.runs); n > 0 {
		return x.runs[n-1].last
	}
	return x.state.Base.Index
}

// term returns the term of an entry between the base and the last one.
func (x *logIndex) term(index uint64) uint64 {
	if index == x.state.Base.Index {
		return x.state.Base.Term
	}
	return x.terms[sort.Search(len(x.terms), func(i int) bool { return x.terms[i].index > index })-1].term
}

// find returns the number of the first run that ends at or after index.
func (x *logIndex) find(index uint64) int {
	return sort.Search(len(x.runs), func(i int) bool { return x.runs[i].last >= index })
}

// addGroup applies the records of the group at offset off of a segment. It returns the group's rewrite overhead.
func (x *logIndex) addGroup(segment engine.Position, off int, start engine.Position, payload []byte) (overhead int64, err error) {
	stop := off + groupHeaderSize + len(payload)
	for at := 0; at < len(payload); {
		r, n, err := parseLogRecord(payload[at:])
		if err != nil {
			return 0, err
		}
		if r.kind == logEntry {
			from := start + engine.Position(at)
			place := run{r.entry.Index, r.entry.Index, segment, off, stop, at, from, from + engine.Position(n)}
			if err := x.addEntry(r.entry, place); err != nil {
				return 0, err
			}
			x.state.Commit = max(x.state.Commit, r.commit)
			overhead += int64(r.entry.overhead())
		} else {
			x.setState(r.state, r.kind == logReset)
			x.stateSegment = segment
		}
		at += n
	}
	return overhead, nil
}

// addEntry adds e, which replaces all entries from its index on. place is a run of e alone.
func (x *logIndex) addEntry(e Entry, place run) error {
	n := len(x.runs)
	switch {
	case n == 0:
		x.runs = append(x.runs, place)
	case e.Index > x.last()+1:
		return fmt.Errorf("%w: entry %d follows entry %d", errLogRecord, e.Index, x.last())
	case e.Index <= x.last():
		x.truncate(e.Index)
		x.runs = append(x.runs, place)
	case x.runs[n-1].segment != place.segment || place.stop-x.runs[n-1].off > runSize && place.off >= x.runs[n-1].stop:
		x.runs = append(x.runs, place)
	default:
		r := &x.runs[n-1]
		r.last, r.stop, r.to = e.Index, place.stop, place.to
	}
	if n := len(x.terms); n == 0 || x.terms[n-1].term != e.Term {
		x.terms = append(x.terms, termStart{e.Index, e.Term})
	}
	if x.keepControl && !e.IsBatch() {
		e.Data = bytes.Clone(e.Data)
		x.controls = append(x.controls, e)
	}
	return nil
}

// truncate forgets the entries from index on.
func (x *logIndex) truncate(index uint64) {
	x.runs = slices.DeleteFunc(x.runs, func(r run) bool { return r.first >= index })
	if n := len(x.runs); n > 0 {
		x.runs[n-1].last = index - 1
	}
	x.terms = slices.DeleteFunc(x.terms, func(t termStart) bool { return t.index >= index })
	x.controls = slices.DeleteFunc(x.controls, func(e Entry) bool { return e.Index >= index })
}

func (x *logIndex) setState(s LogState, reset bool) {
	if reset {
		x.truncate(0)
	}
	s.Meta, s.Commit = bytes.Clone(s.Meta), max(s.Commit, s.Base.Index, x.state.Commit)
	x.state = s
	x.runs = slices.Delete(x.runs, 0, x.find(s.Base.Index+1))
	if len(x.runs) == 0 {
		x.terms = nil
	}
	for len(x.terms) > 1 && x.terms[1].index <= s.Base.Index+1 {
		x.terms = x.terms[1:]
	}
	x.controls = slices.DeleteFunc(x.controls, func(e Entry) bool { return e.Index <= s.Base.Index })
}

// logFiles reads the segments of a Log.
type logFiles struct {
	fsys FS
	dir  string
	seed uint32
}

// damage returns the error for unreadable data in a segment. An error that is not about the content stays as it is.
func (f logFiles) damage(segment engine.Position, off int, err error) error {
	if !errors.Is(err, errLogRecord) && !errors.Is(err, errRecord) {
		return err
	}
	return &DamageError{Damage: Damage{segmentName(segment), int64(off), err.Error()}, Dir: f.dir, Replicated: true}
}

// eachGroup calls visit for the groups of the segment base, up to the position end.
func (f logFiles) eachGroup(w *window, base, end engine.Position, visit func(off int, h groupHeader, payload []byte) error) error {
	done, err := w.open(f.fsys, filepath.Join(f.dir, segmentName(base)))
	if err != nil {
		return err
	}
	off := segmentHeaderSize
	for at := base; at < end; {
		h, payload, ok := w.group(off, f.seed)
		err = errLogRecord
		if ok && h.start == at {
			err = visit(off, h, payload)
		}
		if err != nil {
			break
		}
		at, off = h.end(), off+groupHeaderSize+h.length
	}
	if derr := done(); derr != nil {
		return derr
	}
	return f.damage(base, off, err)
}

// index reads the log records of segments, which end at the position end. It sets the overhead of each segment.
func (f logFiles) index(segments []segment, end engine.Position) (*logIndex, error) {
	x := &logIndex{keepControl: true}
	var w window
	for i := range segments {
		s, limit := &segments[i], end
		if s.plain() {
			continue
		}
		if i+1 < len(segments) {
			limit = segments[i+1].base
		}
		s.overhead = 0
		if err := f.eachGroup(&w, s.base, limit, func(off int, h groupHeader, payload []byte) error {
			overhead, err := x.addGroup(s.base, off, h.start, payload)
			s.overhead += overhead
			return err
		}); err != nil {
			return nil, err
		}
	}
	x.keepControl = false
	if len(segments) > 0 && (x.state.Meta == nil || x.state.Commit > x.last() || len(x.runs) > 0 && x.runs[0].first > x.state.Base.Index+1) {
		return nil, f.damage(segments[0].base, 0, fmt.Errorf("%w: the log's state does not match its entries", errLogRecord))
	}
	return x, nil
}

// eachEntry calls visit for the entries of r from index lo on, until it returns false. An entry's data is valid only
// during the call, unless it is longer than windowSize.
func (f logFiles) eachEntry(w *window, r run, lo uint64, visit func(Entry) bool) error {
	done, err := w.open(f.fsys, filepath.Join(f.dir, segmentName(r.segment)))
	if err != nil {
		return err
	}
	// The file may be appended to or trimmed meanwhile, so nothing after the run is read.
	w.size = min(w.size, r.stop)
	if w.file != nil {
		w.step = min(windowSize, max(cap(w.buf), r.stop-r.off))
	}
	off, err := f.readRun(w, r, lo, visit)
	if derr := done(); derr != nil {
		return derr
	}
	return f.damage(r.segment, off, err)
}

// readRun is the loop of eachEntry. It returns the offset of the last group that it has tried.
func (f logFiles) readRun(w *window, r run, lo uint64, visit func(Entry) bool) (off int, err error) {
	next, skip, gap := r.first, r.skip, false
	for off = r.off; ; skip = 0 {
		h, payload, ok := w.group(off, f.seed)
		// A damaged copy may be the only one that has the last entries, so damage before lo must not hide them.
		if !ok && next < lo {
			if at, _ := w.find(off+1, f.seed); at >= 0 {
				off, gap = at, true
				continue
			}
		}
		if !ok || skip > len(payload) {
			return off, errLogRecord
		}
		for payload = payload[skip:]; len(payload) > 0; {
			record, n, err := parseLogRecord(payload)
			if err != nil {
				return off, err
			}
			payload = payload[n:]
			if record.kind != logEntry {
				continue
			}
			if gap {
				next, gap = min(max(record.entry.Index, next), lo), false
			}
			if record.entry.Index != next {
				return off, errLogRecord
			}
			if next >= lo && !visit(record.entry) || next == r.last {
				return off, nil
			}
			next++
		}
		off += groupHeaderSize + h.length
	}
}

// replay applies the engine's records: first from the plain segments that precede the log, then the batches of
// runs. plain holds the bases of those segments and of the one after them. It returns the engine's position at the end.
func (f logFiles) replay(into *replay, base Point, plain []engine.Position, runs []run) (end engine.Position, err error) {
	var w window
	end = base.Position
	for i := 0; i+1 < len(plain); i++ {
		if plain[i] < base.Position {
			continue
		}
		if plain[i] != end {
			return 0, f.damage(end, 0, fmt.Errorf("%w: the file is missing", errLogRecord))
		}
		if err := f.eachGroup(&w, plain[i], plain[i+1], func(_ int, h groupHeader, payload []byte) error {
			return into.group(payload, h.start, h.records)
		}); err != nil {
			return 0, err
		}
		end = plain[i+1]
	}
	for _, r := range runs {
		var failed error
		if err := f.eachEntry(&w, r, base.Index+1, func(e Entry) bool {
			if !e.IsBatch() {
				return true
			}
			b, ok := parseBatch(e)
			if !ok || b.start != end {
				failed = fmt.Errorf("%w: entry %d does not continue at position %d", errLogRecord, e.Index, end)
				return false
			}
			failed = into.group(b.payload, b.start, b.records)
			end += engine.Position(len(b.payload))
			return failed == nil
		}); err != nil {
			return 0, err
		}
		if failed != nil {
			return 0, f.damage(r.segment, r.off, failed)
		}
	}
	into.rollBackOpen()
	if into.restart() {
		return f.replay(into, base, plain, runs)
	}
	return end, nil
}

// plainBases returns the bases of the leading plain segments and of the segment after them, or nil if there are none.
func plainBases(segments []segment) (bases []engine.Position) {
	for i, s := range segments {
		if !s.plain() && i == 0 {
			return nil
		}
		bases = append(bases, s.base)
		if !s.plain() {
			break
		}
	}
	return bases
}

// replayLog replays the Log that a scan has found intact, for Check.
func (r *scan) replayLog() error {
	files := logFiles{r.fsys, r.dir, r.seed}
	var segments []segment
	for _, f := range r.files {
		segments = append(segments, segment{base: f.base, version: f.head.version})
	}
	end := r.end
	if r.files[len(r.files)-1].corrected != nil { // only a start writes the corrected groups
		end = r.intactTo
	}
	x, err := files.index(segments, end)
	if err == nil {
		_, err = files.replay(r.state, x.state.Base, plainBases(segments), x.runs)
	}
	if damage, ok := errors.AsType[*DamageError](err); ok {
		r.damage = append(r.damage, damage.Damage)
		return nil
	}
	if lost := r.state.missing(); err == nil && lost != (missing{}) {
		r.lose(r.files[0], 0, lost.String())
	}
	return err
}
