package engine

import (
	"context"
	"errors"
)

// ErrTiebreaker is the result of publishing on a tiebreaker, which may not know the latest subscriptions.
var ErrTiebreaker = errors.New("this node is a tiebreaker, which publishes no messages; send the request to a server")

// ErrRestoring is the result of publishing before a restore is complete. The message would miss the sessions that are not restored yet.
var ErrRestoring = errors.New("the node accepts no messages until a backup is restored completely; try again later")

// SetRestoring says whether a restore is awaited, in progress or incomplete. [Engine.PublishStored] returns [ErrRestoring] meanwhile.
func (e *Engine) SetRestoring(on bool) { e.isRestoring.Store(on) }

// PublishStored is like Publish, but waits until the store has committed the message. It must not be called from a
// hook. In addition to the errors of Publish, it returns packet.QuotaExceeded if the store cannot persist the message,
// or ctx.Err(), in which case the message may or may not have been persisted.
func (e *Engine) PublishStored(ctx context.Context, m *Message) (matched int, err error) {
	result := e.PublishAll(ctx, []*Message{m})[0]
	return result.Matched, result.Err
}

// Published has the results of [Engine.PublishStored] for one message.
type Published struct {
	Matched int
	Err     error
}

// PublishAll is like PublishStored for several messages, which are published in order and share their commits. It publishes nothing
// after ctx has ended.
func (e *Engine) PublishAll(ctx context.Context, messages []*Message) []Published {
	results, positions := make([]Published, len(messages)), make([]Position, len(messages))
	for i, m := range messages {
		results[i].Matched, positions[i], results[i].Err = e.stagePublish(ctx, m)
	}
	for i, at := range positions {
		if results[i].Err == nil && messages[i].QoS > 0 && at != 0 {
			results[i].Err = e.await(ctx, at)
		}
	}
	return results
}

// stagePublish publishes a message, and returns the position that the store has to commit for it, or 0.
func (e *Engine) stagePublish(ctx context.Context, m *Message) (matched int, at Position, err error) {
	if err := ctx.Err(); err != nil {
		return 0, 0, err
	}
	if e.isTiebreaker {
		return 0, 0, ErrTiebreaker
	}
	if e.isRestoring.Load() {
		return 0, 0, ErrRestoring
	}
	if err := e.links.catchUp.awaitPublish(ctx, m); err != nil {
		return 0, 0, err
	}
	b := e.borrowBatch()
	defer b.release()
	if err := b.awaitPeers(ctx, m.Topic, nil); err != nil {
		return 0, 0, err
	}
	b.reply = replyWait{}
	inside := *m
	inside.Inside = true
	b.derivation.mayWait = true
	matched, err = b.inject(&inside, false)
	b.derivation.mayWait = false
	return matched, b.reply.staged, err
}
