package sink

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
)

// maxSpans limits a position. Beyond it the oldest gap is closed, which is almost certainly one of rows that were dropped.
const maxSpans = 1000

const _ = uint(maxSpans - deadletter.MaxRetrySeries) // no gap is ever closed in a series of retried rows

// position is the set of the row numbers of one series that a database has handled, as ascending spans with gaps between
// them. Its text is of the form "1-500,502-900".
type position []span

type span struct{ first, last uint64 }

func parsePosition(text string) (p position, err error) {
	if text == "" {
		return nil, nil
	}
	for part := range strings.SplitSeq(text, ",") {
		a, b, _ := strings.Cut(part, "-")
		first, err1 := strconv.ParseUint(a, 10, 63)
		last, err2 := strconv.ParseUint(b, 10, 63)
		if err1 != nil || err2 != nil || first > last || len(p) > 0 && first <= p[len(p)-1].last+1 {
			return nil, fmt.Errorf("the position table has the invalid value %.40q", text)
		}
		p = append(p, span{first, last})
	}
	return p, nil
}

func (p position) String() string {
	var b []byte
	for _, s := range p[max(len(p)-maxSpans, 0):] {
		if len(b) == 0 {
			s.first = p[0].first
		} else {
			b = append(b, ',')
		}
		b = fmt.Appendf(b, "%d-%d", s.first, s.last)
	}
	return string(b)
}

func (p position) has(n uint64) bool {
	return slices.ContainsFunc(p, func(s span) bool { return s.first <= n && n <= s.last })
}

// add adds a number and reports whether it is new.
func (p *position) add(n uint64) bool {
	spans := *p
	i, _ := slices.BinarySearchFunc(spans, n, func(s span, n uint64) int { return cmp.Compare(s.last, n) })
	if i < len(spans) && spans[i].first <= n {
		return false
	}
	extendsPrevious, extendsNext := i > 0 && spans[i-1].last+1 == n, i < len(spans) && spans[i].first == n+1
	switch {
	case extendsPrevious && extendsNext:
		spans[i-1].last = spans[i].last
		*p = slices.Delete(spans, i, i+1)
	case extendsPrevious:
		spans[i-1].last = n
	case extendsNext:
		spans[i].first = n
	default:
		*p = slices.Insert(spans, i, span{n, n})
	}
	return true
}

// addAll adds the numbers of another position.
func (p *position) addAll(other position) {
	all := slices.Concat(*p, other)
	slices.SortFunc(all, func(a, b span) int { return cmp.Compare(a.first, b.first) })
	merged := all[:0]
	for _, s := range all {
		if n := len(merged); n > 0 && s.first <= merged[n-1].last+1 {
			merged[n-1].last = max(merged[n-1].last, s.last)
		} else {
			merged = append(merged, s)
		}
	}
	*p = merged
}
