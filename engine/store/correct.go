package store

import (
	"errors"
	"hash/crc32"
	"path/filepath"
	"slices"
)

// This file corrects single flipped bits. See "Torn writes and damage" in DESIGN.md.

// originalsSuffix marks the directory with the segments as they were before a start corrected or shortened them.
const originalsSuffix = ".originals"

// group is like [window.group], but returns the corrected form of a group that has one.
func (f *scannedFile) group(w *window, off int, seed uint32) (h groupHeader, payload []byte, ok bool) {
	if b := f.corrected[off]; b != nil {
		return parseGroup(b, seed)
	}
	return w.group(off, seed)
}

// correct reports whether changing one bit makes the group at off the next intact group, and records the result in f. mayBeTorn means
// that no header marks the group as committed.
func (r *scan) correct(f *scannedFile, off int, mayBeTorn bool) bool {
	w := &r.window
	_, intactHeader := w.header(off, r.seed)
	h, b, ok := w.correctedHeader(off, r.seed)
	if !ok || h.start != r.end || h.length > w.size-off-groupHeaderSize || f.corrected[off] != nil {
		return false
	}
	b = append(b, w.at(off+groupHeaderSize, h.length)...)
	payload := b[groupHeaderSize:]
	// After any larger damage to a payload of n bits, some bit satisfies the checksum with a probability of n / 2^32.
	hasLargerDamage := w.isUnreadable(off, len(b)) || (mayBeTorn && hasZeroSector(b, off))
	if intactHeader {
		bit := findFlippedBit(crc32.Update(r.seed, castagnoli, payload)^h.checksum, 8*len(payload))
		if bit < 0 || hasLargerDamage {
			return false
		}
		flip(payload, bit)
	}
	if _, _, ok := parseGroup(b, r.seed); !ok {
		return false
	}
	if !r.replicated && !decodeAll(payload, h.records, func(*record) {}) {
		return false
	}
	if f.corrected == nil {
		f.corrected = map[int][]byte{}
		r.intactTo = r.end
	}
	f.corrected[off] = b
	r.noteFlaw(f, ErrBitFlipped)
	return true
}

func (r *scan) noteFlaw(f *scannedFile, flaw error) {
	f.flawed = true
	r.flaw = flaw
}

// decodeAll visits the records of a payload up to the first invalid one, and reports whether it consists of the given number of valid ones.
func decodeAll(payload []byte, records uint32, visit func(*record)) bool {
	var r record
	for ; len(payload) > 0; records-- {
		n, err := r.decode(payload)
		if err != nil {
			return false
		}
		visit(&r)
		payload = payload[n:]
	}
	return records == 0
}

// correctedHeader is like header, but tolerates one flipped bit. It also returns a corrected copy of the bytes.
func (w *window) correctedHeader(off int, seed uint32) (h groupHeader, b []byte, ok bool) {
	b = slices.Clone(w.at(off, groupHeaderSize))
	flipUntil(b, func() bool {
		h, ok = parseGroupHeader(b, seed)
		return ok
	})
	return h, b, ok
}

// correctSegmentHeader decodes a segment header that has one flipped bit.
func correctSegmentHeader(b []byte) (h segmentHeader, err error) {
	b = slices.Clone(b)
	flipUntil(b, func() bool {
		h, err = parseSegmentHeader(b)
		return !errors.Is(err, errBadHeader)
	})
	return h, err
}

// flipUntil tries b as it is, and then with each single bit flipped, until isValid accepts it.
func flipUntil(b []byte, isValid func() bool) {
	if isValid() {
		return
	}
	for bit := range 8 * len(b) {
		flip(b, bit)
		if isValid() {
			return
		}
		flip(b, bit)
	}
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

// keepOriginal copies a segment before it is rewritten, and returns the path of the copy.
func (r *scan) keepOriginal(f *scannedFile) (path string, err error) {
	dir := filepath.Clean(r.dir) + originalsSuffix
	if err := r.fsys.MkdirAll(dir); err != nil {
		return "", err
	}
	path = filepath.Join(dir, f.name)
	return path, r.withWindow(f, func() error { return writeFile(r.fsys, path, &r.window) })
}
