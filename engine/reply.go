package engine

import (
	"bytes"
	"container/list"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/origin"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// This file hands the replies to commands to the callers that wait for them. A reply is an ordinary message. It reaches this node
// through a subscription of a session that is in no table, has no queue, and is not stored.

// repliesID is the client ID of that session. No node has such a name.
const repliesID = LinkPrefix + "replies/"

const (
	// A new subscription costs a round trip to every node, so callers share them, and an unused one remains for a while.
	replyFilterLinger = time.Minute
	maxReplyFilters   = 10_000
	// maxReplySearch limits the bytes that one message is searched for the texts of all its callers, on its publisher's goroutine.
	maxReplySearch = 16 << 20
)

// ErrTooManyReplies means that all subscriptions for replies are in use.
var ErrTooManyReplies = errors.New("too many different reply topics are awaited")

// ReplyMatch describes the reply to a command.
type ReplyMatch struct {
	Command  *Message // it has Correlation Data that no other command has
	Topic    string
	Filter   string // what to subscribe to; it must match Topic
	Contains []byte // what the payload of a reply without Correlation Data must contain
}

// PendingReply is a caller's wait for a reply.
type PendingReply struct {
	e           *Engine
	match       ReplyMatch
	correlation []byte
	filter      *replyFilter
	reply       chan *Message // capacity 1; only who removes it from replies.pending sends
}

// replyFilter is a subscription for replies.
type replyFilter struct {
	name    string
	version uint64 // of the routes, which the other nodes must have confirmed
	users   int
	idle    *list.Element // in replies.idle while it has no users
	idleAt  int64
}

// replies holds the callers that wait for replies, and their subscriptions.
//
// subMu guards the subscriptions and each replyFilter. A filter is in idle exactly while it has no users. subMu is taken before
// Session.subMu. mu is a leaf lock that guards the callers, so a delivery can take it. A caller is removed when it gets its reply,
// so it gets at most one.
type replies struct {
	subMu   sync.Mutex
	s       *Session // nil until the first use
	timer   timer
	filters map[string]*replyFilter
	idle    list.List // of *replyFilter, the longest unused first

	mu      sync.Mutex
	pending map[string][]*PendingReply // by topic, oldest first
}

// ExpectReply returns when a reply that is published on any node will reach this one. The caller then publishes the command, and
// must close the result. The error is [ErrBadTopic], [ErrTooManyReplies], or ServerUnavailable if another node does not confirm the
// subscription before ctx ends.
func (e *Engine) ExpectReply(ctx context.Context, x ReplyMatch) (*PendingReply, error) {
	if !topic.ValidName(x.Topic) || !isPlainFilter(x.Filter) || !topic.Match(x.Filter, x.Topic) || topic.Hidden(x.Filter, x.Topic) {
		return nil, ErrBadTopic
	}
	r := &e.replies
	f, err := r.acquire(e, x.Filter)
	if err != nil {
		return nil, err
	}
	isConfirmed := func() bool { return f.version == 0 || e.links.confirmedVersion() >= f.version }
	pollUntil(ctx, func() bool { return isConfirmed() || e.links.routes.IsRefusing() })
	if !isConfirmed() {
		r.release(f)
		return nil, fmt.Errorf("%s: %w", subackRefusal, packet.ServerUnavailable)
	}
	p := &PendingReply{e: e, match: x, correlation: packet.Properties(x.Command.Properties).CorrelationData(), filter: f, reply: make(chan *Message, 1)}
	r.add(p)
	return p, nil
}

func (r *replies) add(p *PendingReply) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pending == nil {
		r.pending = map[string][]*PendingReply{}
	}
	r.pending[p.match.Topic] = append(r.pending[p.match.Topic], p)
}

// isPlainFilter reports whether a filter is valid, and has no prefix that changes its meaning.
func isPlainFilter(filter string) bool {
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(filter, prefix) }
	prefixes := []string{topic.SharePrefix, topic.QueuePrefix, topic.LocalPrefix, topic.ReplayPrefix, topic.DelayedPrefix}
	return topic.ValidFilter(filter) && packet.ValidText(filter) && !slices.ContainsFunc(prefixes, hasPrefix)
}

// Reply returns the channel that receives the reply.
func (p *PendingReply) Reply() <-chan *Message { return p.reply }

