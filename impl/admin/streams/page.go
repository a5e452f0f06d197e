package streams

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// pageRequest is a checked request for a page.
type pageRequest struct {
	stream string
	query  engine.StreamQuery // without the wait
	cursor uint64             // of a forward query, or 0
	// The caller's position. streamID is "" if it has given only an offset.
	streamID string
	offset   uint64
}

// Messages returns one page of a stream's messages.
func (s *Service) Messages(ctx context.Context, name string, p api.ListStreamMessagesParams) (api.StreamMessages, error) {
	audit.Target(ctx, "stream "+name)
	r, err := parsePageRequest(ctx, name, p)
	if err != nil {
		return api.StreamMessages{}, err
	}
	wait, pool := time.Duration(conv.Deref(p.Wait))*time.Second, s.queries
	if wait > 0 {
		pool = s.polls
	}
	// The first read does not wait, so a page whose messages are there needs no place among the waiting requests.
	release, err := s.acquire(ctx, pool)
	if err != nil {
		return api.StreamMessages{}, err
	}
	page, err := s.readAtPosition(ctx, r)
	release()

	hasMoved := r.streamID != "" && page.ResumeOffset != nil
	hasNews := len(page.Items) > 0 || len(page.Gaps) > 0 || page.Next != nil || hasMoved
	if err != nil || wait == 0 || hasNews {
		return page, err
	}
	return s.awaitPage(ctx, r, page, wait)
}

func parsePageRequest(ctx context.Context, name string, p api.ListStreamMessagesParams) (r pageRequest, err error) {
	q, err := Select(p.Filter, p.Since, p.Until, p.Offset).queryAsCaller(ctx)
	if err != nil {
		return r, err
	}
	q.Backward, q.MaxPayload = conv.Deref(p.Order) == api.StreamNewestFirst, conv.Or(p.MaxPayload, 64<<10)
	q.Limit = conv.Or(p.Limit, 50)
	switch {
	case q.Backward && conv.Deref(p.Wait) > 0:
		return r, invalid("wait needs the order asc")
	case q.Backward && p.Position != nil:
		return r, invalid("position needs the order asc")
	case p.Position != nil:
		if r.streamID, q.From, err = parsePosition(*p.Position); err != nil {
			return r, err
		}
	}
	r.stream, r.offset = name, q.From
	if cursor := conv.Deref(p.Cursor); cursor != "" {
		number, sameOrder := strings.CutPrefix(cursor, cursorPrefix(q))
		offset, err := strconv.ParseUint(number, 10, 63)
		switch {
		case !sameOrder || err != nil:
			return r, invalid("the cursor is not the value next of a page with the same order")
		case q.Backward:
			q.To = max(offset, 1)
		default:
			q.From, r.cursor = max(q.From, offset), offset
		}
	}
	r.query = q
	return r, nil
}

func formatPosition(streamID string, offset uint64) string {
	return streamID + ":" + strconv.FormatUint(offset, 10)
}

func parsePosition(position string) (streamID string, offset uint64, err error) {
	streamID, number, _ := strings.Cut(position, ":")
	if offset, err = strconv.ParseUint(number, 10, 63); err != nil || streamID == "" {
		return "", 0, invalid("the position %.80q does not have the form STREAM_ID:OFFSET", position)
	}
	return streamID, offset, nil
}

// A cursor is a prefix for the direction, followed by the offset at which the previous page ended.
func cursorPrefix(q engine.StreamQuery) string {
	if q.Backward {
		return "before-"
	}
	return "from-"
}

// readAtPosition is readPage, except that it moves a position that does not apply to the stream. A bare offset is only reported, because
// its caller may be waiting for the stream to get there.
func (s *Service) readAtPosition(ctx context.Context, r pageRequest) (api.StreamMessages, error) {
	first, err := s.readPage(ctx, r)
	if err != nil || r.streamID == "" || first.ResumeOffset == nil {
		return first, err
	}
	r.query.From = max(uint64(*first.ResumeOffset), r.cursor)
	page, err := s.readPage(ctx, r)
	if err == nil && page.StreamId != first.StreamId {
		err = errReplaced(r.stream)
	}
	page.ResumeOffset = first.ResumeOffset
	return page, err
}

// awaitPage waits for the messages after an empty page. Beyond the limit of followers, it returns that page after a pause, so that the
// caller polls.
func (s *Service) awaitPage(ctx context.Context, r pageRequest, empty api.StreamMessages, wait time.Duration) (api.StreamMessages, error) {
	if err := admin.BeginWait(ctx); err != nil {
		return empty, err
	}
	release := s.followers.Take(caller.Of(ctx), maxFollowers)
	if release == nil {
		s.refused.Add(1)
		periodic.Sleep(ctx, idleWait)
		return empty, nil
	}
	defer release()
	r.query.From, r.query.Wait = uint64(*empty.NextOffset), wait
	page, err := s.readPage(ctx, r)
	if err == nil && page.StreamId != empty.StreamId { // the caller's next request finds out where to continue
		return empty, nil
	}
	return page, err
}

// readPage reads batches until the page is full, or its time is over.
func (s *Service) readPage(ctx context.Context, r pageRequest) (out api.StreamMessages, err error) {
	out.Items = []api.StreamMessage{}
	q := r.query
	if q.MaxBytes = admin.MinPageBytes; q.Wait == 0 { // a request reserves no memory while it waits
		q.MaxBytes = admin.PageBytes(ctx)
	}
	var b engine.StreamBatch
	var gaps []uint64
	for end := time.Now().Add(pageTime); !b.End && q.Limit > 0 && q.MaxBytes > 0 && time.Now().Before(end); q.Wait = 0 {
		if b, err = s.read(ctx, r.stream, &q); err != nil {
			return out, err
		}
		if out.StreamId != "" && out.StreamId != b.ID {
			return out, errReplaced(r.stream)
		}
		out.StreamId, out.RemovedOffset, gaps = b.ID, int64(b.Removed), append(gaps, b.Gaps...)
		for i := range b.Messages {
			m := &b.Messages[i]
			item := messageToAPI(m)
			item.Position = formatPosition(b.ID, m.Offset+1)
			out.Items = append(out.Items, item)
			q.Limit, q.MaxBytes = q.Limit-1, q.MaxBytes-len(m.Topic)-len(m.Payload)-len(m.Properties)
		}
	}
	if gaps, err = s.selectGaps(ctx, r.stream, q, gaps, b.Removed); err != nil {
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
		if at, applies := b.Resume(r.streamID, r.offset); !applies {
			out.ResumeOffset = new(int64(at))
		}
	}
	return out, nil
}
