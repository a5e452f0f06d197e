package streams

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// The limits of queries on one node.
const (
	maxQueries = 16
	maxWaits   = 128 // requests that wait for new messages, which cost little

	slotWait  = 5 * time.Second
	pageTime  = 2 * time.Second
	pageBytes = 4 << 20
	scanBytes = 1 << 20 // of one read of a longer scan
)

// slots limits the number of running queries.
type slots chan struct{}

// acquire takes a slot. If all are in use, it waits for up to slotWait.
func (s *Service) acquire(ctx context.Context, from slots) (release func(), err error) {
	release = func() { <-from }
	select {
	case from <- struct{}{}:
		return release, nil
	default:
	}
	if err := admin.BeginWait(ctx); err != nil {
		return nil, err
	}
	select {
	case from <- struct{}{}:
		return release, nil
	case <-ctx.Done():
	case <-time.After(slotWait):
	}
	s.refused.Add(1)
	message := fmt.Sprintf("%d queries of streams are running on this node already: try again in a few seconds", cap(from))
	return nil, &admin.Error{Kind: admin.Retryable, Code: admin.Overloaded, Message: message}
}

// QueryStats returns the number of running queries, and how many were refused at the limit.
func (s *Service) QueryStats() (running, refused int64) {
	return int64(len(s.queries) + len(s.waits)), s.refused.Load()
}

// Selection chooses messages of a stream. Its zero value chooses all.
type Selection struct {
	Filters      []string
	Since, Until *time.Time
	Offset       *int64
}

// Select returns the Selection for the parameters of a request.
func Select(filter *string, since, until *time.Time, offset *int64) Selection {
	sel := Selection{Since: since, Until: until, Offset: offset}
	if filter != nil {
		sel.Filters = []string{*filter}
	}
	return sel
}

// The range to which the times of a query are limited, so that they fit into 64 bits as nanoseconds.
var earliest, latest = time.UnixMilli(1), time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

func limitTime(t *time.Time) time.Time {
	switch {
	case t == nil:
		return time.Time{}
	case t.Before(earliest):
		return earliest
	case t.After(latest):
		return latest
	}
	return *t
}

// Query checks the selection and converts it for the engine.
func (sel Selection) Query() (engine.StreamQuery, error) {
	q := engine.StreamQuery{Filters: sel.Filters, From: uint64(conv.Deref(sel.Offset)), Since: limitTime(sel.Since), Until: limitTime(sel.Until)}
	if sel.Since != nil && sel.Until != nil && !sel.Since.Before(*sel.Until) {
		return q, invalid("since must be earlier than until")
	}
	for _, f := range sel.Filters {
		if err := checkFilter(f); err != nil {
			return q, err
		}
	}
	return q, nil
}

// queryAsCaller is Query for a caller that may be limited to topics.
func (sel Selection) queryAsCaller(ctx context.Context) (engine.StreamQuery, error) {
	q, err := sel.Query()
	if err == nil && len(sel.Filters) == 0 {
		err = admin.CheckFilter(ctx, "")
	}
	for _, f := range sel.Filters {
		err = cmp.Or(err, admin.CheckFilter(ctx, f))
	}
	return q, err
}

// read reads one batch, and moves q past it.
func (s *Service) read(ctx context.Context, name string, q *engine.StreamQuery) (engine.StreamBatch, error) {
	ctx, cancel := context.WithTimeout(ctx, admin.NodeTimeout+q.Wait)
	defer cancel()
	b, err := s.engine.Read(ctx, name, *q)
	switch {
	case err != nil:
		return b, Translate(name, err)
	case q.Backward:
		q.To = b.Next
	default:
		q.From = b.Next
	}
	return b, nil
}

