package store

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store/storetest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// groupsOf returns the offsets at which the groups with records begin and end in a segment.
func groupsOf(t *testing.T, segment []byte) (groups [][2]int) {
	seed := headerOf(t, segment).seed()
	for off := segmentHeaderSize; ; {
		h, _, ok := parseGroup(segment[off:], seed)
		if !ok {
			return groups
		}
		end := off + groupHeaderSize + h.length
		if h.length > 0 {
			groups = append(groups, [2]int{off, end})
		}
		off = end
	}
}

// lastGroup returns the last segment of m, which ends with its last write, and the offset of that write's records.
func lastGroup(t *testing.T, m image) (segment []byte, payload int) {
	segment = m[m.names()[len(m)-1]]
	groups := groupsOf(t, segment)
	last := groups[len(groups)-1]
	clear(segment[last[1]:]) // a marker may have followed
	return segment, last[0] + groupHeaderSize
}

func flipFirstGroup(_ *testing.T, m image) {
	flip(m[m.names()[0]], 8*(segmentHeaderSize+groupHeaderSize+2))
}

func damageLastWrite(t *testing.T, m image) {
	segment, payload := lastGroup(t, m)
	copy(segment[payload+2:], "garbage")
}

// Each start reports a loss until one has confirmed it.
func TestLossIsReportedUntilItIsConfirmed(t *testing.T) {
	const corrected, discarded = "A flipped bit", "The last write"
	for name, tt := range map[string]struct {
		damage []func(*testing.T, image)
		want   []string // the beginnings of the consequences
		isLoss bool
	}{
		"intact":      {},
		"flipped bit": {[]func(*testing.T, image){flipFirstGroup}, []string{corrected}, false},
		"damaged end": {[]func(*testing.T, image){damageLastWrite}, []string{discarded}, true},
		"both":        {[]func(*testing.T, image){flipFirstGroup, damageLastWrite}, []string{corrected, discarded}, true},
	} {
		t.Run(name, func(t *testing.T) {
			m, _ := small(t)
			for _, damage := range tt.damage {
				damage(t, m)
			}
			f := m.fs()
			var log testkit.Log
			start := func(wantLoss bool) *Disk {
				t.Helper()
				d := disk(t, Options{FS: f, Dir: testDir, SegmentSize: minSegmentSize, Logger: slog.New(slog.NewTextHandler(&log, nil))})
				stored, err := d.Load()
				testkit.Must(t, err)
				if stored.LostRecords != wantLoss {
					t.Fatalf("LostRecords is %t, want %t", stored.LostRecords, wantLoss)
				}
				d.Start(storetest.NewClient())
				return d
			}
			testkit.Must(t, start(tt.isLoss).Close())
			d := start(tt.isLoss)
			v := d.Recovery()
			if v.HasLoss() != tt.isLoss || len(v.Consequences) != len(tt.want) {
				t.Fatalf("got %+v, want %q", v, tt.want)
			}
			for i, want := range tt.want {
				if !strings.HasPrefix(v.Consequences[i], want) {
					t.Errorf("got %q, want %q", v.Consequences[i], want)
				}
			}
			if got, want := strings.Contains(log.String(), "corrected a flipped bit"), len(tt.want) > 0 && tt.want[0] == corrected; got != want {
				t.Errorf("the log names a correction: %t, want %t", got, want)
			}
			testkit.Must(t, d.ConfirmRecovery(t.Context()))
			testkit.Must(t, d.Close())
			if got := readRecovery(f, testDir); got.Started.IsZero() != (tt.want == nil) {
				t.Errorf("after the confirmation: got %+v", got)
			}
			start(false)
		})
	}
}

func TestRecoveryIsConfirmedOnce(t *testing.T) {
	m, _ := small(t)
	f, first := m.fs(), time.Unix(1700000000, 0)
	testkit.Must(t, Recovery{Consequences: []string{"lost"}, Started: first}.write(f, testDir))
	_, d, err := load(t, f)
	testkit.Must(t, err)
	d.Start(storetest.NewClient())
	testkit.Must(t, d.ConfirmRecovery(t.Context()))
	if got := readRecovery(f, testDir).Started; !got.Equal(first) {
		t.Errorf("the time of the report has changed to %v", got)
	}
}

func TestRecoveriesAddUpUntilTheyAreReported(t *testing.T) {
	later := Recovery{Consequences: []string{"page"}, LostPages: []uint64{7}}
	v := Recovery{Consequences: []string{"record"}, LostRecords: true}
	v.add(later)
	if want := (Recovery{Consequences: []string{"record", "page"}, LostRecords: true, LostPages: []uint64{7}}); !reflect.DeepEqual(v, want) {
		t.Errorf("got %+v, want %+v", v, want)
	}
	v.Started = time.Unix(1700000000, 0)
	v.add(later)
	if !reflect.DeepEqual(v, later) || !v.HasLoss() {
		t.Errorf("after the report: got %+v, want the loss %+v", v, later)
	}
	if got := readRecovery(image{filepath.Join(testDir, recoveryFile): []byte("{")}.fs(), testDir); !got.LostRecords {
		t.Errorf("an unreadable report: got %+v, want a loss", got)
	}
}

