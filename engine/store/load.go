package store

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
)

const (
	segmentSuffix = ".log"
	tempSuffix    = ".new" // marks a file that is still being prepared
)

func segmentName(base engine.Position) string {
	return fmt.Sprintf("%016x%s", uint64(base), segmentSuffix)
}

// segmentBase returns the base position in a segment's file name, and whether name is that of a segment.
func segmentBase(name string) (engine.Position, bool) {
	digits, ok := strings.CutSuffix(name, segmentSuffix)
	n, err := strconv.ParseUint(digits, 16, 62)
	return engine.Position(n), ok && err == nil && segmentName(engine.Position(n)) == name
}

func (d *Disk) join(name string) string { return filepath.Join(d.o.Dir, name) }

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Load reads everything that is stored. The error is a [*DamageError] if committed data cannot be read, and wraps
// [ErrNewer] if a newer release wrote the files.
func (d *Disk) Load() (*engine.Stored, error) {
	parts, err := d.LoadParts()
	if err != nil {
		return nil, err
	}
	return parts.Whole(), nil
}

// PrepareLoad sets the options of the following LoadParts.
func (d *Disk) PrepareLoad(o engine.LoadOptions) { d.loadOptions = o }

// LoadParts is like Load, but hands over the state piece by piece, so that it is never in memory twice.
func (d *Disk) LoadParts() (*engine.StoredParts, error) {
	if d.loaded {
		panic("store: Load must be called only once")
	}
	load := d.loadFiles
	if f := d.feed.Load(); f != nil {
		load = f.load
	}
	state, err := load()
	if err != nil {
		return nil, err
	}
	d.loaded, d.loadOptions = true, engine.LoadOptions{}
	d.loading.Store(true)
	eachDelayed := state.EachDelayed // the last part to be fetched
	state.EachDelayed = func(yield func(engine.StoredDelayed) bool) {
		eachDelayed(yield)
		d.loading.Store(false)
		d.wakeCleaner()
	}
	return state, nil
}

// loadFiles replays a journal that is not replicated, and prepares the writer.
func (d *Disk) loadFiles() (*engine.StoredParts, error) {
	r, err := readDirInto(newReplay(d.loadOptions), d.o.FS, d.o.Dir, d.o.Logger)
	if err == nil && r.replicated {
		err = ErrReplicated
	}
	if errors.Is(err, ErrNewer) && d.home != "" { // the operator is told to move the directory away in order to start without it
		err = errors.Join(err, writeFile(d.o.FS, homeName(d.o.Dir), whole(nil)))
	}
	if err != nil {
		return nil, fmt.Errorf("load the store: %w", err)
	}
	r.requireJournal(d.hasHadJournal() || len(r.spares) > 0) // only a Log gets its spares before its first segment
	if len(r.damage) > 0 {
		return nil, &DamageError{Damage: r.damage[0], Dir: d.o.Dir, More: len(r.damage) - 1}
	}
	state := r.state.result()
	state.Bytes = r.bytes
	state.Orderly = state.Orderly && r.torn == 0
	if err := d.pages.adopt(r.pages); err != nil {
		return nil, fmt.Errorf("load the store: %w", err)
	}
	if err := d.resumePages(state.Pages); err != nil {
		return nil, err
	}
	d.recovery = readRecovery(d.o.FS, d.o.Dir)
	d.recordFlaws(r)
	if d.recovery.Started.IsZero() {
		state.LostRecords, state.LostPages = d.recovery.LostRecords, d.recovery.LostPages
	}
	if err := d.resume(r); err != nil {
		return nil, fmt.Errorf("load the store: %w", err)
	}
	return state, nil
}

