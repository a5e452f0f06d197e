package sdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing-go/lacewing"
)

// StreamGap is a place at which a followed stream may lack messages.
type StreamGap struct {
	Reason GapReason
	Offset int64
}

// GapReason is the cause of a [StreamGap].
type GapReason string

// The causes of a gap.
const (
	GapRemoved  GapReason = "removed"  // limits or a purge have removed unread messages up to the offset
	GapLost     GapReason = "lost"     // the stream could not record some messages at the offset
	GapReplaced GapReason = "replaced" // the stream was created again or restored, and the unseen messages begin at the offset
)

// FollowOptions are the optional arguments of [Client.FollowStream].
type FollowOptions struct {
	// Filter is a topic filter. A key with topics needs one.
	Filter string
	// Position is the Position of the last message that the program has processed. Unless it is "", it takes precedence over Offset.
	Position string
	// Offset is the first offset to read. 0 is the oldest message. With nil, only messages that arrive after the first poll are read.
	Offset *int64
	// OnGap is told of each gap. The default is the function of [OnWarning].
	OnGap func(StreamGap)
}

const pollInterval = 100 * time.Millisecond

var afterAllMessages = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// FollowStream iterates over the messages of a stream as they arrive, each once and in order. It ends without an error when ctx ends.
// Temporary failures, such as the loss of a node, are retried without a limit, and any other error is the last value. options may be nil.
// To continue after a restart of the program, store the Position of each message, and pass it in the options.
func (c *Client) FollowStream(ctx context.Context, name string, options *FollowOptions) iter.Seq2[lacewing.StreamMessage, error] {
	return func(yield func(lacewing.StreamMessage, error) bool) {
		f := follower{client: c, name: name}
		if options != nil {
			f.FollowOptions = *options
		}
		if err := f.start(); err != nil {
			yield(lacewing.StreamMessage{}, err)
			return
		}
		for ctx.Err() == nil {
			due := time.Now().Add(pollInterval)
			page, err := f.poll(ctx)
			if err != nil {
				if ctx.Err() == nil {
					yield(lacewing.StreamMessage{}, err)
				}
				return
			}
			messages, isAtEnd := f.advance(page)
			for _, m := range messages {
				m.Position = f.positionAt(m.Offset + 1)
				if ctx.Err() != nil || !yield(m, nil) {
					return
				}
			}
			if isAtEnd {
				sleep(ctx, time.Until(due))
			}
		}
	}
}

// follower is a position in a stream.
type follower struct {
	FollowOptions
	client         *Client
	name, streamID string
	next           int64
	isSeekingEnd   bool
}

// start moves to the place that the options name.
func (f *follower) start() error {
	switch {
	case f.Position != "":
		id, number, _ := strings.Cut(f.Position, ":")
		offset, err := strconv.ParseUint(number, 10, 63)
		if err != nil || id == "" {
			return &Error{Code: CodeInvalidArgument, Message: fmt.Sprintf("%q is not the position of a message", f.Position)}
		}
		f.streamID, f.next = id, int64(offset)
	case f.Offset != nil:
		f.next = *f.Offset
	default:
		f.isSeekingEnd = true
	}
	return nil
}

func (f *follower) positionAt(offset int64) string { return fmt.Sprint(f.streamID, ":", offset) }

// poll returns the next page. It repeats the request after temporary failures.
func (f *follower) poll(ctx context.Context) (*lacewing.StreamMessages, error) {
	params := &lacewing.ListStreamMessagesParams{Offset: &f.next, Limit: Ptr(1000), MaxPayload: Ptr(0)}
	if f.streamID != "" { // otherwise it must not wait, because a new stream could grow past an offset of the old one meanwhile
		params.Position, params.Wait = Ptr(f.positionAt(f.next)), Ptr(5)
	}
	if f.isSeekingEnd {
		params.Since, params.Wait = &afterAllMessages, nil
	}
	if f.Filter != "" {
		params.Filter = &f.Filter
	}
	for failures := 0; ; failures++ {
		page, err := f.client.ListStreamMessages(ctx, f.name, params)
		if err == nil && (page.Items == nil || page.NextOffset == nil) {
			return nil, &Error{Status: http.StatusOK, Code: CodeInvalidResponse, Message: "the response is not a page of a stream; check the URL"}
		}
		var e *Error
		if !errors.As(err, &e) || !isTemporary(e) || ctx.Err() != nil {
			return page, err
		}
		if failures == 0 {
			f.client.transport.warn(fmt.Sprintf("cannot read stream %s; retrying: %v", f.name, err))
		}
		sleep(ctx, retryDelay(min(failures, 3), e))
	}
}

// advance moves past a page, reports its gaps, and returns the messages to pass on.
func (f *follower) advance(page *lacewing.StreamMessages) (messages []lacewing.StreamMessage, isAtEnd bool) {
	isReplaced := page.ResumeOffset != nil || f.streamID != "" && f.streamID != page.StreamId
	if f.streamID = page.StreamId; isReplaced {
		f.next = *cmp.Or(page.ResumeOffset, new(int64))
		f.report(GapReplaced, f.next)
		return nil, false
	}
	if !f.isSeekingEnd {
		if f.next > 0 && page.RemovedOffset >= f.next {
			f.report(GapRemoved, page.RemovedOffset)
		}
		for _, at := range page.Gaps {
			f.report(GapLost, at)
		}
		messages = page.Items
	}
	f.next = max(*page.NextOffset, page.RemovedOffset+1)
	f.isSeekingEnd = f.isSeekingEnd && page.Next != nil
	return messages, page.Next == nil
}

func (f *follower) report(reason GapReason, offset int64) {
	if f.OnGap != nil {
		f.OnGap(StreamGap{reason, offset})
		return
	}
	f.client.transport.warn(fmt.Sprintf("stream %s may lack messages: %s at offset %d", f.name, reason, offset))
}

func isTemporary(e *Error) bool {
	switch e.Code {
	case CodeUnreachable, CodeConnectionFailed, CodeTimeout, lacewing.CodeLimitReached:
		return true
	}
	return e.Status == http.StatusTooManyRequests || e.Status >= http.StatusInternalServerError
}

// sleep waits until the time has passed or ctx has ended.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
