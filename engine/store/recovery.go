package store

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"
)

// This file keeps two small files: one shows that a journal has existed, and the other tells a start what damage has cost.

const (
	// homeSuffix marks the file with the ID of the home whose journal is in the directory. It lies next to the directory, so that it
	// outlasts its loss.
	homeSuffix = ".home"
	// recoveryFile has the latest Recovery as JSON.
	recoveryFile = "recovery.json"
)

func homeName(dir string) string { return filepath.Clean(dir) + homeSuffix }

// SetHome names the home to which the journal belongs. Once that home has had a journal here, Load takes a directory without one for
// damage, and not for a new store. Call it before Load.
func (d *Disk) SetHome(id string) { d.home = id }

// ExpectJournal is for a caller that knows that home has had a journal in o.Dir, possibly under a release that did not record it. If the
// directory is missing, every later Load reports that as damage. Call it before Open, which creates the directory.
func ExpectJournal(o Options, home string) error {
	if err := o.setDefaults(); err != nil {
		return err
	}
	_, dirErr := o.FS.List(o.Dir)
	_, homeErr := o.FS.ReadFile(homeName(o.Dir))
	if !errors.Is(dirErr, fs.ErrNotExist) || !errors.Is(homeErr, fs.ErrNotExist) {
		return nil
	}
	return writeFile(o.FS, homeName(o.Dir), whole([]byte(home)))
}

// hasHadJournal reports whether recordHome has run for this home.
func (d *Disk) hasHadJournal() bool {
	if d.home == "" {
		return false
	}
	id, err := d.o.FS.ReadFile(homeName(d.o.Dir))
	return string(id) == d.home || ignoreMissing(err) != nil
}

// recordHome records that the home has a journal, if its first segment is on disk.
func (d *Disk) recordHome() {
	w := d.writing()
	w.mu.Lock()
	exists := len(w.segments) > 0
	w.mu.Unlock()
	if d.home == "" || !exists || w.checkDirectory() != nil {
		return
	}
	path := homeName(d.o.Dir)
	if id, _ := d.o.FS.ReadFile(path); string(id) == d.home { // an unreadable file is replaced
		return
	}
	if err := writeFile(d.o.FS, path, whole([]byte(d.home))); err != nil {
		d.o.Logger.Warn("cannot record that the store has a journal", "file", path, "err", err)
	}
}

// Recovery describes the damage that a repair or a start has overcome.
type Recovery struct {
	Consequences []string  // sentences for the operator
	LostRecords  bool      // see engine.Stored
	LostPages    []uint64  // likewise
	Started      time.Time // when an engine took note of it, or zero
}

// HasLoss reports whether data was lost, and not only corrected.
func (v Recovery) HasLoss() bool { return v.LostRecords || len(v.LostPages) > 0 }

// add includes a later recovery, which replaces one that has been reported.
func (v *Recovery) add(later Recovery) {
	if !v.Started.IsZero() {
		*v = Recovery{}
	}
	for _, text := range later.Consequences {
		if !slices.Contains(v.Consequences, text) {
			v.Consequences = append(v.Consequences, text)
		}
	}
	v.LostRecords = v.LostRecords || later.LostRecords
	v.LostPages = append(v.LostPages, later.LostPages...)
}

// readRecovery returns the latest recovery of the store in dir, or the zero value.
func readRecovery(fsys FS, dir string) (v Recovery) {
	path := filepath.Join(dir, recoveryFile)
	text, err := fsys.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return v
	}
	if err != nil || json.Unmarshal(text, &v) != nil {
		return Recovery{Consequences: []string{"The store has been repaired, but the report " + path + " is unreadable."}, LostRecords: true}
	}
	return v
}

func (v Recovery) write(fsys FS, dir string) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return writeFile(fsys, filepath.Join(dir, recoveryFile), whole(text))
}

// recordFlaws keeps the files that the load has corrected or is about to shorten, and adds them to d.recovery. A disk without room for
// that does not prevent the start.
func (d *Disk) recordFlaws(r *scan) {
	for i, f := range r.files {
		if !f.flawed {
			continue
		}
		d.corrected = true
		isLoss := i == len(r.files)-1 && errors.Is(r.flaw, ErrEndDamaged)
		text := "A flipped bit in " + f.name + " has been corrected. In rare cases, larger damage looks like one bit, and the correction is wrong."
		if isLoss {
			text = "The last write to " + f.name + " was damaged and has been discarded, although it may have been acknowledged."
		}
		if path, err := r.keepOriginal(f); err != nil {
			text += fmt.Sprintf(" The original file could not be kept: %v.", err)
		} else {
			text += " The original file is " + path + "."
		}
		d.recovery.add(Recovery{Consequences: []string{text}, LostRecords: isLoss})
		if err := d.recovery.write(d.o.FS, d.o.Dir); err != nil {
			d.o.Logger.Warn("cannot record the damage for the next start", "dir", d.o.Dir, "err", err)
		}
	}
}

// Recovery returns the latest recovery as Load has found it. It has no consequences if there has been none.
func (d *Disk) Recovery() Recovery { return d.recovery }

// HasCorrections reports whether Load has overcome damage that may stay in the files until [Disk.RewriteJournal].
func (d *Disk) HasCorrections() bool { return d.corrected }

// ConfirmRecovery sets Recovery.Started for later loads, as soon as the gaps that the engine has recorded are on disk.
func (d *Disk) ConfirmRecovery(ctx context.Context) error {
	v := d.recovery
	if len(v.Consequences) == 0 || !v.Started.IsZero() {
		return nil
	}
	w := d.writing()
	if err := w.awaitSync(ctx, w.Staged()); err != nil {
		return err
	}
	v.Started = d.o.Now()
	return v.write(d.o.FS, d.o.Dir)
}

// writeFile replaces the file at path with the content of a window, atomically and durably.
func writeFile(fsys FS, path string, content *window) error {
	temp := path + tempSuffix
	f, err := fsys.Create(temp)
	if err != nil {
		return err
	}
	for off := 0; off < content.size && err == nil; off += windowSize {
		_, err = f.WriteAt(content.at(off, windowSize), int64(off))
	}
	if err = errors.Join(err, content.err, f.Sync(), f.Close()); err == nil {
		err = fsys.Rename(temp, path)
	}
	if err != nil {
		return errors.Join(err, fsys.Remove(temp))
	}
	return fsys.SyncDir(filepath.Dir(path))
}