// resume prepares the writer to continue where the scan ended.
func (d *Disk) resume(r *scan) error {
	for _, name := range r.void {
		d.o.Logger.Warn("deleting an obsolete store file", "file", d.join(name))
		if err := d.o.FS.Remove(d.join(name)); err != nil {
			return fmt.Errorf("delete %s: %w", d.join(name), err)
		}
	}
	used := 0
	for _, f := range r.files {
		used += f.used
	}
	d.size.Store(d.sizeFor(int64(used) / 4))
	d.adoptSpares(r.spares)
	d.id, d.seed, d.discard, d.dropped, d.discarding = r.id, r.seed, r.discard, r.discard, r.discard
	if len(r.files) == 0 {
		if _, err := rand.Read(d.id[:]); err != nil {
			return err
		}
		d.seed = segmentHeader{id: d.id}.seed()
	}
	d.staged.Store(uint64(r.end))
	d.end, d.durable, d.marked = r.end, r.end, r.durable
	for i, f := range r.files {
		if i < len(r.files)-1 && f.size > f.used { // the previous process did not get to trim it
			d.trim(f, f.used)
		}
		d.segments = append(d.segments, segment{f.name, f.base, int64(f.used), f.overhead, f.head.version})
		d.overhead += f.overhead
		d.used += int64(f.used)
	}
	if len(r.files) > 0 {
		last := r.files[len(r.files)-1]
		r.logEnd(last)
		if r.torn == 0 && !last.flawed && r.durable == r.end && int64(last.used) < d.segmentSize() && last.head.version == d.version {
			return d.reopen(last)
		}
		if err := d.rewriteTail(r, last); err != nil {
			return fmt.Errorf("%s: %w", d.join(last.name), err)
		}
	}
	d.committed.Store(uint64(r.durable))
	d.synced = r.durable
	return nil
}

// rewriteTail queues the groups of the last file that are not known to be on disk, so that the next file starts with
// them. Being readable is not enough: after a failed sync, pages look written although they are not. If the last file
// is small, the next one takes all of its content and its name, so that crashes do not accumulate files.
func (d *Disk) rewriteTail(r *scan, last *scannedFile) error {
	from, base := last.sure, r.durable
	if int64(last.used) <= min(smallFile, d.segmentSize()/2) {
		from, base = segmentHeaderSize, last.base
	}
	d.end, d.durable, d.together = base, r.durable, r.end
	var w window
	done, err := w.open(d.o.FS, d.join(last.name))
	if err != nil {
		return err
	}
	target := groupTarget
	// The segment size has been reduced. A single group always goes into one file, whatever its size.
	if int64(last.used-from) > d.segmentSize() {
		target = last.used
	}
	var g *group
	for off := from; off < last.used; {
		h, payload, ok := last.group(&w, off, r.seed)
		if !ok {
			return errors.Join(errors.New("the file changed while it was being read"), done())
		}
		off += groupHeaderSize + h.length
		if h.length == 0 {
			continue
		}
		if g == nil || len(g.buf)+h.length > target {
			g = &group{buf: make([]byte, groupHeaderSize, groupHeaderSize+h.length), start: h.start, first: d.now()}
			d.unsynced = append(d.unsynced, g)
		}
		g.buf = append(g.buf, payload...)
		g.records += int(h.records)
	}
	if err := done(); err != nil {
		return err
	}
	if base > last.base {
		if f, err := d.o.FS.Open(d.join(last.name)); err == nil { // otherwise the next start trims it
			d.sealed = sealedFile{f, int64(from)}
		}
	}
	return nil
}

// smallFile is the size in bytes up to which a start after a crash rewrites the whole last file.
const smallFile = groupTarget

// trim truncates a file other than the last to the given length. A failure only wastes space.
func (d *Disk) trim(f *scannedFile, length int) {
	if file, err := d.o.FS.Open(d.join(f.name)); err == nil {
		(&sealedFile{file, int64(length)}).trim()
	}
}

