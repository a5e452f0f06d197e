package store

import (
	"maps"
	"math/bits"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// session is the replay's form of a session. Its record stays encoded, because most records are replaced by a later one. Its first
// subscription and its first delivery need no memory of their own.
type session struct {
	number        uint64
	record        []byte // the newest session record, after its number; nil for a placeholder
	seq, begun    uint64
	subscriptions subscriptions
	deliveries    queue
	releases      map[uint16]int64
}

// clientID returns the client ID of s, which is no placeholder.
func (s *session) clientID() []byte {
	c := cursor{b: s.record[1:]}
	return c.text()
}

func (s *session) release(id uint16, at int64) {
	if s.releases == nil {
		s.releases = map[uint16]int64{}
	}
	s.releases[id] = at
}

// build converts s, without its subscriptions and deliveries.
func (s *session) build(out *engine.StoredSession, names *interner) {
	*out = engine.StoredSession{Number: s.number}
	c := cursor{b: s.record, names: names}
	c.session(out)
	out.Seq, out.Begun = s.seq, s.begun
	if len(s.releases) > 0 {
		out.Releases = make([]engine.StoredRelease, 0, len(s.releases))
		for _, id := range slices.Sorted(maps.Keys(s.releases)) {
			out.Releases = append(out.Releases, engine.StoredRelease{ID: id, At: s.releases[id]})
		}
	}
}

// recordPool reuses the buffers of session records. A session alternates between a long record with a will and a short one without.
type recordPool [recordClasses][][]byte

const (
	minRecordBits = 6 // the smallest buffers have 64 bytes
	recordClasses = 5 // the largest have 1 KiB
	freeRecords   = 4096
)

func recordClass(size int) int { return max(bits.Len(uint(size-1))-minRecordBits, 0) }

// replace returns a copy of record, and takes back the buffer old.
func (p *recordPool) replace(old, record []byte) []byte {
	p.release(old)
	class := recordClass(len(record))
	if class >= recordClasses {
		return slices.Clone(record)
	}
	n := len(p[class])
	if n == 0 {
		return append(make([]byte, 0, 1<<(class+minRecordBits)), record...)
	}
	buf := p[class][n-1]
	p[class] = p[class][:n-1]
	return append(buf[:0], record...)
}

// release takes back a result of replace, or nil.
func (p *recordPool) release(buf []byte) {
	if class := recordClass(len(buf)); buf != nil && class < recordClasses && len(p[class]) < freeRecords {
		p[class] = append(p[class], buf)
	}
}
