package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// The records of a Log. Their kinds are far from the engine's record kinds, so neither can pass as the other.
const (
	logEntry = 0xE1
	logState = 0xE2
	logReset = 0xE3 // a state that also voids all earlier entries

	entryHeaderSize = 30
	stateHeaderSize = 53

	// BatchTag is the first byte of the data of every entry that a [Feed] produces.
	BatchTag        = 0xB1
	batchHeaderSize = 17
)

var errLogRecord = errors.New("invalid log record")

// Entry is an entry of a [Log]. An entry of type 0 whose data starts with [BatchTag] is a batch of the engine's
// changes. The store does not interpret any other entry.
type Entry struct {
	Term, Index uint64
	Type        uint8
	Data        []byte
}

// IsBatch reports whether e holds changes of the engine.
func (e Entry) IsBatch() bool { return e.Type == 0 && len(e.Data) > 0 && e.Data[0] == BatchTag }

// Point is a place between two entries of a [Log].
type Point struct {
	Index, Term uint64          // of the entry before it
	Position    engine.Position // of the engine's journal
}

// LogState is what a [Log] stores besides its entries.
type LogState struct {
	Term, Vote uint64
	Commit     uint64 // the entries up to this index are known to be committed
	Base       Point  // the log starts here
	Meta       []byte // the caller's own data
}

// logRecord is a decoded record. Its byte slices alias the input.
type logRecord struct {
	kind   byte
	entry  Entry
	commit uint64 // of an entry: the commit index when it was written
	state  LogState
}

func appendUint64s(b []byte, values ...uint64) []byte {
	for _, v := range values {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return b
}

func appendEntry(b []byte, e Entry, commit uint64) []byte {
	b = appendUint64s(append(b, logEntry, e.Type), e.Term, e.Index, commit)
	return append(binary.LittleEndian.AppendUint32(b, uint32(len(e.Data))), e.Data...)
}

func appendState(b []byte, kind byte, s LogState) []byte {
	b = appendUint64s(append(b, kind), s.Term, s.Vote, s.Commit, s.Base.Index, s.Base.Term, uint64(s.Base.Position))
	return append(binary.LittleEndian.AppendUint32(b, uint32(len(s.Meta))), s.Meta...)
}

// parseLogRecord decodes the record at the start of b, which is not empty, and returns its length.
func parseLogRecord(b []byte) (r logRecord, n int, err error) {
	switch r.kind = b[0]; r.kind {
	case logEntry:
		n = entryHeaderSize
	case logState, logReset:
		n = stateHeaderSize
	default:
		return r, 0, fmt.Errorf("%w (log record of kind %d)", ErrNewer, r.kind)
	}
	if len(b) < n || uint64(binary.LittleEndian.Uint32(b[n-4:])) > uint64(len(b)-n) {
		return r, 0, errLogRecord
	}
	data := b[n : n+int(binary.LittleEndian.Uint32(b[n-4:]))]
	at := func(off int) uint64 { return binary.LittleEndian.Uint64(b[off:]) }
	valid := false
	if r.kind == logEntry {
		r.entry, r.commit = Entry{Type: b[1], Term: at(2), Index: at(10), Data: data}, at(18)
		valid = r.entry.Index > 0 && r.entry.Index <= maxPosition && r.commit <= r.entry.Index
	} else {
		r.state = LogState{Term: at(1), Vote: at(9), Commit: at(17), Base: Point{at(25), at(33), engine.Position(at(41))}, Meta: data}
		valid = r.state.Base.Index <= maxPosition && r.state.Base.Position <= maxPosition
	}
	if !valid {
		return r, 0, errLogRecord
	}
	return r, n + len(data), nil
}

// batch is the data of an entry that holds one group of the engine's records.
type batch struct {
	start   engine.Position
	records uint32
	bodies  int // bytes of message records
	payload []byte
}

// encodeBatch returns g as the data of an entry. The header goes into the room that g has for a group header.
func encodeBatch(g *group) []byte {
	b := g.buf[groupHeaderSize-batchHeaderSize:]
	b[0] = BatchTag
	binary.LittleEndian.PutUint64(b[1:], uint64(g.start))
	binary.LittleEndian.PutUint32(b[9:], uint32(g.records))
	binary.LittleEndian.PutUint32(b[13:], uint32(g.bodies))
	return b
}

// parseBatch decodes e, and reports whether it is a valid batch.
func parseBatch(e Entry) (b batch, ok bool) {
	if !e.IsBatch() || len(e.Data) < batchHeaderSize {
		return b, false
	}
	b = batch{
		start:   engine.Position(binary.LittleEndian.Uint64(e.Data[1:])),
		records: binary.LittleEndian.Uint32(e.Data[9:]),
		payload: e.Data[batchHeaderSize:],
	}
	b.bodies = int(min(uint64(binary.LittleEndian.Uint32(e.Data[13:])), uint64(len(b.payload))))
	return b, b.start <= maxPosition
}

// overhead returns the bytes of the engine's records in e that are not messages.
func (e Entry) overhead() int {
	b, _ := parseBatch(e)
	return len(b.payload) - b.bodies
}
