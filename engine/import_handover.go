package engine

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Predecessor describes the old broker during a migration. When a client connects, the engine can fetch the messages
// that the old broker has queued for it.
type Predecessor struct {
	// Take moves a client's queued messages from the old broker into h, while the client waits for its CONNACK. It may
	// block. It is called after a successful MQTT login if the client may have a persistent session on the old broker.
	// It is not called if the client ID was assigned by the engine, or if the login used enhanced authentication or a
	// name from a certificate.
	Take func(ctx context.Context, h *Handover) error
	// Strict rejects the client if Take fails. Otherwise the client connects with the messages taken so far.
	Strict bool
	// Link names the outbox that exchanges messages with the old broker under unchanged topics, or is "".
	Link string
}

// HandoverCounts counts the handovers since the engine was created.
type HandoverCounts struct{ Sessions, Messages, Failed int64 }

type handovers struct {
	from                       atomic.Pointer[Predecessor]
	sessions, messages, failed atomic.Int64

	mu      sync.Mutex
	running map[string]bool // client IDs whose handover is in progress; guarded by mu
}

func (h *handovers) isRunning(id string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.running[id]
}

// begin reports false if the client's handover is already in progress.
func (h *handovers) begin(id string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.running[id] {
		return false
	}
	if h.running == nil {
		h.running = map[string]bool{}
	}
	h.running[id] = true
	return true
}

func (h *handovers) end(id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.running, id)
}

// SetPredecessor sets the old broker for clients that connect from now on. nil removes it.
func (e *Engine) SetPredecessor(p *Predecessor) { e.handovers.from.Store(p) }

// HasPredecessor reports whether a [Predecessor] is set.
func (e *Engine) HasPredecessor() bool { return e.handovers.from.Load() != nil }

// Handovers returns the counts of sessions and messages taken from the [Predecessor].
func (e *Engine) Handovers() HandoverCounts {
	h := &e.handovers
	return HandoverCounts{h.sessions.Load(), h.messages.Load(), h.failed.Load()}
}

// Handover transfers one client's queue from the [Predecessor] into its session on this node. Call Begin, then Add any
// number of times, then Finish. Messages that were added stay in the session even if a later step fails.
type Handover struct {
	// Hello is the client's CONNECT without its will. If CleanStart is set, the client does not want its old session.
	Hello packet.Connect

	e               *Engine
	request         claimRequest
	username        string
	mountpoint      string
	stripped        bool   // the predecessor has sent a topic without the mountpoint
	link            string // client ID of the predecessor's outbox
	s               *Session
	subs            []Subscription
	taken           map[content]int
	count           int
	unexpectedTopic bool     // a message matched none of subs
	releases        []uint16 // see Release
}

var errSessionGone = errors.New("the session ended or moved to another node during the handover")

// askPredecessor continues the login of an authenticated client, after a handover from the old broker if one applies.
func (c *Conn) askPredecessor(b *Batch, hs *handshake, from *Predecessor) Next {
	e, p, id, o := b.e, &hs.connect, hs.req.ClientID, c.l.options()
	if e.handovers.isRunning(id) { // the client retried, or the predecessor's address points to this node
		hs.why = "the session is still being transferred from the old broker"
		return c.refuse(b, packet.ServerUnavailable)
	}
	s := e.sessionOf(id)
	if o.ProtoName != "" || hs.assigned || p.AuthMethod != "" || hs.certName || isLinkID(id) ||
		p.CleanStart && c.expiry == 0 && (s == nil || !s.isImportedOnly()) {
		return c.findSession(b, hs)
	}
	h := &Handover{
		Hello: packet.Connect{
			Version: p.Version, ClientID: p.ClientID, CleanStart: p.CleanStart, SessionExpiry: p.SessionExpiry,
			Username: p.Username, HasUsername: p.HasUsername, Password: hs.req.Password, HasPassword: p.HasPassword,
		},
		e: e, request: c.newClaim(id, false, true), username: c.username, mountpoint: c.mountpoint,
		link: outboxPrefix + from.Link,
	}
	return c.runBlocking(nil, func(ctx context.Context) func(*Batch) Next {
		refused := !e.handovers.begin(id)
		if !refused {
			if err := from.Take(ctx, h); err != nil {
				e.handovers.failed.Add(1)
				refused = from.Strict
			}
			e.handovers.end(id)
		}
		return func(b *Batch) Next {
			if refused {
				hs.why = "the session could not be transferred from the old broker"
				return c.refuse(b, packet.ServerUnavailable)
			}
			hs.resubscribe, hs.releases = h.unexpectedTopic, h.releases
			return c.findSession(b, hs)
		}
	})
}

// handoverMoveWait limits how long a Handover waits for the session to finish moving to this node.
const handoverMoveWait = 10 * time.Second

// Begin starts the handover once the predecessor is known to have a session for the client. It creates the session on
// this node or moves it here, and returns its topic filters. If the client has a mountpoint, each filter is returned
// with and without it, because the predecessor's listener may or may not add the mountpoint.
func (h *Handover) Begin(ctx context.Context) (filters []string, err error) {
	if h.s, err = h.claimSession(ctx); err != nil {
		return nil, err
	}
	s := h.s
	// The queue may still be arriving from another node. That takes long if a node is down, and not waiting only
	// affects the order of messages.
	for end := time.Now().Add(handoverMoveWait); s.moving.Load() != nil && ctx.Err() == nil && time.Now().Before(end); {
		time.Sleep(5 * time.Millisecond)
	}
	if s.status().holdsBack {
		s.e.losses.abandonOrder()
	}
	for _, u := range s.listSubs() {
		own := u.Subscription
		own.Filter = strings.TrimPrefix(own.Filter, h.mountpoint)
		h.subs, filters = append(h.subs, u.Subscription), append(filters, own.Name())
		if own.Filter != u.Filter {
			filters = append(filters, u.Subscription.Name())
		}
	}
	h.taken = map[content]int{}
	// While the client used the old broker, the imported session collected copies of the messages that crossed the
	// link. Mark them, unless an earlier handover was interrupted: the old broker's session may have missed some since.
	s.edit(nil, func(q sessionEdit) {
		hasCopies := s.isImportedOnly()
		q.markCopies(func(p *slot) bool { // imported messages come first
			hasCopies = hasCopies && p.Msg.From != fromHandover
			return hasCopies && p.Group == nil && (p.Msg.From == h.link || p.Msg.Passed.Load())
		})
	})
	return filters, nil
}

