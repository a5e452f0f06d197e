package store

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// Two journals exchange buffers through the pool while each holds groups that it has taken. No group changes before it is
// recycled, and only a single message makes one exceed the target.
func TestGroupKeepsItsBufferUntilItIsRecycled(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	payloads := randomBytes(2 * groupTarget)
	var sides [2]struct {
		j    journal
		held []*group
		want []byte
	}
	for number := range uint64(600) {
		s := &sides[r.IntN(2)]
		s.j.now = func() int64 { return 0 }
		m := &engine.Message{Topic: "t", Payload: payloads[number:][:r.IntN(3<<(4+r.IntN(16)))]}
		s.j.PutMessage(number, m, false)
		s.want = appendMessage(s.want, number, m, false)
		if r.IntN(10) > 0 {
			continue
		}
		if s.held = s.j.take(s.held); len(s.held) <= pooledGroups {
			continue
		}
		rest := s.want
		for _, g := range s.held {
			if !bytes.HasPrefix(rest, g.payload()) || len(g.buf) > groupTarget && g.records > 1 {
				t.Fatalf("the group at %d, with %d records in %d bytes, has changed or is too large", g.start, g.records, len(g.buf))
			}
			rest = rest[len(g.payload()):]
		}
		if len(rest) > 0 {
			t.Fatalf("%d bytes are in no group", len(rest))
		}
		s.j.recycle(s.held)
		s.held, s.want = nil, s.want[:0]
	}
}
