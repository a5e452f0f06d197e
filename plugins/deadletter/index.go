package deadletter

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// indexes has an index for each outbox that has been listed.
type indexes struct {
	mu       sync.Mutex
	byOutbox map[*engine.Outbox]*index
}

func (x *indexes) of(dead *engine.Outbox) *index {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.byOutbox == nil {
		x.byOutbox = map[*engine.Outbox]*index{}
	}
	if x.byOutbox[dead] == nil {
		x.byOutbox[dead] = new(index)
	}
	return x.byOutbox[dead]
}

// An index lets a list read only the part of an outbox that it shows. The outbox is not quite in the order of the keys,
// because dead letters arrive from other nodes, and clocks are set.
type index struct {
	mu      sync.Mutex // held during a search; guards the fields below
	blocks  []block
	indexed uint64 // the last sequence number that the blocks cover
}

// A block is a range of sequence numbers, with the bounds of its keys. A removal leaves those bounds valid.
type block struct {
	first, last     uint64
	lowest, highest string
	count           int // when it was indexed; 0 once it is known to be empty
}

// blockSize is the number of dead letters up to which a block takes further ones.
const blockSize = 256

func keyOf(x engine.OutboxEntry) string {
	id, at := identify(x)
	return (&Letter{ID: id, At: at}).Key()
}

// extend indexes the dead letters that have arrived since its last call. An error leaves what it has done.
func (ix *index) extend(ctx context.Context, dead *engine.Outbox) error {
	for batch, err := range dead.Batches(ctx, ix.indexed) {
		if err != nil {
			return err
		}
		if n := len(ix.blocks); n == 0 || ix.blocks[n-1].count >= blockSize {
			ix.blocks = append(ix.blocks, block{first: batch[0].Seq, lowest: keyOf(batch[0])})
		}
		b := &ix.blocks[len(ix.blocks)-1]
		for _, x := range batch {
			key := keyOf(x)
			b.last, b.lowest, b.highest = x.Seq, min(b.lowest, key), max(b.highest, key)
		}
		b.count, ix.indexed = b.count+len(batch), b.last
	}
	return nil
}

// read calls visit for each dead letter of the block.
func (b *block) read(ctx context.Context, dead *engine.Outbox, visit func(engine.OutboxEntry)) error {
	for batch, err := range dead.Batches(ctx, b.first-1) {
		if err != nil {
			return err
		}
		for _, x := range batch {
			if x.Seq > b.last {
				return nil
			}
			visit(x)
		}
		if batch[len(batch)-1].Seq == b.last {
			break
		}
	}
	return nil
}

// list returns the first dead letters whose keys are greater than after, and whether further ones follow.
func (ix *index) list(ctx context.Context, dead *engine.Outbox, after string, limit int, describe func(engine.OutboxEntry) Letter) (items []Letter, more bool, err error) {
	ix.mu.Lock()
	defer ix.mu.Unlock()
	if err := ix.extend(ctx, dead); err != nil {
		return nil, false, err
	}
	defer func() { ix.blocks = slices.DeleteFunc(ix.blocks, func(b block) bool { return b.count == 0 }) }()
	var oldest uint64
	for batch := range dead.Batches(ctx, 0) {
		if len(batch) > 0 { // otherwise reading the blocks reports the error
			oldest = batch[0].Seq
		}
		break
	}
	var candidates []*block
	for i := range ix.blocks {
		if b := &ix.blocks[i]; b.last < oldest {
			b.count = 0
		} else if b.highest > after {
			candidates = append(candidates, b)
		}
	}
	slices.SortFunc(candidates, func(a, b *block) int { return strings.Compare(a.lowest, b.lowest) })
	type keyed struct {
		key string
		Letter
	}
	var found []keyed // sorted
	size := 0         // of found
	end := ""         // once the page is full: the first key that it has no room for
	sizeOf := func(k *keyed) int { return len(k.Payload) + len(k.Topic) }
	for _, b := range candidates {
		if more && b.lowest > end {
			break
		}
		isEmpty := true
		err := b.read(ctx, dead, func(x engine.OutboxEntry) {
			isEmpty = false
			key := keyOf(x)
			if key <= after || more && key >= end { // describing it would decode and copy its payload
				return
			}
			i, _ := slices.BinarySearchFunc(found, key, func(k keyed, key string) int { return strings.Compare(k.key, key) })
			found = slices.Insert(found, i, keyed{key, describe(x)})
			size += sizeOf(&found[i])
			for last := len(found) - 1; last > 0 && (last >= limit || size-sizeOf(&found[last]) >= maxPage); last-- {
				size, end, more = size-sizeOf(&found[last]), found[last].key, true
				found = found[:last]
			}
		})
		if err != nil {
			return nil, false, err
		} else if isEmpty {
			b.count = 0
		}
	}
	for _, k := range found {
		items = append(items, k.Letter)
	}
	return items, more, nil
}
