package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/fileowner"
)

// Report is the result of [Check] or [Repair].
type Report struct {
	Dir     string
	Files   []FileReport
	Damage  []Damage // empty if the store can be loaded
	Torn    int      // bytes of an incomplete last write, which is not damage
	Orderly bool     // the last shutdown was graceful
	Flaw    error    // ErrBitFlipped, ErrEndDamaged or nil; neither prevents the load

	// Replicated means that the store is a [Log]. If it is damaged, the totals below are not counted.
	Replicated bool

	Bytes    int64
	Records  int64 // readable records
	Sessions int
	// Totals over the whole store.
	Subscriptions, Deliveries, Releases, Messages, Retained, Delayed int

	Paged, PageFiles int   // queued messages in page files, which are not among Deliveries, and those files
	PageBytes        int64 // the part of Bytes that is in them

	// Queues and Recovery describe the consequences of a repair.
	Queues   []QueueLoss
	Recovery Recovery

	// Saved is the directory to which Repair has moved the damaged files, or "" if there was no damage.
	Saved string
}

// FileReport describes one file of a store.
type FileReport struct {
	Name     string
	Base     engine.Position // position of its first record
	End      engine.Position // position after its last record
	Bytes    int64           // file length
	Used     int64           // bytes that hold valid groups
	Groups   int
	Records  int64
	Leftover bool // obsolete; the next start deletes it
}

// Check reads the store in dir and reports its contents and any damage. It changes nothing, except that it finishes an
// interrupted repair. An error, such as [ErrInUse] or [ErrNewer], means that the store cannot be read at all.
func Check(dir string) (*Report, error) {
	lock, err := lockOffline(dir)
	if err != nil {
		return nil, fmt.Errorf("check the store: %w", err)
	}
	report, parts, err := read(dir)
	if err == nil {
		report.consume(parts, nil)
	}
	return report, errors.Join(err, lock.Close())
}

// lockOffline locks the store of a stopped node. That may create the lock file, which the node must be able to open.
func lockOffline(dir string) (io.Closer, error) {
	lock, err := systemFS{}.Lock(lockName(dir))
	if err != nil {
		return nil, err
	}
	if err := fileowner.Inherit(lockName(dir)); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

// read replays the store. The report lacks the totals, which consume adds.
func read(dir string) (*Report, *engine.StoredParts, error) {
	_, err := os.Stat(homeName(dir))
	hasExisted := err == nil
	if _, err := os.Stat(dir); err != nil && !hasExisted {
		return nil, nil, fmt.Errorf("check the store: %w", err)
	}
	if _, err := finishRepair(systemFS{}, filepath.Clean(dir)); err != nil {
		return nil, nil, fmt.Errorf("finish an interrupted repair: %w", err)
	}
	r, err := readDir(systemFS{}, dir, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, nil, fmt.Errorf("check the store: %w", err)
	}
	r.requireJournal(hasExisted || len(r.spares) > 0)
	if r.replicated && len(r.damage) == 0 {
		if err := r.replayLog(); err != nil {
			return nil, nil, fmt.Errorf("check the store: %w", err)
		}
	}
	lost := r.state.countLostMessages()
	s := r.state.parts()
	report := &Report{
		Replicated: r.replicated, Dir: dir, Damage: r.damage, Torn: r.torn, Flaw: r.flaw, Orderly: s.Orderly && r.torn == 0,
		Bytes: r.bytes, Records: r.state.records, Sessions: len(s.Sessions),
	}
	for _, name := range r.void {
		report.Files = append(report.Files, FileReport{Name: name, Leftover: true})
	}
	for _, f := range r.files {
		report.Files = append(report.Files, FileReport{
			Name: f.name, Base: f.base, End: f.end, Bytes: int64(f.size), Used: int64(f.used), Groups: f.groups, Records: f.records,
		})
	}
	paged := countPaged(s.Pages)
	if s.Pages, err = report.checkPages(r.pages, s.Pages); err != nil {
		return nil, nil, fmt.Errorf("check the store: %w", err)
	}
	if len(report.Damage) > 0 && !r.replicated {
		report.Recovery.LostRecords = len(r.damage) > 0 || errors.Is(r.flaw, ErrEndDamaged)
		report.addLosses(s, lost, paged)
	}
	return report, s, nil
}

// Repair rebuilds the store in dir from everything that is readable, and moves the damaged files to a directory of their
// own. The report names that directory and what was lost. An undamaged store is not changed. If root calls Repair, the
// new store belongs to the owner of the data directory.
func Repair(dir string) (*Report, error) {
	dir = filepath.Clean(dir)
	lock, err := lockOffline(dir)
	if err != nil {
		return nil, fmt.Errorf("repair the store: %w", err)
	}
	report, err := repair(dir)
	if err != nil {
		err = fmt.Errorf("repair the store: %w", err)
	}
	return report, errors.Join(err, lock.Close())
}

func repair(dir string) (*Report, error) {
	report, parts, err := read(dir)
	if err != nil {
		return nil, err
	}
	if len(report.Damage) == 0 {
		report.consume(parts, nil)
		return report, nil
	}
	if report.Replicated { // a repaired copy would vote with a log that lacks entries it has acknowledged
		return nil, fmt.Errorf("%w and cannot be repaired: if its other copies are intact, move %s away and start the node again", ErrReplicated, dir)
	}
	if err := buildReplacement(dir, report, parts); err != nil {
		return nil, err
	}
	report.Saved, err = finishRepair(systemFS{}, dir)
	return report, err
}

// buildReplacement writes the repaired store into a subdirectory of dir, where finishRepair finds it.
func buildReplacement(dir string, report *Report, parts *engine.StoredParts) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if info, err := os.Lstat(dir); err == nil && info.IsDir() { // the target of a link keeps its owner
		if err := fileowner.Inherit(dir); err != nil {
			return err
		}
	}
	fresh, originals := filepath.Join(dir, repairBuilding), filepath.Join(dir, repairOriginals)
	if err := errors.Join(os.RemoveAll(fresh), os.RemoveAll(filepath.Join(dir, repairInstalling))); err != nil { // left by earlier repairs
		return err
	}
	if err := errors.Join(write(fresh, report, parts), os.MkdirAll(originals, 0o700)); err != nil {
		return err
	}
	recovery := readRecovery(systemFS{}, dir)
	recovery.add(report.Recovery)
	if err := recovery.write(systemFS{}, fresh); err != nil {
		return err
	}
	if err := errors.Join(fileowner.Inherit(fresh), fileowner.Inherit(originals), syncDir(dir)); err != nil {
		return err
	}
	return renameDurably(systemFS{}, fresh, filepath.Join(dir, repairBuilt))
}