// Add queues messages after those of earlier calls and ahead of all others. It returns when they are persisted. Under
// [MemoryCritical] it queues nothing and returns [ErrQuota].
func (h *Handover) Add(ctx context.Context, list []*packet.Publish) error {
	if len(list) > 0 && h.e.memoryPressure() == MemoryCritical {
		return h.e.rejectAt(limitMemory)
	}
	h.stripped = h.stripped || slices.ContainsFunc(list, func(p *packet.Publish) bool { return !strings.HasPrefix(string(p.Topic), h.mountpoint) })
	queue := make([]*Message, len(list))
	for i, p := range list {
		m := &Message{
			Topic: h.mounted(string(p.Topic)), Payload: p.Payload, QoS: p.QoS, Retain: p.Retain,
			Properties: p.Properties, HasExpiry: p.HasExpiry, Expiry: p.Expiry,
		}
		queue[i] = m
		h.taken[contentOf(m)]++
		h.unexpectedTopic = h.unexpectedTopic || !h.expects(m.Topic)
	}
	if err := validateQueue(queue); err != nil {
		return err
	}
	return h.change(ctx, func(q sessionEdit) {
		for i, m := range queue {
			h.s.queueImported(q, m, fromHandover, list[i].SubscriptionIDs)
		}
		h.count += len(queue)
		h.e.handovers.messages.Add(int64(len(queue)))
	})
}

// mounted returns the full topic of a message from the predecessor. Its listener removes the client's mountpoint only
// if it has the same one, so a topic that starts with the mountpoint is complete, unless there is evidence against that.
func (h *Handover) mounted(name string) string {
	if h.mountpoint == "" || h.stripped || !h.expects(name) && h.expects(h.mountpoint+name) {
		return h.mountpoint + name
	}
	return name
}

// expects reports whether a subscription of the session matches the topic. It assumes so if there are very many
// subscriptions, because the check runs for every message.
func (h *Handover) expects(name string) bool {
	return len(h.subs) > 1000 || slices.ContainsFunc(h.subs, func(u Subscription) bool { return topic.Match(bareFilter(u.Filter), name) })
}

// Release makes the engine send the client a PUBREL for a packet identifier that the predecessor used. Until then the
// client may hold back a QoS 2 message, and would treat the next message with that identifier as a duplicate.
func (h *Handover) Release(id uint16) {
	if len(h.releases) < queue.Identifiers {
		h.releases = append(h.releases, id)
	}
}

// possiblyFullQueue is the length from which the predecessor's queue may have overflowed. It is the lowest default
// limit among brokers.
const possiblyFullQueue = 100

// Finish completes the handover once the predecessor has no more messages. If it succeeds, the session on the
// predecessor may be deleted.
//
// Finish drops the messages that the client would receive twice: imported messages that Add has queued again, and
// copies that the client has already received from the predecessor or will receive through Add. If the predecessor's
// queue was long, the copies after its last message are kept, because that queue may have overflowed.
func (h *Handover) Finish(ctx context.Context) error {
	return h.change(ctx, func(q sessionEdit) {
		if h.count >= possiblyFullQueue {
			n, upTo := 0, 0 // the deliveries up to the last one that the predecessor had too
			for p := range q.queued {
				if n++; h.taken[contentOf(&p.Msg.Message)] > 0 {
					upTo = n
				}
			}
			q.markCopies(func(p *slot) bool {
				upTo--
				return upTo >= 0 && p.Flags&queue.Copied != 0
			})
		}
		q.discard(func(p *slot) bool {
			if p.Msg.From != fromImport {
				return p.Flags&queue.Copied != 0
			}
			c := contentOf(&p.Msg.Message)
			h.taken[c]--
			return h.taken[c] >= 0
		})
		if h.count > 0 {
			q.renumber()
		}
		h.e.handovers.sessions.Add(1)
	})
}

// change lets f edit the session, and then waits for the store to commit.
func (h *Handover) change(ctx context.Context, f func(sessionEdit)) error {
	b, gone := h.e.borrowBatch(), false
	h.s.edit(b, func(q sessionEdit) {
		st := q.status()
		// A session with an expiry interval of 0 is about to be replaced.
		if gone = st.dead || st.expiry == 0 || h.s.isStub(); gone {
			return
		}
		if st.expireAt != 0 {
			q.setExpireAt(max(st.expireAt, b.now+int64(time.Minute)))
		}
		f(q)
	})
	b.fireHooks()
	b.release()
	if gone {
		return errSessionGone
	}
	return h.e.Sync(ctx)
}

// notePassed marks a message that the predecessor has received through the outbox.
func (o *Outbox) notePassed(m *refMessage) {
	if p := o.s.e.handovers.from.Load(); p != nil && m != nil && p.Link == o.Name() {
		m.Passed.Store(true)
	}
}
