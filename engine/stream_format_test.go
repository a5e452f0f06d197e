package engine

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
)

func FuzzReplayFilter(f *testing.F) {
	for _, start := range []string{"all", "new", "last=10", "offset=0", "since=15m", "since=2026-12-26T08:00:00.5Z", "since=", ""} {
		f.Add("$replay/" + start + "/a/#")
	}
	f.Fuzz(func(t *testing.T, filter string) {
		r, plain, err := cutReplay(filter, false)
		if err != nil || r == nil {
			return
		}
		if r.prefix+plain != filter || r.start.period < 0 {
			t.Fatalf("got %+v and %q", r, plain)
		}
		at := position{name: "s", stream: plain, offset: r.start.number, since: int64(r.start.period), gap: len(plain)%2 == 0}
		if got := storedPosition(&StoredSubscription{Filter: filter, Owed: true, Given: at.encode()}); got == nil || *got != at {
			t.Fatalf("got %+v, want %+v", got, at)
		}
	})
}

func FuzzStreamMessages(f *testing.F) {
	body := pagefile.AppendBody(nil, &Message{Topic: "a", Payload: []byte("pa")})
	f.Add(pagefile.AppendField([]byte{7, 7}, body), 1)
	f.Fuzz(func(t *testing.T, data []byte, count int) {
		if messages, _ := readStreamMessages(nil, data, count); cap(messages) > 2*len(data) {
			t.Fatalf("room for %d messages from %d bytes", cap(messages), len(data))
		}
	})
}

func TestResume(t *testing.T) {
	const end = 1000
	for _, c := range []struct {
		name, stream, reader string
		offset, want         uint64
		applies              bool
	}{
		{"same stream", "O", "O", 5, 5, true},
		{"at the end", "O", "O", end, end, true},
		{"bare offset", "O.A-100", "", end, end, true},
		{"created again", "P", "O", 5, 0, false},
		{"created again and restored", "P.A-100", "O", 500, 0, false},
		{"created again, bare offset", "P", "", end + 1, 0, false},
		{"restored, reader behind the backup", "O.A-100", "O", 5, 5, false},
		{"restored, original has gone further", "O.A-100", "O", 500, 100, false},
		{"restored, original has gone beyond the end", "O.A-100", "O", 5000, 100, false},
		{"restored, bare offset", "O.A-100.B-200", "", 5000, 200, false},
		{"restored, no new message yet", "O.A-2000", "O", 5000, end, false},
		{"restored twice", "O.A-100.B-200", "O", 500, 100, false},
		{"restored again", "O.A-100.B-200", "O.A-100", 500, 200, false},
		{"one backup restored twice", "O.B-200", "O.A-100", 500, 200, false},
		{"branch without a start", "O.A", "O", 500, 500, false},
		{"branch without a start, beyond the end", "O.A", "O", 5000, 0, false},
		{"older copy of the data directory", "O", "O", 5000, end, false},
	} {
		b := StreamBatch{ID: c.stream, end: end}
		if at, applies := b.Resume(c.reader, c.offset); at != c.want || applies != c.applies {
			t.Errorf("%s: got %d, %t, want %d, %t", c.name, at, applies, c.want, c.applies)
		}
	}
}

func TestIDOfARestoredStreamIsLimited(t *testing.T) {
	x := StoredSession{Username: (&streamNote{ID: "O"}).encode()}
	for range maxStreamBranches + 1 {
		branchStream(&x, 0)
	}
	id := newStream(x.Username).ID
	branches := branchesOf(id)
	if start, _ := startOfBranch(branches[len(branches)-1]); originOf(id) != "O" || len(branches) != maxStreamBranches || start != x.Seq+1 {
		t.Errorf("got %s, want %d branches of which the last starts at %d", id, maxStreamBranches, x.Seq+1)
	}
}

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
