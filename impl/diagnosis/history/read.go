package history

import (
	"fmt"
	"math"
	"time"
)

// Column selects one metric and how it is downsampled.
type Column struct {
	Number int  // index in the record, below [Width]
	Peak   bool // use the maximum instead of the mean
}

// Span is a time range divided into Len steps of equal length.
type Span struct {
	From time.Time
	Step time.Duration
	Len  int
}

// spans are the step lengths that charts may use, in multiples of [Step].
var spans = []int64{1, 2, 3, 6, 12, 30, 60, 90, 180, 360, 720, 1440, 4320, 8640, 60480}

// Cut returns the span between from and to with the finest step that yields at most points values. The span is clamped
// to the week before now. Its steps are aligned, so all nodes use the same boundaries.
func Cut(from, to, now time.Time, points int) Span {
	// A board without a real-time clock starts in 1970, and no step precedes the epoch.
	newest := max(now.UnixMilli(), 0)
	oldest := max(newest-Keep.Milliseconds(), 0)
	clamp := func(t time.Time) time.Time { return time.UnixMilli(min(max(t.UnixMilli(), oldest), newest)) }
	first, _ := stepOf(clamp(from))
	last, _ := stepOf(clamp(to))
	if last < first {
		last = first
	}
	for _, per := range spans {
		begin, end := int64(first)/per, int64(last)/per
		if n := end - begin + 1; n <= int64(max(points, 2)) || per == spans[len(spans)-1] {
			if n > int64(points) { // one value was requested, but the range crosses a boundary
				begin, n = end, 1
			}
			return Span{time.Unix(begin*per*int64(Step/time.Second), 0).UTC(), time.Duration(per) * Step, int(n)}
		}
	}
	panic("unreachable: the last step is as long as the week")
}

// Read returns one value per step of the span for each column. A value is NaN if there is no data.
func (h *File) Read(s Span, columns []Column) ([][]float64, error) {
	out := make([][]float64, len(columns))
	for i := range out {
		out[i] = make([]float64, s.Len)
	}
	first, ok := stepOf(s.From)
	ok = ok || s.From.Unix() == 0 // step 0 has no record, but those after it do
	per := int64(s.Step / Step)
	if per < 1 || s.Len < 0 || int64(s.Len)*per > slots+spans[len(spans)-1] {
		return nil, fmt.Errorf("history: invalid span: %d steps of %s", s.Len, s.Step)
	}
	counts := make([]int, len(columns))
	var buf [512 * recordSize]byte
	var have []byte
	n := int64(first)
	for i := range s.Len {
		clear(counts)
		for range per {
			if len(have) == 0 {
				// A span may be longer than the ring. The step number in each record exposes wrapped-around data.
				at := offsetOf(uint32(n))
				have = buf[:min(int64(len(buf)), marksAt-at)]
				if _, err := h.f.ReadAt(have, at); err != nil {
					return nil, fmt.Errorf("read the history: %w", err)
				}
			}
			record := have[:recordSize]
			have = have[recordSize:]
			if ok && n > 0 && n < math.MaxUint32 && isRecord(record, uint32(n)) {
				for k, c := range columns {
					v := float64(math.Float32frombits(order.Uint32(record[8+4*c.Number:])))
					if math.IsNaN(v) || math.IsInf(v, 0) {
						continue
					}
					if at := &out[k][i]; !c.Peak || counts[k] == 0 {
						*at += v
					} else {
						*at = max(*at, v)
					}
					counts[k]++
				}
			}
			n++
		}
		for k, c := range columns {
			if counts[k] == 0 {
				out[k][i] = math.NaN()
			} else if !c.Peak {
				out[k][i] /= float64(counts[k])
			}
		}
	}
	return out, nil
}
