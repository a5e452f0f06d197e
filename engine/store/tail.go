package store

import (
	"errors"
	"hash/crc32"
	"path/filepath"
	"slices"
)

// No header says whether the last groups of a journal were committed. This file keeps damage to them from passing as a
// torn write. See "Torn writes and damage" in DESIGN.md.

var (
	// ErrBitFlipped means that a bit in the last writes before a crash was wrong and has been corrected.
	ErrBitFlipped = errors.New("a flipped bit at the end of the store has been corrected")
	// ErrEndDamaged means that the last writes before a crash were discarded, although they do not look incomplete.
	ErrEndDamaged = errors.New("the end of the store was damaged and has been discarded")
)

// sectorSize is the smallest unit in which a disk writes.
const sectorSize = 512

// group is like [window.group], but returns the corrected form of a group that has one.
func (f *scannedFile) group(w *window, off int, seed uint32) (h groupHeader, payload []byte, ok bool) {
	if b := f.corrected[off]; b != nil {
		return parseGroup(b, seed)
	}
	return w.group(off, seed)
}

// correct reports whether changing one bit makes the group at off the next intact group, and records the result in f.
func (r *scan) correct(f *scannedFile, off int) bool {
	w := &r.window
	b := slices.Clone(w.at(off, groupHeaderSize))
	h, ok := parseGroupHeader(b, r.seed)
	intactHeader := ok
	for bit := 0; !ok && bit < 8*len(b); bit++ {
		flip(b, bit)
		if h, ok = parseGroupHeader(b, r.seed); !ok {
			flip(b, bit)
		}
	}
	if !ok || h.start != r.end || h.length > w.size-off-groupHeaderSize || f.corrected[off] != nil {
		return false
	}
	b = append(b, w.at(off+groupHeaderSize, h.length)...)
	// In a torn payload of n bits, some bit would satisfy the checksum with a probability of n / 2^32.
	if payload := b[groupHeaderSize:]; intactHeader && !hasZeroSector(b, off) {
		if bit := findFlippedBit(crc32.Update(r.seed, castagnoli, payload)^h.checksum, 8*len(payload)); bit >= 0 {
			flip(payload, bit)
		}
	}
	if _, _, ok := parseGroup(b, r.seed); !ok {
		return false
	}
	if f.corrected == nil {
		f.corrected, r.intactTo = map[int][]byte{}, r.end
	}
	f.corrected[off], r.flaw = b, ErrBitFlipped
	return true
}

func flip(b []byte, bit int) { b[bit/8] ^= 1 << (bit % 8) }

// findFlippedBit returns the bit of a message whose change alters the checksum by difference, or -1. A CRC is linear, so
// that difference depends only on the bit's distance from the end.
func findFlippedBit(difference uint32, bits int) int {
	effect := uint32(crc32.Castagnoli) // of the last bit
	for bit := bits - 1; bit >= 0; bit-- {
		if effect == difference {
			return bit
		}
		effect = effect>>1 ^ crc32.Castagnoli*(effect&1)
	}
	return -1
}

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
	if len(b) < n || hasZeroSector(b, off) {
		return true
	}
	// The first and the last sector belong to the group only in part.
	first, last := min(n, sectorSize-off%sectorSize), min(n, (off+n-1)%sectorSize+1)
	return used(b[:first]) == 0 || used(b[n-last:]) == 0
}

// logEnd logs what was wrong with the end of the last file.
func (r *scan) logEnd(last *scannedFile) {
	file := filepath.Join(r.dir, last.name)
	if last.corrected != nil {
		r.log.Warn("corrected a flipped bit at the end of the store: check the disk", "file", file)
	}
	if errors.Is(r.flaw, ErrEndDamaged) {
		r.log.Error("discarding the damaged end of the store, which may have been acknowledged: check the disk", "file", file,
			"offset", last.used, "bytes", r.torn)
	} else if r.torn > 0 {
		r.log.Warn("discarding an incomplete write at the end of the store", "file", file, "offset", last.used, "bytes", r.torn)
	}
}
