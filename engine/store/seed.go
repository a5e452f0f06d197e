package store

import "encoding/binary"

// recoverSeed finds the checksum seed, and whether the files are a Log, if every segment header is damaged.
func (r *scan) recoverSeed() error {
	for _, f := range r.files {
		if r.known {
			break
		}
		if err := r.withWindow(f, func() error { r.guessSeed(); return nil }); err != nil {
			return err
		}
	}
	return nil
}

// guessSeed runs the CRC of a group header backward, and accepts the result if the group's payload confirms it. If the first group of
// the file is damaged too, the last intact one decides, because a message in the remains of the first could imitate a group.
func (r *scan) guessSeed() {
	w := &r.window
	for off := w.findMagic(segmentHeaderSize); off >= 0; off = w.findMagic(off) {
		b := w.at(off, groupHeaderSize)
		if len(b) < groupHeaderSize {
			return
		}
		seed := unwind(binary.LittleEndian.Uint32(b[4:]), b[8:])
		_, payload, ok := w.group(off, seed)
		if !ok {
			off++
			continue
		}
		r.seed, r.known = seed, true
		if len(payload) > 0 {
			r.replicated = payload[0] >= logEntry && payload[0] <= logReset
		}
		if off == segmentHeaderSize {
			return
		}
		off += groupHeaderSize + len(payload)
	}
}

// unwind returns the seed with which p has the checksum sum.
func unwind(sum uint32, p []byte) uint32 {
	crc := ^sum
	for i := len(p) - 1; i >= 0; i-- {
		for k, v := range castagnoli {
			if v>>24 == crc>>24 {
				crc = (crc^v)<<8 | uint32(byte(k)^p[i])
				break
			}
		}
	}
	return ^crc
}