// Messages returns one page of a stream's messages.
func (s *Service) Messages(ctx context.Context, name string, p api.ListStreamMessagesParams) (api.StreamMessages, error) {
	audit.Target(ctx, "stream "+name)
	out := api.StreamMessages{Items: []api.StreamMessage{}}
	q, err := Select(p.Filter, p.Since, p.Until, p.Offset).queryAsCaller(ctx)
	if err != nil {
		return out, err
	}
	q.Backward, q.MaxPayload = conv.Deref(p.Order) == api.StreamNewestFirst, conv.Or(p.MaxPayload, 64<<10)
	q.Wait = time.Duration(conv.Deref(p.Wait)) * time.Second
	if q.Backward && q.Wait > 0 {
		return out, invalid("wait needs the order asc")
	}
	if err := applyCursor(&q, conv.Deref(p.Cursor)); err != nil {
		return out, err
	}
	pool := s.queries
	if q.Wait > 0 {
		pool = s.waits
		if err := admin.BeginWait(ctx); err != nil {
			return out, err
		}
	}
	release, err := s.acquire(ctx, pool)
	if err != nil {
		return out, err
	}
	defer release()

	q.Limit, q.MaxBytes = conv.Or(p.Limit, 50), pageBytes
	var b engine.StreamBatch
	var gaps []uint64
	for end := time.Now().Add(pageTime); !b.End && q.Limit > 0 && q.MaxBytes > 0 && time.Now().Before(end); q.Wait = 0 {
		if b, err = s.read(ctx, name, &q); err != nil {
			return out, err
		}
		if out.StreamId != "" && out.StreamId != b.ID {
			return out, errReplaced(name)
		}
		out.StreamId, out.RemovedOffset, gaps = b.ID, int64(b.Removed), append(gaps, b.Gaps...)
		for i := range b.Messages {
			m := &b.Messages[i]
			out.Items = append(out.Items, messageToAPI(m))
			q.Limit, q.MaxBytes = q.Limit-1, q.MaxBytes-len(m.Topic)-len(m.Payload)-len(m.Properties)
		}
	}
	if gaps, err = s.selectGaps(ctx, name, q, gaps, b.Removed); err != nil {
		return out, err
	}
	for _, at := range gaps {
		out.Gaps = append(out.Gaps, int64(at))
	}
	if !b.End {
		out.Next = new(cursorPrefix(q) + strconv.FormatUint(b.Next, 10))
	}
	if !q.Backward {
		out.NextOffset = new(int64(b.Next))
	}
	return out, nil
}

func errReplaced(name string) error {
	return unavailable("stream %s was restored or created again during the query", name)
}

// A cursor is a prefix for the direction, followed by the offset at which the previous page ended.
func cursorPrefix(q engine.StreamQuery) string {
	if q.Backward {
		return "before-"
	}
	return "from-"
}

func applyCursor(q *engine.StreamQuery, cursor string) error {
	if cursor == "" {
		return nil
	}
	number, sameOrder := strings.CutPrefix(cursor, cursorPrefix(*q))
	offset, err := strconv.ParseUint(number, 10, 63)
	switch {
	case !sameOrder || err != nil:
		return invalid("the cursor is not the value next of a page with the same order")
	case q.Backward:
		q.To = max(offset, 1)
	default:
		q.From = max(q.From, offset)
	}
	return nil
}

// Search passes the selected messages to visit, oldest first, until visit returns false or the time is over. It reports
// whether the time was sufficient.
func (s *Service) Search(ctx context.Context, name string, sel Selection, limit time.Duration, visit func(*engine.StreamMessage, rules.Place) bool) (complete bool, err error) {
	q, err := sel.Query()
	if err != nil {
		return false, err
	}
	release, err := s.acquire(ctx, s.queries)
	if err != nil {
		return false, err
	}
	defer release()
	return s.scan(ctx, name, q, limit, visit)
}

// scan is Search for a caller that has a slot.
func (s *Service) scan(ctx context.Context, name string, q engine.StreamQuery, limit time.Duration, visit func(*engine.StreamMessage, rules.Place) bool) (complete bool, err error) {
	q.MaxBytes = scanBytes
	for end, id := time.Now().Add(limit), ""; time.Now().Before(end); {
		b, err := s.read(ctx, name, &q)
		if err != nil {
			return false, err
		}
		if id = cmp.Or(id, b.ID); id != b.ID {
			return false, errReplaced(name)
		}
		for i := range b.Messages {
			if !visit(&b.Messages[i], rules.Place{Stream: name, StreamID: id, Offset: b.Messages[i].Offset}) {
				return true, nil
			}
		}
		if b.End {
			return true, nil
		}
	}
	return false, nil
}

// isUnavailable reports whether a translated error may go away by itself.
func isUnavailable(err error) bool { return errors.Is(err, &admin.Error{Kind: admin.NodeDown}) }

func messageToAPI(m *engine.StreamMessage) api.StreamMessage {
	return api.StreamMessage{
		Offset: int64(m.Offset), Topic: m.Topic, Payload: conv.NonNil(m.Payload), Size: m.Size, Qos: int(m.QoS), Retain: m.Retain, From: m.From,
		At: m.At.UTC(), Properties: admin.PropertiesOf(&m.Message),
	}
}