// reopen continues writing in the last file.
func (d *Disk) reopen(last *scannedFile) error {
	path := d.join(last.name)
	f, err := d.openSegment(path)
	if err != nil {
		return err
	}
	d.file, d.path, d.head, d.off = f, path, last.head, int64(last.used)
	length := max(d.segmentSize(), int64(last.size))
	if d.spaceFS != nil {
		d.readFree()
		length = min(length, int64(last.size)+d.available())
	}
	if err = f.Reserve(length); isNoSpace(err) && length == int64(last.size) {
		err = nil // on a full disk, some file systems fail even if all blocks are allocated
	}
	if err == nil && len(last.markers) > 0 { // after a failed sync they are readable, but may not be on disk
		_, err = f.WriteAt(last.markers, int64(last.used-len(last.markers)))
	}
	if err == nil {
		err = f.Sync()
	}
	if err == nil { // the header must not claim the length before the file has it
		err = d.writeLength(length)
	}
	if err != nil { // the first write creates a new file, and reports the error if that fails too
		d.o.Logger.Warn("cannot append to the last store file; starting a new one", "file", path, "err", err)
		_ = f.Close() // the first error matters more
		d.file = nil
	}
	d.committed.Store(uint64(d.durable))
	d.synced = d.durable
	return nil
}

// scan is the result of reading a store's directory.
type scan struct {
	files   []*scannedFile // ordered by base
	void    []string       // obsolete files: discarded segments and unfinished new ones
	pages   []uint64       // numbers of page files
	spares  []string       // names of spare files
	damage  []Damage
	bytes   int64
	id      [16]byte
	seed    uint32
	known   bool // id and seed are known
	discard engine.Position
	durable engine.Position // everything before it is known to be on disk
	end     engine.Position
	torn    int // bytes after the last intact group that no header marks as committed
	state   *replay

	flaw     error           // ErrBitFlipped, ErrEndDamaged or nil
	intactTo engine.Position // the position of the first corrected group, if there is one

	// replicated means that the directory holds a Log. Its groups are then only checked, and state stays empty.
	replicated bool

	window window // onto the file being read

	fsys FS
	dir  string
	log  *slog.Logger
}

// scannedFile is a segment file that has been read.
type scannedFile struct {
	name     string
	base     engine.Position
	end      engine.Position // position after its last intact group
	head     segmentHeader
	size     int
	used     int    // bytes that hold valid groups
	sure     int    // bytes that are known to be on disk; set for the last file only
	markers  []byte // the markers after its last records; set for the last file only
	groups   int
	records  int64
	overhead int64 // bytes of the records other than messages
	bad      bool  // its header is damaged

	corrected map[int][]byte // by offset: the groups that have a flipped bit in the file
	flawed    bool           // it has a corrected bit or a damaged end
}

// readDir replays the journal in dir. Damaged parts are recorded in the result and skipped. An error means that the
// journal cannot be read at all.
func readDir(fsys FS, dir string, log *slog.Logger) (*scan, error) {
	return readDirInto(newReplay(engine.LoadOptions{}), fsys, dir, log)
}

func readDirInto(state *replay, fsys FS, dir string, log *slog.Logger) (*scan, error) {
	r := &scan{state: state, fsys: fsys, dir: dir, log: log}
	if err := r.listFiles(); err != nil {
		return nil, err
	}
	if err := r.readHeaders(); err != nil {
		return nil, err
	}
	r.skipDiscarded()
	state.size = max(state.size, r.bytes)
	for i, f := range r.files {
		limit := engine.Position(maxPosition)
		last := i == len(r.files)-1
		if !last {
			limit = r.files[i+1].base
		}
		if err := r.withWindow(f, func() error { return r.replayFile(f, limit, last) }); err != nil {
			return nil, err
		}
		// A file is at least as long as its header says, both while it is written and after a graceful shutdown.
		if last && int64(f.size) < f.head.length {
			r.lose(f, f.size, fmt.Sprintf("the end of the file, or the next file (%d bytes remain of at least %d)", f.size, f.head.length))
			r.state.commitOpen()
		}
	}
	r.state.rollBackOpen()
	if state.restart() {
		return readDirInto(state, fsys, dir, log)
	}
	if lost := r.state.missing(); lost != (missing{}) {
		r.lose(r.files[0], 0, lost.String())
	}
	return r, nil
}

// lostJournal is the damage of a store that has no segment left.
var lostJournal = Damage{File: "*" + segmentSuffix, Lost: "the whole journal, whose files are missing"}

