package history

import (
	"bytes"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

var start = time.Date(2026, 3, 4, 5, 0, 0, 0, time.UTC)

func quiet() *slog.Logger { return slog.New(slog.DiscardHandler) }

func openAt(t testing.TB, name string) *File {
	t.Helper()
	h, err := Open(name, quiet())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.f.Close() }) // a test may have closed it
	return h
}

func put(t testing.TB, h *File, at time.Time, v float32) {
	t.Helper()
	figures := [Width]float32{v, -v}
	for i := 2; i < Width; i++ {
		figures[i] = none
	}
	if err := h.Put(at, &figures); err != nil {
		t.Fatal(err)
	}
}

// TestModel writes at random times, as clocks that jump make them, closes and damages the file now and then, and holds every answer against a map.
func TestModel(t *testing.T) {
	for seed := range uint64(6) {
		r := rand.New(rand.NewPCG(seed, 1))
		name := filepath.Join(t.TempDir(), "history")
		h := openAt(t, name)
		model := map[uint32]float32{} // by step
		now := start
		for range 4000 {
			switch r.IntN(400) {
			case 0:
				now = now.Add(time.Duration(r.Int64N(int64(20*24*time.Hour))) - 10*24*time.Hour)
			case 1:
				if err := h.Close(); err != nil {
					t.Fatal(err)
				}
				h = openAt(t, name)
			case 2: // a write that was torn
				n, _ := stepOf(now)
				if _, err := h.f.WriteAt([]byte{1, 2, 3}, offsetOf(n)+int64(r.IntN(recordSize-3))); err != nil {
					t.Fatal(err)
				}
				maps.DeleteFunc(model, func(o uint32, _ float32) bool { return offsetOf(o) == offsetOf(n) })
			default:
				now = now.Add(Step)
				v := float32(r.IntN(1000))
				put(t, h, now, v)
				n, _ := stepOf(now)
				maps.DeleteFunc(model, func(o uint32, _ float32) bool { return offsetOf(o) == offsetOf(n) })
				model[n] = v
			}
			if r.IntN(100) != 0 {
				continue
			}
			from := now.Add(-time.Duration(r.Int64N(int64(Keep))))
			points := 1 + r.IntN(500)
			s := Cut(from, now, now, points)
			if s.Len < 1 || s.Len > points || s.From.After(now) || s.From.Add(s.Step*time.Duration(s.Len)).Before(now.Add(-Step)) {
				t.Fatalf("seed %d: span from %s to %s with %d points: got %+v", seed, from, now, points, s)
			}
			got, err := h.Read(s, []Column{{0, false}, {0, true}, {2, false}})
			if err != nil {
				t.Fatal(err)
			}
			first, _ := stepOf(s.From)
			for i := range s.Len {
				per := uint32(s.Step / Step)
				total, peak, count := 0.0, math.Inf(-1), 0
				for n := first + uint32(i)*per; n < first+uint32(i+1)*per; n++ {
					if v, ok := model[n]; ok {
						total, peak, count = total+float64(v), max(peak, float64(v)), count+1
					}
				}
				if count == 0 {
					if !math.IsNaN(got[0][i]) || !math.IsNaN(got[1][i]) {
						t.Fatalf("seed %d: value %d of %+v: got %v, want none", seed, i, s, got[0][i])
					}
				} else if math.Abs(got[0][i]-total/float64(count)) > 1e-6 || got[1][i] != peak {
					t.Fatalf("seed %d: value %d of %+v: got %v and %v, want %v and %v", seed, i, s, got[0][i], got[1][i], total/float64(count), peak)
				}
				if !math.IsNaN(got[2][i]) {
					t.Fatalf("seed %d: a figure that nobody knew is %v", seed, got[2][i])
				}
			}
		}
	}
}

func TestCutHasTheStepsOfCharts(t *testing.T) {
	now := start.Add(Keep)
	for _, c := range []struct {
		span   time.Duration
		points int
		step   time.Duration
	}{
		{time.Hour, 361, 10 * time.Second}, {time.Hour, 300, 20 * time.Second}, {24 * time.Hour, 300, 5 * time.Minute},
		{Keep, 2020, 5 * time.Minute}, {Keep, 300, time.Hour}, {1000 * Keep, 1, Keep}, {-time.Hour, 300, 10 * time.Second},
	} {
		if s := Cut(now.Add(-c.span), now, now, c.points); s.Step != c.step || s.Len > c.points || s.Len < 1 {
			t.Errorf("%s in %d: got %d steps of %s, want %s", c.span, c.points, s.Len, s.Step, c.step)
		}
	}
}

