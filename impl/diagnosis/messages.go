package diagnosis

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

const askMessages admin.Query[messagesQuestion, messagesAnswer] = "messages"

const (
	maxMessageWatches = 16      // filters watched at once; each adds a topic match to every message
	watchedMessages   = 100     // messages kept per filter on each node
	watchedPerSecond  = 50      // messages captured per filter and second on each node, besides the newest
	watchedPayload    = 8 << 10 // bytes kept of each payload
)

// messageWatches holds the topic filters whose messages are being watched.
type messageWatches struct {
	mu sync.Mutex
	of map[string]*messageWatch // by filter
}

// messageWatch holds the most recent messages that match one filter.
type messageWatch struct {
	filter string
	id     int64       // distinguishes this watch from earlier ones for the same filter
	idle   *time.Timer // ends the watch

	seen      atomic.Int64 // matching messages, including those that were not captured
	fullUntil atomic.Int64 // Unix second in which no more messages are captured, so that a flood waits for no lock

	mu       sync.Mutex
	ring     [watchedMessages]api.StoredMessage
	kept     int64
	second   int64 // Unix time
	inSecond int   // messages captured in that second

	// newest is the last message, if it was not captured. A reader gets it, so that a burst does not seem to end early.
	newest messageCopy
}

// messageCopy holds a message in buffers that are reused.
type messageCopy struct {
	row         api.StoredMessage // without its texts; At is zero if there is no message
	topic, from []byte
}

func (c *messageCopy) set(m *engine.Message, now time.Time) {
	c.topic, c.from = append(c.topic[:0], m.Topic...), append(c.from[:0], m.From...)
	payload := append(c.row.Payload[:0], m.Payload[:min(len(m.Payload), watchedPayload)]...)
	c.row = api.StoredMessage{Payload: payload, Size: len(m.Payload), Qos: int(m.QoS), Retain: m.Retain, At: now.UTC()}
}

// watchPosition is how far a reader has got in one node's watch.
type watchPosition struct{ ID, Seen, Kept int64 }

type messagesQuestion struct {
	Filter string
	After  map[string]watchPosition // by node
}

type messagesAnswer struct {
	Items  []api.StoredMessage
	Missed int64
	At     watchPosition
}

func (m *Monitor) answerMessages(q admin.Queries) {
	all := &messageWatches{of: map[string]*messageWatch{}}
	askMessages.Answer(q, func(_ context.Context, q messagesQuestion) (messagesAnswer, error) {
		w, err := all.renew(m.o.Engine, q.Filter)
		if err != nil {
			return messagesAnswer{}, err
		}
		return w.since(q.After[m.o.Node]), nil
	})
}

// Messages starts or renews a watch on a topic filter and returns the messages captured since the cursor, oldest first.
// Errors: BadTopic, BadParam, Conflict.
func (m *Monitor) Messages(ctx context.Context, filter, cursor string) (api.WatchedMessages, error) {
	if !topic.ValidFilter(filter) {
		return api.WatchedMessages{}, &admin.Error{Kind: admin.BadTopic, Message: "invalid topic filter: + and # must fill a whole level, and # must be last"}
	}
	after, err := parseWatchCursor(cursor)
	if err != nil {
		return api.WatchedMessages{}, err
	}
	all, err := askMessages.Ask(ctx, m.cluster, "", messagesQuestion{filter, after})
	if err != nil {
		return api.WatchedMessages{}, err
	}
	out, next := api.WatchedMessages{Items: []api.StoredMessage{}}, map[string]watchPosition{}
	maps.Copy(next, after) // a node that did not respond keeps its position
	for _, of := range all {
		out.Items = append(out.Items, of.Value.Items...)
		out.Missed += of.Value.Missed
		before, wasWatching := after[of.Node]
		out.Interrupted = out.Interrupted || wasWatching && before.ID != of.Value.At.ID
		next[of.Node] = of.Value.At
	}
	slices.SortStableFunc(out.Items, func(a, b api.StoredMessage) int { return a.At.Compare(b.At) })
	raw, err := json.Marshal(next)
	out.Next = base64.RawURLEncoding.EncodeToString(raw)
	return out, err
}

// parseWatchCursor decodes the cursor of Messages. It returns nil if there is none.
func parseWatchCursor(cursor string) (after map[string]watchPosition, _ error) {
	if cursor == "" {
		return nil, nil
	}
	if raw, err := base64.RawURLEncoding.DecodeString(cursor); err != nil || json.Unmarshal(raw, &after) != nil {
		return nil, &admin.Error{Kind: admin.BadParam, Message: "invalid cursor: pass the next field of the previous response"}
	}
	return after, nil
}

// renew starts watching a filter, or extends its watch by watchTime.
func (t *messageWatches) renew(e *engine.Engine, filter string) (*messageWatch, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w := t.of[filter]; w != nil && w.idle.Stop() {
		w.idle.Reset(watchTime)
		return w, nil
	}
	if len(t.of) >= maxMessageWatches {
		return nil, &admin.Error{Kind: admin.Conflict, Message: fmt.Sprintf("%d topic filters are already being watched, which is the limit: try again in 30 seconds", maxMessageWatches)}
	}
	w := &messageWatch{filter: filter, id: time.Now().UnixNano()}
	remove := e.AddHooks("message watch", engine.Hooks{Accepted: w.capture})
	w.idle = time.AfterFunc(watchTime, func() {
		remove()
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.of[filter] == w {
			delete(t.of, filter)
		}
	})
	t.of[filter] = w
	return w, nil
}

// capture copies a message if it matches the filter. It runs on the publisher's goroutine.
func (w *messageWatch) capture(m *engine.Message) {
	if !topic.Match(w.filter, m.Topic) {
		return
	}
	now := time.Now()
	if w.fullUntil.Load() == now.Unix() {
		w.seen.Add(1)
		if w.mu.TryLock() { // whoever has the lock almost always has an equally new message
			w.newest.set(m, now)
			w.mu.Unlock()
		}
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.second != now.Unix() {
		w.second, w.inSecond = now.Unix(), 0
	}
	if w.inSecond++; w.inSecond >= watchedPerSecond {
		w.fullUntil.Store(w.second)
	}
	w.newest.set(m, now)
	w.keepNewest()
	w.seen.Add(1)
}

// keepNewest moves the newest message, if there is one, to the ring. w.mu is held.
func (w *messageWatch) keepNewest() {
	row := w.newest.row
	if row.At.IsZero() {
		return
	}
	row.Topic, row.From, row.Payload = string(w.newest.topic), conv.NonZero(string(w.newest.from)), append([]byte{}, row.Payload...)
	w.ring[w.kept%watchedMessages] = row
	w.kept++
	w.newest.row.At = time.Time{}
}

// since returns the messages that were captured after a position.
func (w *messageWatch) since(after watchPosition) (out messagesAnswer) {
	if after.ID != w.id {
		after = watchPosition{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.keepNewest()
	out.At = watchPosition{w.id, w.seen.Load(), w.kept}
	for i := max(0, after.Kept, w.kept-watchedMessages); i < w.kept; i++ {
		out.Items = append(out.Items, w.ring[i%watchedMessages])
	}
	out.Missed = max(0, out.At.Seen-after.Seen-int64(len(out.Items)))
	return out
}
