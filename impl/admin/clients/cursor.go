package clients

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"math"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// position is the sort key of a row in a cluster-wide list: highest metric first, then client ID, filter and node.
// Unlike an offset, it stays valid when rows are added or removed. Figure is 0 in lists that are not sorted by a
// metric.
type position struct {
	Figure float64
	Client string
	Filter string `json:",omitempty"`
	Node   string
}

func (p *position) compare(o *position) int {
	if order := cmp.Or(cmp.Compare(o.Figure, p.Figure), strings.Compare(p.Client, o.Client)); order != 0 {
		return order
	}
	return cmp.Or(strings.Compare(p.Filter, o.Filter), strings.Compare(p.Node, o.Node))
}

// cursor encodes the position as a page cursor.
func (p *position) cursor() *string {
	raw := binary.BigEndian.AppendUint64(nil, math.Float64bits(p.Figure))
	for _, s := range []string{p.Client, p.Filter, p.Node} {
		raw = append(binary.AppendUvarint(raw, uint64(len(s))), s...)
	}
	text := base64.RawURLEncoding.EncodeToString(raw)
	return &text
}

// parseCursor decodes a page cursor. It returns nil if there is none.
func parseCursor(text *string) (*position, error) {
	if text == nil || *text == "" {
		return nil, nil
	}
	wrong := &admin.Error{Kind: admin.BadParam, Message: "invalid cursor: pass the next field of the previous page"}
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

// part is one node's contribution to a page: at most one row more than the page size, and the node's total.
type part[T any] struct {
	Rows  []placed[T]
	Total int
}

type placed[T any] struct {
	At  position
	Row T
}

// page merges the parts of all nodes. next is nil on the last page.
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

// firstRows keeps the first limit rows of an unordered stream.
type firstRows[T any] struct {
	after *position // rows up to this position are on earlier pages; nil on the first page
	limit int
	rows  []placed[T]
	worst *position // rows after this position cannot be on the page; nil until limit rows were seen
}

// wants reports whether a row at this position could be on the page.
func (f *firstRows[T]) wants(at *position) bool {
	return (f.after == nil || at.compare(f.after) > 0) && (f.worst == nil || at.compare(f.worst) < 0)
}

// add adds a row for which wants returned true.
func (f *firstRows[T]) add(at position, row T) {
	if f.rows = append(f.rows, placed[T]{at, row}); len(f.rows) >= 2*f.limit+16 {
		f.cut()
	}
}

// cut sorts the rows and keeps the first limit of them.
func (f *firstRows[T]) cut() []placed[T] {
	sortPlaced(f.rows)
	if len(f.rows) >= f.limit {
		clear(f.rows[f.limit:])
		f.rows = f.rows[:f.limit]
		worst := f.rows[f.limit-1].At
		f.worst = &worst
	}
	return f.rows
}