// requireJournal records damage if there are no segments, although the caller or a page file shows that there were some.
func (r *scan) requireJournal(hasExisted bool) {
	if len(r.files) == 0 && (hasExisted || len(r.pages) > 0) {
		r.damage = append(r.damage, lostJournal)
	}
}

// listFiles finds the segments, spares and temporary files.
func (r *scan) listFiles() error {
	names, err := r.fsys.List(r.dir)
	if ignoreMissing(err) != nil {
		return err
	}
	slices.Sort(names)
	for _, name := range names {
		if id, ok := pageFileID(name); ok {
			r.pages = append(r.pages, id)
		}
		if strings.HasSuffix(name, segmentSuffix+tempSuffix) || strings.HasSuffix(name, pageSuffix+tempSuffix) {
			r.void = append(r.void, name)
		}
		if _, ok := spareNumber(name); ok {
			r.spares = append(r.spares, name)
		}
		if base, ok := segmentBase(name); ok {
			r.files = append(r.files, &scannedFile{name: name, base: base, end: base})
		}
	}
	return nil
}

// withWindow calls do with the window opened on f.
func (r *scan) withWindow(f *scannedFile, do func() error) error {
	path := filepath.Join(r.dir, f.name)
	done, err := r.window.open(r.fsys, path)
	if err != nil {
		return err
	}
	err = do()
	if derr := done(); derr != nil { // a read error invalidates whatever do has found
		err = derr
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// readHeaders reads the segment headers, and takes the discard and durable positions from the group headers.
func (r *scan) readHeaders() error {
	bad := false
	for _, f := range r.files {
		if err := r.withWindow(f, func() error { return r.readHeader(f) }); err != nil {
			return err
		}
		bad = bad || f.bad
	}
	if err := r.recoverSeed(); err != nil {
		return err
	}
	for i, f := range r.files {
		last := i == len(r.files)-1
		if !last && !bad { // the last file has the highest positions
			continue
		}
		if err := r.withWindow(f, func() error {
			c := headerPositions{}
			c.gather(&r.window, segmentHeaderSize, r.seed)
			r.discard = max(r.discard, c.discard)
			if last {
				r.durable = max(f.base, f.head.whole, c.durable)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// readHeader reads the header of f.
func (r *scan) readHeader(f *scannedFile) error {
	f.size = r.window.size
	r.bytes += int64(f.size)
	h, err := parseSegmentHeader(r.window.at(0, segmentHeaderSize))
	if errors.Is(err, errBadHeader) {
		if corrected, invalid := correctSegmentHeader(r.window.at(0, segmentHeaderSize)); invalid == nil && corrected.version < logVersion {
			h, err = corrected, nil
			r.noteFlaw(f, ErrBitFlipped)
		}
	}
	switch {
	case errors.Is(err, ErrNewer):
		return fmt.Errorf("%w (format version %d; this release reads up to version %d)", err, h.version, logVersion)
	case err != nil || h.base != f.base:
		f.bad = true
	case !r.known:
		r.id, r.seed, r.known = h.id, h.seed(), true
	case h.id != r.id:
		f.bad = true
	}
	if !f.bad {
		r.discard, f.head = max(r.discard, h.discard), h
		r.replicated = r.replicated || h.version == logVersion
	}
	return nil
}

// skipDiscarded sets aside the files before the discard position, and records damage if the first needed file is
// missing.
func (r *scan) skipDiscarded() {
	n := 0
	for n < len(r.files) && r.files[n].base < r.discard {
		n++
	}
	if n == len(r.files) && n > 0 {
		r.damage = append(r.damage, Damage{r.files[n-1].name, 0, fmt.Sprintf("every file from %s on", segmentName(r.discard))})
		n = len(r.files) - 1 // it may still hold usable data
	} else if n < len(r.files) && r.files[n].base > r.discard {
		r.damage = append(r.damage, Damage{segmentName(r.discard), 0, "the whole file, " + span(r.discard, r.files[n].base)})
		r.state.commitOpen()
	}
	for _, f := range r.files[:n] {
		r.void = append(r.void, f.name)
	}
	r.files = r.files[n:]
	if len(r.files) > 0 {
		r.end = r.files[0].base
	}
}

// span describes the range between two positions.
func span(from, to engine.Position) string {
	return fmt.Sprintf("%d bytes of changes (positions %d to %d)", to-from, from, to)
}

func (r *scan) lose(f *scannedFile, off int, what string) {
	r.damage = append(r.damage, Damage{f.name, int64(off), what})
	if r.state.suspects == nil {
		r.state.suspects = map[uint64]bool{}
	}
}

// replayFile replays the groups of f up to limit, the base of the next file.
func (r *scan) replayFile(f *scannedFile, limit engine.Position, last bool) error {
	if f.bad {
		r.lose(f, 0, "the header of the file")
	}
	w := &r.window
	off := min(segmentHeaderSize, f.size)
	f.sure = off
	for {
		f.used = off
		if !last && r.end >= limit {
			return nil // the rest is void: it was written again in the next file
		}
		h, payload, ok := f.group(w, off, r.seed)
		if ok && h.start == r.end && h.end() <= limit {
			if err := r.replayGroup(f, off, h, payload, last); err != nil {
				return err
			}
			off += groupHeaderSize + h.length
			continue
		}
		// No header marks the rest as committed. That is possible only in the last file, because r.durable is at least its base.
		mayBeTorn := r.durable <= r.end
		// The other copies of a log are more reliable than a correction, but they may lack its last writes.
		if (mayBeTorn || !r.replicated) && r.correct(f, off, mayBeTorn) {
			continue
		}
		rest := w.rest(off)
		if mayBeTorn {
			if r.torn = rest; !r.looksTorn(off, rest) {
				r.noteFlaw(f, ErrEndDamaged)
			}
			return nil
		}
		next := r.nextGroup(off, limit)
		r.lose(f, off, r.describeLoss(off, next, limit))
		r.suspectSessions(off)
		r.state.commitOpen()
		if next < 0 {
			if !last {
				r.end, f.end = limit, limit
			} else {
				r.torn = rest
			}
			return nil
		}
		h, _ = w.header(next, r.seed)
		r.end, off = h.start, next
	}
}

// replayGroup applies one intact group.
func (r *scan) replayGroup(f *scannedFile, off int, h groupHeader, payload []byte, last bool) error {
	bodies := r.state.bodies
	if !r.replicated {
		if err := r.state.group(payload, h.start, h.records); errors.Is(err, ErrNewer) {
			return err
		} else if err != nil {
			r.lose(f, off, fmt.Sprintf("some of %s", count(int(h.records), "change")))
		}
	}
	r.end, f.end = h.end(), h.end()
	f.groups++
	if h.length > 0 {
		f.markers = f.markers[:0]
	} else if last {
		f.markers = append(f.markers, r.window.at(off, groupHeaderSize)...)
	}
	f.overhead += int64(h.length) - (r.state.bodies - bodies)
	f.records += int64(h.records)
	if last && h.end() <= r.durable {
		f.sure = off + groupHeaderSize + h.length
	}
	return nil
}

// nextGroup returns the offset of the next intact group after off, or -1.
func (r *scan) nextGroup(off int, limit engine.Position) int {
	for {
		next, _ := r.window.find(off+1, r.seed)
		if next < 0 {
			return -1
		}
		if h, _, ok := r.window.group(next, r.seed); ok && h.start >= r.end && h.end() <= limit {
			return next
		}
		off = next
	}
}

// describeLoss describes what is missing between the offsets off and next.
func (r *scan) describeLoss(off, next int, limit engine.Position) string {
	if h, ok := r.window.header(off, r.seed); ok && h.start == r.end {
		if to := off + groupHeaderSize + h.length; to == next || next < 0 && h.end() == limit {
			return fmt.Sprintf("1 group of %s, %s", count(int(h.records), "change"), span(h.start, h.end()))
		}
	}
	switch {
	case next >= 0:
		h, _ := r.window.header(next, r.seed)
		return span(r.end, h.start)
	case limit < maxPosition:
		return span(r.end, limit)
	}
	return "at least " + span(r.end, r.durable)
}
