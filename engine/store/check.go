package store

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// Report is what Check finds.
type Report struct {
	Dir     string
	Files   []FileReport
	Damage  []Damage // what keeps the store from being loaded; empty: nothing does
	Torn    int      // bytes at the end that were being written when the process stopped; they are no damage
	Orderly bool     // the last stop was

	Bytes    int64
	Records  int64 // changes that can be read
	Sessions int
	// What the sessions have, and what is kept besides.
	Subscriptions, Deliveries, Releases, Messages, Retained, Delayed int

	// Saved is the directory into which Repair has put the damaged files; "" if it had nothing to do.
	Saved string
}

// FileReport is one file of a store.
type FileReport struct {
	Name     string
	Base     engine.Position // of its first change
	End      engine.Position // behind its last
	Bytes    int64           // its length
	Used     int64           // of that, what counts
	Groups   int
	Records  int64 // changes
	Leftover bool  // not needed any more; the next start deletes it
}

const repairSuffix = ".repair" // of the directory that a repair makes

// Check reads the store in dir and reports what it holds and what is damaged. It changes nothing. The error says why it
// cannot be read at all, such as ErrInUse and ErrNewer.
func Check(dir string) (*Report, error) {
	lock, err := systemFS{}.Lock(lockName(dir))
	if err != nil {
		return nil, fmt.Errorf("check the store: %w", err)
	}
	report, parts, err := read(dir)
	if err == nil {
		report.take(parts, nil)
	}
	return report, errors.Join(err, lock.Close())
}

// read reads the store. The report lacks what take counts.
func read(dir string) (*Report, *engine.StoredParts, error) {
	if _, err := os.Stat(dir); err != nil {
		return nil, nil, fmt.Errorf("check the store: %w", err)
	}
	r, err := readDir(systemFS{}, dir, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, nil, fmt.Errorf("check the store: %w", err)
	}
	s := r.state.parts()
	report := &Report{
		Dir: dir, Damage: r.damage, Torn: r.torn, Orderly: s.Orderly && r.torn == 0, Bytes: r.bytes, Records: r.state.records, Sessions: len(s.Sessions),
	}
	for _, name := range r.void {
		report.Files = append(report.Files, FileReport{Name: name, Leftover: true})
	}
	for _, f := range r.files {
		report.Files = append(report.Files, FileReport{
			Name: f.name, Base: f.base, End: f.end, Bytes: int64(f.size), Used: int64(f.used), Groups: f.groups, Records: f.records,
		})
	}
	return report, s, nil
}

// Repair writes what can be read of the store in dir anew, and puts the damaged files beside it, into a directory named
// in the report, which says what is lost. A store that is not damaged stays as it is.
func Repair(dir string) (*Report, error) {
	dir = filepath.Clean(dir)
	lock, err := systemFS{}.Lock(lockName(dir))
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
	if err := finishRepair(systemFS{}, dir); err != nil {
		return nil, err
	}
	report, parts, err := read(dir)
	if err != nil {
		return nil, err
	}
	if len(report.Damage) == 0 {
		report.take(parts, nil)
		return report, nil
	}
	fresh := dir + repairSuffix
	if err := os.RemoveAll(fresh); err != nil { // of a repair that was interrupted
		return nil, err
	}
	if err := write(fresh, report, parts); err != nil {
		return nil, err
	}
	saved := dir + ".damaged-" + time.Now().UTC().Format("20060102T150405.000")
	if err := os.Rename(dir, saved); err != nil {
		return nil, err
	}
	report.Saved = saved
	return report, finishRepair(systemFS{}, dir)
}

// write makes a store of parts in the directory dir.
func write(dir string, report *Report, parts *engine.StoredParts) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	o := Options{Dir: dir}
	if err := o.fill(); err != nil {
		return err
	}
	d := open(o, nothing{})
	if _, err := d.Load(); err != nil {
		return err
	}
	d.plain = true
	d.Start(nothing{})
	report.take(parts, d)
	return d.Close()
}

// nothing is a lock and a client that do nothing.
type nothing struct{}

func (nothing) Close() error                 { return nil }
func (nothing) Progress()                    {}
func (nothing) Rewrite(engine.Position) bool { return false }
func (nothing) Live() int64                  { return 0 }

// maxWaiting is how much a repair stages that is not written yet, bytes.
const maxWaiting = 8 << 20

// take fetches everything that parts has, counts it, and stages it in d unless that is nil.
func (r *Report) take(parts *engine.StoredParts, d *Disk) {
	j := &journal{now: func() int64 { return 0 }, closed: true} // throws away what is staged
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
			d.rouse()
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

// finishRepair ends a repair that was interrupted between its last two steps: the damaged directory is out of the way,
// the new one is whole.
func finishRepair(fsys FS, dir string) error {
	dir = filepath.Clean(dir)
	if _, err := fsys.List(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, err := fsys.List(dir + repairSuffix); err != nil {
		return ignoreMissing(err)
	}
	if err := fsys.Rename(dir+repairSuffix, dir); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(dir))
}
