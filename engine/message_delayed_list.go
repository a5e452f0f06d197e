package engine

import (
	"container/heap"
	"context"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// DelayedMessage is a message that waits for its publication. The caller must not modify Message.
type DelayedMessage struct {
	Due     time.Time
	Message *Message
}

// DelayedQuery selects delayed messages. An empty field selects all.
type DelayedQuery struct {
	Filter   string // a topic filter for the topic on which they will be published
	ClientID string // their publisher
}

func (q DelayedQuery) check() error {
	if q.Filter != "" && !topic.ValidFilter(q.Filter) {
		return ErrBadTopic
	}
	return nil
}

func (q DelayedQuery) matches(x delayedMessage) bool {
	return (q.ClientID == "" || x.m.From == q.ClientID) && (q.Filter == "" || topic.Match(q.Filter, x.m.Topic))
}

// DelayedMessages returns up to limit of the waiting messages that match q, earliest first, and the number of all that do. The error
// is [ErrBadTopic].
func (e *Engine) DelayedMessages(q DelayedQuery, limit int) (rows []DelayedMessage, total int, err error) {
	if err := q.check(); err != nil {
		return nil, 0, err
	}
	found := slices.DeleteFunc(e.delayed.list(), func(x delayedMessage) bool { return !q.matches(x) })
	total = len(found)
	for heap.Init(&found); len(found) > 0 && len(rows) < limit; {
		x := heap.Pop(&found).(delayedMessage)
		rows = append(rows, DelayedMessage{e.timeline.Time(x.due), &x.m.Message})
	}
	return rows, total, nil
}

// list returns the waiting messages in no order.
func (d *delayed) list() delayedHeap {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.all()
}

// DeleteDelayed deletes the waiting messages that match q, waits until that is persisted, and returns their number. It also works
// in a full store. The error is [ErrBadTopic], or says why the deletion may not survive a restart.
func (e *Engine) DeleteDelayed(ctx context.Context, q DelayedQuery) (deleted int, err error) {
	if err := q.check(); err != nil {
		return 0, err
	}
	if deleted = e.delayed.deleteIf(q.matches); deleted == 0 || e.durable.store == nil {
		return deleted, nil
	}
	return deleted, e.await(ctx, e.durable.store.Staged())
}

// deleteIf stages the removal of the waiting messages for which unwanted returns true, and returns their number.
func (d *delayed) deleteIf(unwanted func(delayedMessage) bool) int {
	du := &d.e.durable
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.count()
	remove := func(x delayedMessage) bool {
		if !unwanted(x) {
			return false
		}
		d.ledger.add(x.owner(), x.m.Topic, amountOf(&x.m.Message).negated())
		if du.store != nil {
			du.store.EndDelayed(x.m.Number.Load())
			du.dropUse(x.m)
		}
		return true
	}
	for _, h := range []*delayedHeap{&d.waiting, &d.paced} {
		*h = slices.DeleteFunc(*h, remove)
		heap.Init(h)
	}
	d.updateNext()
	return before - d.count()
}