// Any trace of an earlier journal keeps a start and a check from taking the directory for a new store.
func TestTracesOfALostJournal(t *testing.T) {
	for name, leave := range map[string]func(dir string) error{
		"home": func(dir string) error { return os.WriteFile(homeName(dir), []byte("home"), 0o600) },
		"home without a directory": func(dir string) error {
			return errors.Join(os.Remove(dir), os.WriteFile(homeName(dir), []byte("home"), 0o600))
		},
		"unreadable home": func(dir string) error { return os.Mkdir(homeName(dir), 0o700) },
		"spare":           func(dir string) error { return os.WriteFile(filepath.Join(dir, sparePrefix+"1"), nil, 0o600) },
		"page":            func(dir string) error { return os.WriteFile(filepath.Join(dir, pageFileName(1)), nil, 0o600) },
	} {
		dir := onDisk(t, nil)
		testkit.Must(t, leave(dir))
		if r, _, err := read(dir); err != nil || len(r.Damage) == 0 || r.Damage[0] != lostJournal || !r.Recovery.LostRecords {
			t.Errorf("%s: the check found %+v and %v, want a lost journal", name, r, err)
		}
		d := disk(t, Options{Dir: dir})
		d.SetHome("home")
		_, err := d.Load()
		if damage, ok := errors.AsType[*DamageError](err); !ok || damage.Damage != lostJournal {
			t.Errorf("%s: the start got %v, want a lost journal", name, err)
		}
	}
}

func TestHomeIsRecordedOnlyForItsJournal(t *testing.T) {
	m, _ := small(t)
	for name, tt := range map[string]struct {
		files      image
		home, want string
		prepare    func(t *testing.T, dir string)
	}{
		"journal":    {files: m, home: "home", want: "home"},
		"no journal": {home: "home", want: "other"},
		"no home":    {files: m, want: "other"},
		"replaced directory": {files: m, home: "home", want: "other", prepare: func(t *testing.T, dir string) {
			testkit.Must(t, errors.Join(os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o700)))
		}},
	} {
		dir := onDisk(t, tt.files)
		d := disk(t, Options{Dir: dir})
		d.SetHome(tt.home)
		_, err := d.Load()
		testkit.Must(t, err)
		testkit.WriteFile(t, homeName(dir), []byte("other"))
		if tt.prepare != nil {
			tt.prepare(t, dir)
		}
		d.recordHome()
		if got, _ := os.ReadFile(homeName(dir)); string(got) != tt.want {
			t.Errorf("%s: the file names %q, want %q", name, got, tt.want)
		}
	}

	f := m.fs()
	d := disk(t, Options{FS: f, Dir: testDir})
	d.SetHome("home")
	_, err := d.Load()
	testkit.Must(t, err)
	d.recordHome()
	f.setFail(func(op, path string) error {
		if op == "create" && strings.HasPrefix(path, homeName(testDir)) {
			t.Error("each verification writes the file again")
			return syscall.EIO
		}
		return nil
	})
	d.recordHome()
}

func TestOnlyAMissingDirectoryIsExpectedToHaveAJournal(t *testing.T) {
	dir := onDisk(t, nil)
	testkit.Must(t, ExpectJournal(Options{Dir: dir}, "home"))
	if _, err := os.Stat(homeName(dir)); err == nil {
		t.Error("an empty directory, such as a new volume, was marked as having had a journal")
	}
}

// A tool that opens a store without knowing its home must not make the node forget its journal.
func TestNewerStoreKeepsAnUnknownHome(t *testing.T) {
	m, _ := small(t)
	first := m[m.names()[0]]
	h := headerOf(t, first)
	h.version = logVersion + 1
	h.put(first)
	m[homeName(testDir)] = []byte("home")
	f := m.fs()
	if _, _, err := load(t, f); !errors.Is(err, ErrNewer) || string(f.contents()[homeName(testDir)]) != "home" {
		t.Errorf("got %v and the home %q", err, f.contents()[homeName(testDir)])
	}
}

func TestCheckReportsADamagedEndBesideALostPage(t *testing.T) {
	f := newFaultFS()
	_, d, err := load(t, f)
	testkit.Must(t, err)
	c := storetest.NewClient()
	d.Start(c)
	d.PutSession(1, &engine.StoredSession{ClientID: "a"})
	d.ChangePages(&engine.PageChange{Session: 1, Put: []engine.StoredPage{{ID: 1, File: 1, Messages: 1, Length: 10}}})
	c.Commit(t, d)
	d.PutSession(2, &engine.StoredSession{ClientID: strings.Repeat("b", 100)})
	c.Commit(t, d)
	m := f.contents()
	for _, isEndDamaged := range []bool{false, true} {
		if isEndDamaged {
			damageLastWrite(t, m)
		}
		r, _, err := read(onDisk(t, m))
		if err != nil || len(r.Recovery.LostPages) != 1 || r.Recovery.LostRecords != isEndDamaged {
			t.Errorf("with a damaged end: %t: got %+v and %v", isEndDamaged, r, err)
		}
	}
}

