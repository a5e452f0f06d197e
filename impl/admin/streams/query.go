package streams

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// The limits of queries on one node.
const (
	maxQueries = 16
	maxPolls   = 128 // reads of followers, which stalled exports must not hold up
	// maxFollowers limits the requests that each new message wakes. One caller can have 128 of them; see [admin.Places].
	maxFollowers = 170

	idleWait  = time.Second // of a follower beyond maxFollowers
	slotWait  = 5 * time.Second
	pageTime  = 2 * time.Second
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
	return int64(len(s.queries) + len(s.polls) + s.followers.Taken()), s.refused.Load()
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

func errReplaced(name string) error {
	return unavailable("stream %s was restored or created again during the query", name)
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