// write creates a store in dir from parts.
func write(dir string, report *Report, parts *engine.StoredParts) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	o := Options{Dir: dir}
	if err := o.setDefaults(); err != nil {
		return err
	}
	d := open(o, noop{})
	if _, err := d.Load(); err != nil {
		return err
	}
	for _, p := range parts.Pages {
		if name := pageFileName(p.File); p.File != 0 {
			if err := os.Link(filepath.Join(report.Dir, name), filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrExist) {
				return err
			}
		}
	}
	d.unclean = true
	d.Start(noop{})
	report.consume(parts, d)
	return d.Close()
}

// noop is a lock and a store client that do nothing.
type noop struct{}

func (noop) Close() error                 { return nil }
func (noop) Progress()                    {}
func (noop) Rewrite(engine.Position) bool { return false }
func (noop) Live() int64                  { return 0 }

// maxWaiting is how many bytes a repair may stage ahead of the disk.
const maxWaiting = 8 << 20

// consume fetches and counts everything in parts. If d is not nil, it also stages it in d.
func (r *Report) consume(parts *engine.StoredParts, d *Disk) {
	j := &journal{now: func() int64 { return 0 }, closed: true} // ignores what is staged
	if d != nil {
		j = d.journal
	}
	message := func(m *engine.StoredMessage) {
		if m != nil && m.Held == nil {
			m.Held = m.Message.Topic
			j.PutMessage(m.Number, &m.Message, false)
			r.Messages++
		}
		for d != nil && j.waiting() > maxWaiting && d.Err() == nil {
			d.wakeCommitter()
			time.Sleep(time.Millisecond)
		}
	}
	for i, s := range parts.Sessions {
		j.PutSession(s.Number, s)
		for i := range s.Subscriptions {
			j.PutSubscription(s.Number, &s.Subscriptions[i])
		}
		_, queue := parts.Queue(i)
		for x := range queue {
			message(x.Body)
			j.PutDelivery(s.Number, x)
			r.Deliveries++
		}
		for _, x := range s.Releases {
			j.PutRelease(s.Number, x.ID, x.At)
		}
		r.Subscriptions += len(s.Subscriptions)
		r.Releases += len(s.Releases)
	}
	for i, p := range parts.Pages {
		j.ChangePages(&engine.PageChange{Session: p.Session, Put: parts.Pages[i : i+1]})
	}
	for m := range parts.EachRetained {
		message(m)
		j.PutRetained(m.Number, m.Held.(string), m.Stamp)
		r.Retained++
	}
	for _, x := range parts.Cleared {
		j.ClearRetained(x.Topic, x.Stamp)
	}
	for m := range parts.EachDelayed {
		message(m.StoredMessage)
		j.PutDelayed(m.Number, m.Due)
		r.Delayed++
	}
}