// A repair does not apply to a copy of a replicated journal, so its report names no consequences.
func TestCheckOfALogNamesNoLosses(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		m, name, _, _ := crashedLog(t, nil)
		copy(m[name][segmentHeaderSize+groupHeaderSize:], "garbage")
		if r, _, err := read(onDisk(t, m)); err != nil || len(r.Damage) == 0 || r.Recovery.HasLoss() {
			t.Errorf("got %+v and %v, want damage without losses", r, err)
		}
	})
}

func TestOnlyOneFlippedBitOfTheNextGroupIsCorrected(t *testing.T) {
	const seed, start, payloadBit = 7, 100, 8*groupHeaderSize + 3
	for name, tt := range map[string]struct {
		change    func(r *scan, f *scannedFile)
		mayBeTorn bool
		want      bool
	}{
		"committed, with a sector of zeros": {want: true},
		"torn, with a sector of zeros":      {mayBeTorn: true},
		"in an unreadable block":            {change: func(r *scan, _ *scannedFile) { r.window.unreadable = []int64{0} }},
		"at another position":               {change: func(r *scan, _ *scannedFile) { r.end++ }},
		"and one in the header":             {change: func(r *scan, _ *scannedFile) { flip(r.window.buf, 70) }},
		"corrected before":                  {change: func(r *scan, f *scannedFile) { r.correct(f, 0, false) }},
	} {
		b := make([]byte, groupHeaderSize+3*sectorSize)
		(&groupHeader{start: start}).put(b, seed, b[groupHeaderSize:])
		flip(b, payloadBit)
		r, f := &scan{window: *whole(b), seed: seed, end: start, replicated: true}, &scannedFile{}
		if tt.change != nil {
			tt.change(r, f)
		}
		if got := r.correct(f, 0, tt.mayBeTorn); got != tt.want {
			t.Errorf("%s: corrected: %t, want %t", name, got, tt.want)
		}
	}
}

// After a read error, the window returns no bytes, although the file is long enough for a group.
func TestNothingIsCorrectedAfterAReadError(t *testing.T) {
	r := &scan{window: window{size: sectorSize, err: syscall.EIO}}
	if r.correct(&scannedFile{}, 0, false) {
		t.Error("a group was corrected without being read")
	}
}

func TestUnreadableBlockIsNoTornWrite(t *testing.T) {
	b := make([]byte, groupHeaderSize+3*sectorSize)
	(&groupHeader{}).put(b, 0, b[groupHeaderSize:])
	r := &scan{window: *whole(b)}
	if !r.looksTorn(0, len(b)) {
		t.Error("sectors of zeros do not look like a torn write")
	}
	r.window.unreadable = []int64{0}
	if r.looksTorn(0, len(b)) {
		t.Error("an unreadable block looks like a torn write")
	}
}

// A start may append to the last segment only if that is sound, has the current format and has room.
func TestFlawedSegmentIsNotContinued(t *testing.T) {
	f := newFaultFS()
	d := disk(t, Options{FS: f, Dir: testDir, SegmentSize: 4 * minSegmentSize})
	_, err := d.Load()
	testkit.Must(t, err)
	d.Start(storetest.NewClient())
	d.PutSession(1, &engine.StoredSession{ClientID: strings.Repeat("a", minSegmentSize)})
	testkit.Must(t, d.Close())
	for name, tt := range map[string]struct {
		change      func(segment []byte) []byte
		segmentSize int64
		want        bool
	}{
		"sound": {func(b []byte) []byte { return b }, 4 * minSegmentSize, true},
		"full":  {func(b []byte) []byte { return b }, minSegmentSize, false},
		"torn":  {func(b []byte) []byte { return append(b, 1) }, 4 * minSegmentSize, false},
		"flipped bit": {func(b []byte) []byte {
			flip(b, 8*(segmentHeaderSize+groupHeaderSize+100))
			return b
		}, 4 * minSegmentSize, false},
		"older format": {func(b []byte) []byte {
			h := headerOf(t, b)
			h.version--
			h.put(b)
			return b
		}, 4 * minSegmentSize, false},
	} {
		m := f.contents()
		m[m.names()[0]] = tt.change(m[m.names()[0]])
		d := disk(t, Options{FS: m.fs(), Dir: testDir, SegmentSize: tt.segmentSize})
		_, err := d.Load()
		testkit.Must(t, err)
		if got := d.file != nil; got != tt.want {
			t.Errorf("%s: the segment is continued: %t, want %t", name, got, tt.want)
		}
	}
}

// Only the last segment can end with a torn write.
func TestDamagedEndOfAnEarlierSegment(t *testing.T) {
	m, _ := small(t)
	first := m[m.names()[0]]
	groups := groupsOf(t, first)
	copy(first[groups[len(groups)-1][0]+groupHeaderSize:], "garbage")
	r, err := readDir(m.fs(), testDir, slog.New(slog.DiscardHandler))
	if err != nil || len(r.damage) == 0 || r.damage[0].File != filepath.Base(m.names()[0]) || r.flaw != nil {
		t.Errorf("got %v, %v and %v, want damage in the first segment", r.damage, r.flaw, err)
	}
}
