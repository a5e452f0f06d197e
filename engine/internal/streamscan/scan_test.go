package streamscan

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// testStream is a Source and a Node. It changes whenever a scan is about to lock it.
type testStream struct {
	r        *rand.Rand
	messages []*message.Message // by offset, from 1
	removed  uint64
	pages    []*queue.Page
	tail     queue.Queue
	entries  map[uint64][]pagefile.Entry // by the ID of a page
	blooms   map[uint64]pagefile.Bloom
	pins     int
	budget   int64
}

func (s *testStream) Clock() Clock                                       { return Clock{} }
func (s *testStream) OnCurrentClock(m *message.Message) *message.Message { return m }
func (s *testStream) Budget() int64                                      { return s.budget }
func (s *testStream) IsMemoryShort() bool                                { return false }
func (s *testStream) ScheduleSweep(int64)                                {}
func (s *testStream) Unpin(pages []*queue.PageCopy)                      { s.pins -= len(pages) }

func (s *testStream) Pin(p *queue.Page) *queue.PageCopy {
	s.pins++
	return new(queue.CopyPage(p))
}

func (s *testStream) ReadPage(_ context.Context, p *queue.PageCopy, _ bool) ([]pagefile.Entry, error) {
	return s.entries[p.ID], nil
}

func (s *testStream) ReadBlooms(_ context.Context, pages []*queue.PageCopy) (blooms []pagefile.Bloom) {
	if s.r.IntN(10) == 0 {
		return nil
	}
	for _, p := range pages {
		blooms = append(blooms, s.blooms[p.ID])
	}
	return blooms
}

// committed leaves out the last message.
func (s *testStream) committed() uint64 { return uint64(len(s.messages)) - 2 }

func (s *testStream) View(x *Scan) error {
	s.change()
	_, tail := s.tail.StreamParts()
	x.Step(View{ID: "s", Removed: s.removed, Committed: s.committed(), Pages: s.pages, Tail: tail})
	return nil
}

func (s *testStream) change() {
	switch action := s.r.IntN(100); {
	case action < 40:
		offset := len(s.messages)
		m := &message.Message{
			Topic: fmt.Sprint("d/", s.r.IntN(12), []string{"", "/a", "-x", "/b/c"}[s.r.IntN(4)]), Payload: fmt.Append(nil, offset),
			At: time.Unix(0, int64(offset+s.r.IntN(20))),
		}
		s.messages = append(s.messages, m)
		s.tail.Push(0, queue.Slot{Msg: message.Keep(m), Seq: uint64(offset), QoS: 1})
	case action < 50 && s.tail.Len() > 0:
		s.pageOut()
	case action == 50 && len(s.pages) > 2:
		s.removed = s.pages[0].Last
		s.pages = s.pages[1:]
	}
}

func (s *testStream) pageOut() {
	last := uint64(len(s.messages) - 1)
	p := &queue.Page{ID: last, Source: &pagefile.Source{File: 1 + last/32}, First: last + 1 - uint64(s.tail.Len()), Last: last}
	var indexer pagefile.Indexer
	for offset := p.First; offset <= last; offset++ {
		p.Index = indexer.Add(p.Index, s.messages[offset])
		s.entries[p.ID] = append(s.entries[p.ID], pagefile.Entry{Seq: offset, Body: pagefile.AppendBody(nil, s.messages[offset])})
	}
	var file pagefile.Builder
	indexer.Finish(p.Index, &file)
	s.blooms[p.ID] = file.Data
	s.pages = append(s.pages, p)
	s.tail = queue.Queue{}
}

// read returns the offsets of all batches of q, in ascending order.
func (s *testStream) read(t *testing.T, c *Cache, q Query) (offsets []uint64) {
	for ended := false; !ended; {
		var x Scan
		x.Init(c, s, s, &q)
		if err := x.Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		batch := x.Result()
		if batch.Count > q.Limit || s.pins != 0 || c.Size() > s.budget/2 {
			t.Fatalf("got %+v for %+v, with %d pins and %d cached bytes", batch, q, s.pins, c.Size())
		}
		for data := (pagefile.Fields{Rest: x.Data()}); len(data.Rest) > 0; {
			offset, size := data.Uint(), data.Uint()
			var m message.Message
			err := pagefile.ReadBody(data.Field(), &m)
			if err != nil || string(m.Payload) != fmt.Sprint(offset) || int(size) != len(m.Payload) || offset > s.committed() {
				t.Fatalf("offset %d of %d has the payload %q, %v", offset, s.committed(), m.Payload, err)
			}
			offsets = append(offsets, offset)
		}
		ended = batch.End
		if q.Backward {
			q.To = batch.Next
		} else {
			q.From = batch.Next
		}
	}
	if q.Backward {
		slices.Reverse(offsets)
	}
	return offsets
}

func TestScansReturnEachMatchOnce(t *testing.T) {
	filters := [][]string{nil, {"#"}, {"d/1/#"}, {"+/2/a"}, {"d/1", "d/1/+", "d/+/a"}, {"other"}}
	cached := int64(0)
	for seed := range uint64(40) {
		r := rand.New(rand.NewPCG(seed, 0))
		s := &testStream{
			r: r, messages: []*message.Message{nil}, budget: 4096 << r.IntN(8),
			entries: map[uint64][]pagefile.Entry{}, blooms: map[uint64]pagefile.Bloom{},
		}
		for range 600 {
			s.change()
		}
		c := NewCache(s)
		if seed%2 == 0 { // a scan ahead of all others makes them use the cache, but never wait
			c.advance(&Scan{source: s, stream: s}, math.MaxUint64)
		}
		for range 12 {
			committed := s.committed()
			q := Query{
				Filters: filters[r.IntN(len(filters))], From: 1 + r.Uint64N(committed/2), To: committed/2 + r.Uint64N(2*committed),
				Since: r.Int64N(100), Until: 100 + r.Int64N(2000), Backward: r.IntN(3) == 0,
				Limit: 5 + r.IntN(100), MaxBytes: 1024 << r.IntN(8), MaxPayload: 100,
			}
			got := s.read(t, c, q)
			var want []uint64
			for offset := q.From; offset < min(q.To, s.committed()+1); offset++ {
				m := s.messages[offset]
				inPeriod := m.At.UnixNano() >= q.Since && m.At.UnixNano() < q.Until
				matches := q.Filters == nil || slices.ContainsFunc(q.Filters, func(f string) bool { return topic.Match(f, m.Topic) })
				existedThroughout := offset > s.removed && offset <= committed
				if inPeriod && matches && (existedThroughout || slices.Contains(got, offset)) {
					want = append(want, offset)
				}
			}
			if !slices.Equal(got, want) {
				t.Fatalf("seed %d, %+v: got %v, want %v", seed, q, got, want)
			}
		}
		cached += c.Size()
		c.Sweep(scanCacheIdle)
		if c.Size() != 0 {
			t.Errorf("seed %d: %d bytes stay in the cache", seed, c.Size())
		}
	}
	if cached == 0 {
		t.Error("no scan has used the cache")
	}
}