// Close ends the wait. It must be called once.
func (p *PendingReply) Close() {
	p.e.replies.end(p)
}

func (r *replies) end(p *PendingReply) {
	r.mu.Lock()
	r.remove(p)
	r.mu.Unlock()
	r.release(p.filter)
}

// remove takes p out of the pending replies, if it is still there. r.mu is held.
func (r *replies) remove(p *PendingReply) {
	name := p.match.Topic
	if rest := slices.DeleteFunc(r.pending[name], func(o *PendingReply) bool { return o == p }); len(rest) > 0 {
		r.pending[name] = rest
	} else {
		delete(r.pending, name)
	}
}

// offer gives m to the caller whose command it answers, and reports whether there is one.
func (r *replies) offer(m *Message) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := findCaller(r.pending[m.Topic], m)
	if p == nil {
		return false
	}
	r.remove(p)
	p.reply <- m.Clone()
	return true
}

// findCaller returns the caller that m answers, or nil. Without Correlation Data, a caller whose text is in the payload takes
// precedence over one that accepts any message.
func findCaller(callers []*PendingReply, m *Message) (fallback *PendingReply) {
	correlation, budget := packet.Properties(m.Properties).CorrelationData(), maxReplySearch
	for _, p := range callers {
		switch {
		case len(correlation) > 0:
			if bytes.Equal(correlation, p.correlation) && !p.isCommand(m) {
				return p
			}
		case len(p.match.Contains) == 0:
			if fallback == nil {
				fallback = p
			}
		case budget > 0:
			if budget -= len(m.Payload); bytes.Contains(m.Payload, p.match.Contains) {
				return p
			}
		}
	}
	return fallback
}

// isCommand reports whether a message with the caller's Correlation Data is its own command.
func (p *PendingReply) isCommand(m *Message) bool {
	return m.Inside && bytes.Equal(origin.Remove(m.Properties), origin.Remove(p.match.Command.Properties)) &&
		bytes.Equal(m.Payload, p.match.Command.Payload)
}

// acquire returns the subscription to a filter, which it adds if necessary.
func (r *replies) acquire(e *Engine, name string) (*replyFilter, error) {
	r.subMu.Lock()
	defer r.subMu.Unlock()
	if f := r.filters[name]; f != nil {
		if f.users++; f.idle != nil {
			r.idle.Remove(f.idle)
			f.idle = nil
		}
		return f, nil
	}
	if r.s == nil {
		r.s, r.filters, r.timer.Owner = e.newSession(&StoredSession{ClientID: repliesID}, nil), map[string]*replyFilter{}, r
	}
	b := e.borrowBatch()
	defer b.release()
	if len(r.filters) >= maxReplyFilters {
		if r.idle.Len() == 0 {
			return nil, ErrTooManyReplies
		}
		r.evictOldest(b)
	}
	if _, code := e.addSub(b, r.s, Subscription{Filter: name}); code.Failed() {
		return nil, code
	}
	f := &replyFilter{name: name, version: b.reply.routeVersion, users: 1}
	r.filters[name] = f
	return f, nil
}

func (r *replies) release(f *replyFilter) {
	r.subMu.Lock()
	defer r.subMu.Unlock()
	if f.users--; f.users > 0 {
		return
	}
	f.idle, f.idleAt = r.idle.PushBack(f), r.s.e.time()
	if r.idle.Len() == 1 {
		r.s.e.setTimer(&r.timer, f.idleAt+int64(replyFilterLinger))
	}
}

// fire ends the subscriptions that have been unused for long enough.
func (r *replies) fire(b *Batch) {
	r.subMu.Lock()
	defer r.subMu.Unlock()
	for r.idle.Len() > 0 {
		if due := r.idle.Front().Value.(*replyFilter).idleAt + int64(replyFilterLinger); due > b.now {
			b.e.setTimer(&r.timer, due)
			return
		}
		r.evictOldest(b)
	}
}

// evictOldest ends the subscription that has been unused for longest. r.subMu is held.
func (r *replies) evictOldest(b *Batch) {
	f := r.idle.Remove(r.idle.Front()).(*replyFilter)
	delete(r.filters, f.name)
	r.s.cutSub(b, f.name)
}
