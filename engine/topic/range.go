package topic

import "github.com/lacewing-mqtt/lacewing/engine/internal/ordered"

// Range appends to dst one page of the values whose names are at least first and less than end. An empty end means no
// upper bound. It skips offset values, appends up to limit, and also returns the total number in the range. The cost
// is proportional to the page size, plus a few searches.
func (n *Names[T, P]) Range(first, end string, offset, limit int, dst []*T) ([]*T, int) {
	n.treeMu.RLock()
	defer n.treeMu.RUnlock()
	before, all := n.tree.Rank(0, first), int64(n.tree.Len())
	if end != "" {
		all = n.tree.Rank(0, end)
	}
	total := int(all - before)
	if limit = min(limit, total-offset); limit <= 0 {
		return dst, total
	}
	at, _, _ := n.tree.Seek(0, before+int64(offset))
	for name := range n.tree.Ascend(ordered.Any, at) {
		if limit == 0 {
			break
		}
		dst = append(dst, n.Get(name))
		limit--
	}
	return dst, total
}