func TestMarks(t *testing.T) {
	name := filepath.Join(t.TempDir(), "history")
	h := openAt(t, name)
	for i := range maxMarks + 3 {
		if err := h.Mark(Mark{start.Add(time.Duration(i) * time.Second), Setting, strings.Repeat("é", i)}); err != nil {
			t.Fatal(err)
		}
	}
	before := h.Marks(start, start.Add(Keep))
	if len(before) != maxMarks || before[0].Text != "ééé" || len(before[500].Text) > maxText || !strings.HasSuffix(before[500].Text, "é…") {
		t.Fatalf("got %d marks, the first %q, one %q", len(before), before[0].Text, before[500].Text)
	}
	if err := h.Close(); err != nil {
		t.Fatal(err)
	}
	h = openAt(t, name)
	after := h.Marks(start, start.Add(Keep))
	if !slices.EqualFunc(before, after, func(a, b Mark) bool { return a.At.Equal(b.At) && a.Kind == b.Kind && a.Text == b.Text }) {
		t.Fatalf("marks are others after the file was opened again: %d, %d", len(before), len(after))
	}
	if err := h.Mark(Mark{start, Member, "last"}); err != nil {
		t.Fatal(err)
	}
	if all := h.Marks(start, start.Add(Keep)); len(all) != maxMarks || all[maxMarks-1].Text != "last" {
		t.Fatalf("got %d marks, the last %+v", len(all), all[len(all)-1])
	}
}

// TestForeignFileIsPutAside puts something else where the history is to be: one line in the log, and a history that works.
func TestForeignFileIsPutAside(t *testing.T) {
	whole := filepath.Join(t.TempDir(), "history")
	openAt(t, whole)
	good, err := os.ReadFile(whole)
	if err != nil {
		t.Fatal(err)
	}
	newer := slices.Clone(good)
	newer[8]++
	for what, content := range map[string][]byte{"empty": nil, "short": good[:100000], "text": []byte("hello"), "newer": newer, "long": append(slices.Clone(good), 0)} {
		name := filepath.Join(t.TempDir(), "history")
		if err := os.WriteFile(name, content, 0o600); err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer
		h, err := Open(name, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		put(t, h, start, 1)
		if err := h.Close(); err != nil {
			t.Fatal(err)
		}
		aside, err := os.ReadFile(name + ".damaged")
		if err != nil || !bytes.Equal(aside, content) || strings.Count(log.String(), "\n") != 1 {
			t.Errorf("%s: the file is not aside as it was (%v), or the log is not one line: %s", what, err, log.String())
		}
	}
	name := filepath.Join(t.TempDir(), "history")
	if err := os.Mkdir(name, 0o700); err != nil {
		t.Fatal(err)
	}
	openAt(t, name)
}

// FuzzRead reads files whose middle is anybody's.
func FuzzRead(f *testing.F) {
	var b [recordSize]byte
	n, _ := stepOf(start)
	encode(&b, n, &[Width]float32{1, float32(math.Inf(1))})
	f.Add(b[:], uint16(300), int64(3600))
	f.Add(bytes.Repeat([]byte{0xff}, 300), uint16(1), int64(-5))
	name := filepath.Join(f.TempDir(), "history")
	h := openAt(f, name)
	f.Fuzz(func(t *testing.T, raw []byte, points uint16, seconds int64) {
		raw = raw[:min(len(raw), 4096)]
		for _, at := range []int64{offsetOf(n), marksAt, marksAt - int64(len(raw)) - 1} {
			if _, err := h.f.WriteAt(raw, at); err != nil {
				t.Fatal(err)
			}
		}
		again, err := open(name)
		if err != nil {
			t.Fatal(err)
		}
		defer again.f.Close()
		now := start.Add(time.Hour)
		s := Cut(time.Unix(seconds, 0), now, now, int(points))
		rows, err := again.Read(s, []Column{{0, false}, {1, true}, {Width - 1, false}})
		if err != nil {
			t.Fatal(err)
		}
		for _, row := range rows {
			if len(row) != s.Len {
				t.Fatalf("%d values in a span of %d", len(row), s.Len)
			}
			for _, v := range row {
				if math.IsInf(v, 0) {
					t.Fatal("a value is infinite")
				}
			}
		}
		if len(again.Marks(time.Time{}, now)) > maxMarks {
			t.Fatal("too many marks")
		}
	})
}

func BenchmarkWeek(b *testing.B) {
	h := openAt(b, filepath.Join(b.TempDir(), "history"))
	now := start.Add(Keep)
	for at := start; at.Before(now); at = at.Add(Step) {
		put(b, h, at, 1)
	}
	columns := make([]Column, 22)
	for i := range columns {
		columns[i] = Column{i, i%2 == 0}
	}
	for b.Loop() {
		if _, err := h.Read(Cut(start, now, now, 300), columns); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkPut(b *testing.B) {
	h := openAt(b, filepath.Join(b.TempDir(), "history"))
	at := start
	for b.Loop() {
		at = at.Add(Step)
		put(b, h, at, 1)
	}
}
