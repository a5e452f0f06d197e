package engine

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
)

// longStream returns a stream with the given numbers of pages and of messages in memory. at returns the time of an offset.
func longStream(t testing.TB, pages, slots int, at func(offset uint64) int64) *Session {
	s, src := &Session{e: newWorld(t).e}, &pagefile.Source{File: 1}
	for i := range uint64(pages + slots) {
		if offset := i + 1; i < uint64(pages) {
			s.queue.PushPage(&page{Source: src, First: offset, Last: offset, Count: 1, Index: &pagefile.Index{Earliest: at(offset), Latest: at(offset)}})
		} else {
			s.queue.Push(0, slot{Seq: offset, QoS: 1, Msg: (&message.Ref{At: time.Unix(0, at(offset))}).Ref()})
		}
	}
	return s
}

func TestStreamPeriodCoversEveryStep(t *testing.T) {
	const n = 2*periodStep + 1
	for _, odd := range []uint64{1, periodStep, periodStep + 1, n, n + 1, n + periodStep + 1, 2*n - 1} {
		s := longStream(t, n, n, func(offset uint64) int64 { return 5 + map[uint64]int64{odd: -1, odd + 1: 1}[offset] })
		if oldest, newest := s.streamPeriod(2 * n); oldest.UnixNano() != 4 || newest.UnixNano() != 6 {
			t.Errorf("offset %d: got %d to %d, want 4 to 6", odd, oldest.UnixNano(), newest.UnixNano())
		}
	}
}

// BenchmarkStreamPeriod describes a stream of 20 GB. Publishers wait for one step at a time.
func BenchmarkStreamPeriod(b *testing.B) {
	const pages, slots = 80_000, 65_536
	s := longStream(b, pages, slots, func(offset uint64) int64 { return int64(offset) })
	for b.Loop() {
		s.streamPeriod(pages + slots)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/((pages+slots)/periodStep), "ns/step")
}
