package store

import (
	"errors"
	"path/filepath"
)

// No header says whether the last groups of a journal were committed. This file keeps damage to them from passing as a
// torn write. See "Torn writes and damage" in DESIGN.md.

var (
	// ErrBitFlipped means that a wrong bit has been corrected. In a [Log], it was in the last writes before a crash.
	ErrBitFlipped = errors.New("a flipped bit in the store has been corrected")
	// ErrEndDamaged means that the last writes before a crash were discarded, although they do not look incomplete.
	ErrEndDamaged = errors.New("the end of the store was damaged and has been discarded")
)

// sectorSize is the smallest unit in which a disk writes.
const sectorSize = 512

// hasZeroSector reports whether b, which is at the offset off of its file, includes a whole sector of zeros.
func hasZeroSector(b []byte, off int) bool {
	for at := -off & (sectorSize - 1); at+sectorSize <= len(b); at += sectorSize {
		if used(b[at:at+sectorSize]) == 0 {
			return true
		}
	}
	return false
}

// looksTorn reports whether an interrupted write explains the invalid group at off, after which the file has rest bytes
// other than trailing zeros. Such a write leaves the zeros that the file had before, up to the end of a sector.
func (r *scan) looksTorn(off, rest int) bool {
	n := groupHeaderSize
	if h, ok := r.window.header(off, r.seed); ok {
		n += h.length
	} else if rest < n {
		return true
	}
	b := r.window.at(off, n)
	if r.window.isUnreadable(off, n) {
		return false
	}
	if len(b) < n || hasZeroSector(b, off) {
		return true
	}
	// The first and the last sector belong to the group only in part.
	first, last := min(n, sectorSize-off%sectorSize), min(n, (off+n-1)%sectorSize+1)
	return used(b[:first]) == 0 || used(b[n-last:]) == 0
}

// logEnd logs the corrections, and what was wrong with the end of the last file.
func (r *scan) logEnd(last *scannedFile) {
	file := filepath.Join(r.dir, last.name)
	for _, f := range r.files {
		if f.corrected != nil {
			r.log.Warn("corrected a flipped bit in the store: check the disk", "file", filepath.Join(r.dir, f.name))
		}
	}
	if errors.Is(r.flaw, ErrEndDamaged) {
		r.log.Error("discarding the damaged end of the store, which may have been acknowledged: check the disk", "file", file,
			"offset", last.used, "bytes", r.torn)
	} else if r.torn > 0 {
		r.log.Warn("discarding an incomplete write at the end of the store", "file", file, "offset", last.used, "bytes", r.torn)
	}
}
