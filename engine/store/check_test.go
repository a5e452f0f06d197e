package store

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// onDisk writes m into a directory.
func onDisk(t *testing.T, m image) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "store")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, data := range m {
		if err := os.WriteFile(filepath.Join(dir, filepath.Base(name)), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// loadDir loads a directory and closes it again.
func loadDir(t *testing.T, dir string) (*engine.Stored, error) {
	t.Helper()
	d := disk(t, Options{Dir: dir})
	s, err := d.Load()
	if cerr := d.Close(); cerr != nil {
		t.Fatal(cerr)
	}
	return s, err
}

// Each byte is damaged in turn: what can be read is kept and can be loaded, and what is lost is reported.
func TestRepair(t *testing.T) {
	m, _ := small(t)
	dir := onDisk(t, m)
	r, err := Repair(dir)
	if err != nil || len(r.Damage) != 0 || r.Saved != "" || r.Deliveries != 12 || r.Messages != 12 || r.Sessions != 1 {
		t.Fatalf("without damage: %+v, %v", r, err)
	}
	first := filepath.Base(m.names()[0])
	for at := 0; at < used(m[m.names()[0]]); at += 37 {
		dir := onDisk(t, m)
		path := filepath.Join(dir, first)
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		data[at] ^= 0x11 // one bit would be corrected
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := loadDir(t, dir); err == nil {
			t.Fatalf("byte %d: loaded", at)
		}
		checked, err := Check(dir)
		if err != nil || len(checked.Damage) == 0 || checked.Damage[0].File != first {
			t.Fatalf("byte %d: check: %+v, %v", at, checked, err)
		}
		r, err := Repair(dir)
		if err != nil || len(r.Damage) != len(checked.Damage) || r.Deliveries < 11 && r.Sessions == 1 {
			t.Fatalf("byte %d: repair: %+v, %v", at, r, err)
		}
		if kept, err := os.ReadFile(filepath.Join(r.Saved, first)); err != nil || string(kept) != string(data) {
			t.Fatalf("byte %d: the damaged file was not kept: %v", at, err)
		}
		s, err := loadDir(t, dir)
		if err != nil || len(s.Sessions) != r.Sessions || s.Orderly {
			t.Fatalf("byte %d: after the repair: %v, %v", at, s, err)
		}
		for _, x := range s.Sessions {
			if len(x.Deliveries) != r.Deliveries {
				t.Fatalf("byte %d: %d deliveries, %d reported", at, len(x.Deliveries), r.Deliveries)
			}
		}
	}
}

// interruptedFS fails all renames after a number of them.
type interruptedFS struct {
	systemFS
	renames *int
}

func (f interruptedFS) Rename(from, to string) error {
	if *f.renames--; *f.renames < 0 {
		return errors.New("interrupted")
	}
	return f.systemFS.Rename(from, to)
}

func TestRepairInterrupted(t *testing.T) {
	m, _ := small(t)
	first := filepath.Base(m.names()[0])
	copy(m[m.names()[0]][used(m[m.names()[0]])-10:], "damage")
	for steps, isDone := 0, false; !isDone; steps++ {
		dir := onDisk(t, m)
		report, parts, err := read(dir)
		testkit.Must(t, err)
		testkit.Must(t, buildReplacement(dir, report, parts))
		_, err = finishRepair(interruptedFS{renames: new(steps)}, dir)
		isDone = err == nil

		s, err := loadDir(t, dir)
		if err != nil || len(s.Sessions) != 1 || len(s.Sessions[0].Deliveries) != report.Deliveries {
			t.Fatalf("after %d steps: got %v, %v, want %d deliveries", steps, s, err, report.Deliveries)
		}
		kept, _ := filepath.Glob(filepath.Join(dir+".damaged-*", "*"+segmentSuffix)) // the pattern is valid
		if len(kept) != len(m.names()) || filepath.Base(kept[0]) != first {
			t.Fatalf("after %d steps: the original files are %v, want %v", steps, kept, m.names())
		}
		if left, _ := filepath.Glob(filepath.Join(dir, "repair.*")); len(left) > 0 {
			t.Fatalf("after %d steps: %v is left", steps, left)
		}
	}
}

func TestRepairKeepsLinkAndForeignFiles(t *testing.T) {
	m, _ := small(t)
	copy(m[m.names()[0]][used(m[m.names()[0]])-10:], "damage")
	target, link := onDisk(t, m), filepath.Join(t.TempDir(), "store")
	foreign := filepath.Join(target, "lost+found")
	testkit.Must(t, errors.Join(os.Symlink(target, link), os.Mkdir(foreign, 0o700)))
	if r, err := Repair(link); err != nil || r.Saved == "" {
		t.Fatalf("got %+v, %v, want a repair", r, err)
	}
	if got, err := os.Readlink(link); got != target {
		t.Errorf("the link leads to %q (%v), want %s", got, err, target)
	}
	if _, err := os.Stat(foreign); err != nil {
		t.Error(err)
	}
	if s, err := loadDir(t, target); err != nil || len(s.Sessions) != 1 {
		t.Errorf("got %v, %v, want the session at the target of the link", s, err)
	}
}
