package admin

import (
	"context"
	"math"
	"slices"
)

// DefaultMaxRows is the default maximum page size. A larger requested size is echoed in the response but reduced to the
// maximum.
const DefaultMaxRows = 10000

// Window selects one page of a list.
type Window struct {
	Page int64 // from 1; 0 and below mean 1
	Size int64 // rows per page, at least 1
}

// Page is one page of a list.
type Page[T any] struct {
	Rows  []T
	Total int // rows in the whole list
	Pages int // number of pages at the effective page size; 0 for an empty list
}

// span converts the window to an offset and a limit. The page size is capped at maxRows and the offset is based on the
// capped size, so consecutive pages never overlap or skip rows.
func (w Window) span(maxRows int) (offset, limit int, err error) {
	if w.Size < 1 {
		return 0, 0, Fail(BadPage, "page size must be 1 or more")
	}
	size := min(w.Size, int64(maxRows))
	before := max(w.Page, 1) - 1
	if before > math.MaxInt32/size { // past the end of any list
		return math.MaxInt32, int(size), nil
	}
	return int(before * size), int(size), nil
}

func pages(total, size int) int { return (total + size - 1) / size }

// lister fetches limit rows at offset from one node, and the length of that node's list. A limit of 0 fetches only the
// length.
type lister[T any] func(ctx context.Context, n Node, offset, limit int) ([]T, int, error)

// paged returns one page of the concatenated lists of all nodes. It first fetches every node's length concurrently,
// then fetches rows from the nodes that the page covers. If a node fails between the two steps, the page is computed
// again without it.
func paged[T any](ctx context.Context, c *Cluster, w Window, ask lister[T]) (Page[T], error) {
	offset, limit, err := w.span(c.MaxRows())
	if err != nil {
		return Page[T]{}, err
	}
	nodes := c.Nodes()
	if len(nodes) == 1 {
		rows, total, err := ask(ctx, nodes[0], offset, limit)
		return Page[T]{Rows: rows, Total: total, Pages: pages(total, limit)}, err
	}
	lengths, err := Gather(ctx, c, nodes, BroadcastTimeout, func(ctx context.Context, n Node) (int, error) {
		_, total, err := ask(ctx, n, 0, 0)
		return total, err
	})
	for err == nil {
		parts, total := cut(lengths, offset, limit)
		var holders []Node
		for _, p := range parts {
			holders = append(holders, p.node)
		}
		var rows []NodeResult[[]T]
		rows, err = Gather(ctx, c, holders, BroadcastTimeout, func(ctx context.Context, n Node) ([]T, error) {
			at := slices.IndexFunc(parts, func(p part) bool { return p.node == n })
			rows, _, err := ask(ctx, n, parts[at].offset, parts[at].limit)
			return rows, err
		})
		if len(rows) < len(holders) {
			lengths = slices.DeleteFunc(lengths, func(l NodeResult[int]) bool {
				asked := slices.Contains(holders, l.node)
				return asked && !slices.ContainsFunc(rows, func(r NodeResult[[]T]) bool { return r.node == l.node })
			})
			continue
		}
		p := Page[T]{Total: total, Pages: pages(total, limit)}
		for _, r := range rows {
			p.Rows = append(p.Rows, r.Value...)
		}
		return p, err
	}
	return Page[T]{}, err
}

// part is the range of one node's list that a page covers.
type part struct {
	node          Node
	offset, limit int
}

// cut returns the range that a page covers on each node, and the total length of all lists.
func cut(lengths []NodeResult[int], offset, limit int) (parts []part, total int) {
	for _, l := range lengths {
		total += l.Value
		if n := min(l.Value-offset, limit); n > 0 {
			parts = append(parts, part{l.node, offset, n})
			limit -= n
		}
		offset = max(offset-l.Value, 0)
	}
	return parts, total
}

// List fetches one page of the named node's list. If node is "", it pages over the concatenated lists of all nodes.
func List[T any](ctx context.Context, c *Cluster, node string, w Window, ask lister[T]) (Page[T], error) {
	if node == "" {
		return paged(ctx, c, w, ask)
	}
	return PageOf(c, w, func(offset, limit int) ([]T, int, error) {
		var total int
		rows, err := AskOne(ctx, c, node, func(ctx context.Context, n Node) (rows []T, err error) {
			rows, total, err = ask(ctx, n, offset, limit)
			return rows, err
		})
		return rows, total, err
	})
}

// PageOf returns one page of a list. fetch returns limit rows at offset, and the length of the list. Errors: BadPage, and
// those of fetch.
func PageOf[T any](c *Cluster, w Window, fetch func(offset, limit int) ([]T, int, error)) (Page[T], error) {
	offset, limit, err := w.span(c.MaxRows())
	if err != nil {
		return Page[T]{}, err
	}
	rows, total, err := fetch(offset, limit)
	return Page[T]{Rows: rows, Total: total, Pages: pages(total, limit)}, err
}

// MaxRowLimit is the largest page of the Lacewing API.
const MaxRowLimit = 1000

// RowLimit returns the requested row limit, clamped to 1 through MaxRowLimit, or fallback if there is none.
func RowLimit(limit *int, fallback int) int {
	if limit == nil {
		return fallback
	}
	return min(max(*limit, 1), MaxRowLimit)
}

// The range of [PageBytes].
const MinPageBytes, MaxPageBytes = 64 << 10, 4 << 20

type pageMemoryKey struct{}

type pageMemory struct {
	reserve func() int
	release func()
}

// WithPageBytes returns a context in which [PageBytes] calls reserve, and [BeginWait] calls release.
func WithPageBytes(ctx context.Context, reserve func() int, release func()) context.Context {
	return context.WithValue(ctx, pageMemoryKey{}, pageMemory{reserve, release})
}

// PageBytes reserves memory for a page of messages, and returns the size at which that page must end. Call it on the request's goroutine.
func PageBytes(ctx context.Context) int {
	if memory, ok := ctx.Value(pageMemoryKey{}).(pageMemory); ok {
		return memory.reserve()
	}
	return MaxPageBytes
}
