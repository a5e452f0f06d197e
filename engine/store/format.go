package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// The layout of a segment file. All numbers are little endian. DESIGN.md shows it as tables.
const (
	segmentMagic = "LWSTORE\n"
	// formatVersion is the version of a journal that is not replicated. logVersion is the version of a [Log], and the
	// newest that this release reads.
	formatVersion     = 2
	logVersion        = 3
	segmentHeaderSize = 64 // the size and the offsets of magic, version and checksum never change

	groupMagic      = 0x9C4757E1
	groupHeaderSize = 56
)

var (
	castagnoli     = crc32.MakeTable(crc32.Castagnoli)
	groupMagicText = binary.LittleEndian.AppendUint32(nil, groupMagic)

	// ErrNewer is wrapped by errors about files that a newer release wrote.
	ErrNewer = errors.New("written by a newer release")

	errBadHeader = errors.New("the file header is damaged")
)

// segmentHeader is the header of a segment file.
type segmentHeader struct {
	version uint16
	base    engine.Position // position of the first group
	discard engine.Position // nothing before this is needed
	id      [16]byte        // of the store
	length  int64           // minimum length of the file in bytes; 0 in version 1
	whole   engine.Position // everything before it was on disk when the header became visible
}

// maxLength is the largest valid file length.
const maxLength = 1 << 50

func (h *segmentHeader) put(b []byte) {
	clear(b[:segmentHeaderSize])
	copy(b, segmentMagic)
	binary.LittleEndian.PutUint16(b[8:], h.version)
	binary.LittleEndian.PutUint64(b[16:], uint64(h.base))
	binary.LittleEndian.PutUint64(b[24:], uint64(h.discard))
	copy(b[32:], h.id[:])
	binary.LittleEndian.PutUint64(b[48:], uint64(h.length))
	binary.LittleEndian.PutUint64(b[56:], uint64(h.whole))
	binary.LittleEndian.PutUint32(b[12:], segmentChecksum(b))
}

func segmentChecksum(b []byte) uint32 {
	return crc32.Update(crc32.Checksum(b[:12], castagnoli), castagnoli, b[16:segmentHeaderSize])
}

// parseSegmentHeader decodes a segment header. The error is errBadHeader, or ErrNewer for an intact header of a newer
// version.
func parseSegmentHeader(b []byte) (h segmentHeader, err error) {
	if len(b) < segmentHeaderSize || string(b[:8]) != segmentMagic || binary.LittleEndian.Uint32(b[12:]) != segmentChecksum(b) {
		return h, errBadHeader
	}
	h.version = binary.LittleEndian.Uint16(b[8:])
	if h.version > logVersion {
		return h, ErrNewer
	}
	h.base = engine.Position(binary.LittleEndian.Uint64(b[16:]))
	h.discard = engine.Position(binary.LittleEndian.Uint64(b[24:]))
	copy(h.id[:], b[32:])
	if h.version > 1 {
		h.length = int64(binary.LittleEndian.Uint64(b[48:]))
	}
	h.whole = engine.Position(binary.LittleEndian.Uint64(b[56:]))
	if h.version == 0 || h.whole > maxPosition || h.base > h.whole || h.discard > h.base || h.length < 0 || h.length > maxLength {
		return h, errBadHeader
	}
	return h, nil
}

// maxPosition is the largest valid position. Adding a length to it cannot overflow.
const maxPosition = 1 << 62

// seed returns the initial value of all group checksums. It depends on the store's identity, so neither a group of
// another store nor bytes in a client's message can pass as a group.
func (h segmentHeader) seed() uint32 { return crc32.Checksum(h.id[:], castagnoli) }

// groupHeader is the header of a group.
type groupHeader struct {
	checksum uint32          // of the payload
	length   int             // of the payload, bytes
	start    engine.Position // of the payload
	durable  engine.Position // everything before it was on disk when this group was written
	discard  engine.Position // nothing before this is needed
	time     int64           // when it was written, ns since the epoch
	records  uint32
}

// end returns the position after the group.
func (h *groupHeader) end() engine.Position { return h.start + engine.Position(h.length) }

// put encodes the header for payload into b.
func (h *groupHeader) put(b []byte, seed uint32, payload []byte) {
	binary.LittleEndian.PutUint32(b, groupMagic)
	binary.LittleEndian.PutUint32(b[8:], crc32.Update(seed, castagnoli, payload))
	binary.LittleEndian.PutUint32(b[12:], uint32(len(payload)))
	binary.LittleEndian.PutUint64(b[16:], uint64(h.start))
	binary.LittleEndian.PutUint64(b[24:], uint64(h.durable))
	binary.LittleEndian.PutUint64(b[32:], uint64(h.discard))
	binary.LittleEndian.PutUint64(b[40:], uint64(h.time))
	binary.LittleEndian.PutUint32(b[48:], h.records)
	binary.LittleEndian.PutUint32(b[52:], 0)
	binary.LittleEndian.PutUint32(b[4:], crc32.Update(seed, castagnoli, b[8:groupHeaderSize]))
}

// parseGroupHeader decodes a group header, and reports whether b starts with a valid one.
func parseGroupHeader(b []byte, seed uint32) (h groupHeader, ok bool) {
	if len(b) < groupHeaderSize || binary.LittleEndian.Uint32(b) != groupMagic ||
		binary.LittleEndian.Uint32(b[4:]) != crc32.Update(seed, castagnoli, b[8:groupHeaderSize]) {
		return h, false
	}
	length := binary.LittleEndian.Uint32(b[12:])
	h = groupHeader{
		checksum: binary.LittleEndian.Uint32(b[8:]),
		length:   int(length),
		start:    engine.Position(binary.LittleEndian.Uint64(b[16:])),
		durable:  engine.Position(binary.LittleEndian.Uint64(b[24:])),
		discard:  engine.Position(binary.LittleEndian.Uint64(b[32:])),
		time:     int64(binary.LittleEndian.Uint64(b[40:])),
		records:  binary.LittleEndian.Uint32(b[48:]),
	}
	return h, length < 1<<30 && h.start <= maxPosition && h.durable <= h.start && h.discard <= h.start
}

// parseGroup decodes the group at the start of b, and reports whether it is intact. The payload aliases b.
func parseGroup(b []byte, seed uint32) (h groupHeader, payload []byte, ok bool) {
	h, ok = parseGroupHeader(b, seed)
	if !ok || h.length > len(b)-groupHeaderSize {
		return h, nil, false
	}
	payload = b[groupHeaderSize : groupHeaderSize+h.length]
	return h, payload, crc32.Update(seed, castagnoli, payload) == h.checksum
}

// used returns the length of b without its trailing zeros.
func used(b []byte) int {
	for len(b) >= len(zeros) && bytes.Equal(b[len(b)-len(zeros):], zeros[:]) {
		b = b[:len(b)-len(zeros)]
	}
	for len(b) > 0 && b[len(b)-1] == 0 {
		b = b[:len(b)-1]
	}
	return len(b)
}

var zeros [4096]byte
