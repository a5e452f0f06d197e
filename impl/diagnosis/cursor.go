package diagnosis

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"math"
	"slices"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// position is where a row stands in a list of all nodes: the highest figure first, then by client id, filter and node. It stays right while rows come
// and go. Lists without figures have 0.
type position struct {
	Figure float64
	Client string
	Filter string `json:",omitempty"`
	Node   string
}

func (p *position) compare(o *position) int {
	return cmp.Or(cmp.Compare(o.Figure, p.Figure), cmp.Compare(p.Client, o.Client), cmp.Compare(p.Filter, o.Filter), cmp.Compare(p.Node, o.Node))
}

// cursor is the text of a position for the next page.
func (p *position) cursor() *string {
	raw := binary.BigEndian.AppendUint64(nil, math.Float64bits(p.Figure))
	for _, s := range []string{p.Client, p.Filter, p.Node} {
		raw = append(binary.AppendUvarint(raw, uint64(len(s))), s...)
	}
	text := base64.RawURLEncoding.EncodeToString(raw)
	return &text
}

// parseCursor is the opposite of cursor; nil without one.
func parseCursor(text *string) (*position, error) {
	if text == nil || *text == "" {
		return nil, nil
	}
	wrong := &admin.Error{Kind: admin.BadParam, Message: "the cursor is none of this list"}
	raw, err := base64.RawURLEncoding.DecodeString(*text)
	if err != nil || len(raw) < 8 {
		return nil, wrong
	}
	p := &position{Figure: math.Float64frombits(binary.BigEndian.Uint64(raw))}
	raw = raw[8:]
	for _, s := range []*string{&p.Client, &p.Filter, &p.Node} {
		size, n := binary.Uvarint(raw)
		if n <= 0 || size > uint64(len(raw)-n) {
			return nil, wrong
		}
		*s, raw = string(raw[n:n+int(size)]), raw[n+int(size):]
	}
	if len(raw) > 0 || math.IsNaN(p.Figure) || math.IsInf(p.Figure, 0) {
		return nil, wrong
	}
	return p, nil
}

// part is what one node has of a page: at most one row more than the page holds, each with its position, and how many rows there are in all.
type part[T any] struct {
	Rows  []placed[T]
	Total int
}

type placed[T any] struct {
	At  position
	Row T
}

// page puts the parts of all nodes together. next is nil on the last page.
func page[T any](parts []admin.Of[part[T]], limit int) (rows []T, total int, next *string) {
	all := []placed[T]{}
	for _, p := range parts {
		all = append(all, p.Value.Rows...)
		total += p.Value.Total
	}
	sortPlaced(all)
	if len(all) > limit {
		all = all[:limit]
		next = all[limit-1].At.cursor()
	}
	rows = make([]T, len(all))
	for i := range all {
		rows[i] = all[i].Row
	}
	return rows, total, next
}

func sortPlaced[T any](rows []placed[T]) {
	slices.SortFunc(rows, func(a, b placed[T]) int { return a.At.compare(&b.At) })
}

// first keeps the first rows of many that come in any order.
type first[T any] struct {
	after *position // rows up to there are on pages before; nil on the first one
	limit int
	rows  []placed[T]
	worst *position // rows behind it need not be kept; nil while there are few
}

// wants says whether a row at that position may be one of them.
func (f *first[T]) wants(at *position) bool {
	return (f.after == nil || at.compare(f.after) > 0) && (f.worst == nil || at.compare(f.worst) < 0)
}

// add takes a row that is wanted.
func (f *first[T]) add(at position, row T) {
	if f.rows = append(f.rows, placed[T]{at, row}); len(f.rows) >= 2*f.limit+16 {
		f.cut()
	}
}

// cut leaves the first rows, in order.
func (f *first[T]) cut() []placed[T] {
	sortPlaced(f.rows)
	if len(f.rows) >= f.limit {
		clear(f.rows[f.limit:])
		f.rows = f.rows[:f.limit]
		worst := f.rows[f.limit-1].At
		f.worst = &worst
	}
	return f.rows
}
