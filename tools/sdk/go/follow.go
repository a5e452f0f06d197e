package sdk

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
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
	GapReplaced GapReason = "replaced" // the stream was created again or restored, so it is read from its beginning
)

// FollowOptions are the optional arguments of [Client.FollowStream].
type FollowOptions struct {
	// Filter is a topic filter. A key with topics needs one.
	Filter string
	// Offset is the first offset to read. 0 is the oldest message. With nil, only messages that arrive after the first poll are read.
	Offset *int64
	// OnGap is told of each gap. The default is the function of [OnWarning].
	OnGap func(StreamGap)
}

const pollInterval = 100 * time.Millisecond

var afterAllMessages = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// FollowStream iterates over the messages of a stream as they arrive, each once and in order. It ends without an error when ctx ends.
// Temporary failures, such as the loss of a node, are retried without a limit, and any other error is the last value. options may be nil.
func (c *Client) FollowStream(ctx context.Context, name string, options *FollowOptions) iter.Seq2[lacewing.StreamMessage, error] {
	return func(yield func(lacewing.StreamMessage, error) bool) {
		f := follower{client: c, name: name}
		if options != nil {
			f.FollowOptions = *options
		}
		if f.isSeekingEnd = f.Offset == nil; !f.isSeekingEnd {
			f.next = *f.Offset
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

// poll returns the next page. It repeats the request after temporary failures.
func (f *follower) poll(ctx context.Context) (*lacewing.StreamMessages, error) {
	params := &lacewing.ListStreamMessagesParams{Offset: &f.next, Limit: Ptr(1000), MaxPayload: Ptr(0), Wait: Ptr(5)}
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
	isReplaced := f.streamID != "" && f.streamID != page.StreamId
	if f.streamID = page.StreamId; isReplaced {
		f.report(GapReplaced, 0)
		f.next = 0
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
