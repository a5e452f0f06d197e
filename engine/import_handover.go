package engine

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Predecessor is the broker that clients come from.
type Predecessor struct {
	// Take moves what that broker has for a client into h, while the client waits for its CONNACK. It is called for clients
	// of MQTT that have logged in with a client id of their own, without enhanced authentication or the name of a
	// certificate, and whose session there may outlive its connection. It may block.
	Take func(ctx context.Context, h *Handover) error
	// Strict has the client refused after an error of Take. Else it comes in with what it has.
	Strict bool
	// Link is the name of the outbox that exchanges messages with that broker under their own topics; "" for none.
	Link string
}

// HandoverCounts are since the engine was made.
type HandoverCounts struct{ Sessions, Messages, Failed int64 }

type handovers struct {
	from                       atomic.Pointer[Predecessor]
	running                    sync.Map // client ids
	sessions, messages, failed atomic.Int64
}

// SetPredecessor has it asked about the clients that connect from now on. nil: there is none.
func (e *Engine) SetPredecessor(p *Predecessor) { e.handovers.from.Store(p) }

// HasPredecessor reports whether there is one.
func (e *Engine) HasPredecessor() bool { return e.handovers.from.Load() != nil }

// Handovers counts what was taken from the predecessor.
func (e *Engine) Handovers() HandoverCounts {
	h := &e.handovers
	return HandoverCounts{h.sessions.Load(), h.messages.Load(), h.failed.Load()}
}

// Handover is the way of one queue from the predecessor into a session here: Begin, any number of Add, Finish. What was
// added stays, whatever follows.
type Handover struct {
	// Hello is what the client has shown of itself, without its will. With CleanStart it wants nothing of its old session.
	Hello packet.Connect

	e          *Engine
	asking     claimRequest
	username   string
	mountpoint string
	link       string // client id of its outbox
	s          *Session
	subs       []Subscription
	taken      map[content]int
	count      int
	surprised  bool     // a message fits none of subs
	releases   []uint16 // see Release
}

var errSessionGone = errors.New("the session has ended or moved meanwhile")

// askPredecessor goes on with a client that is admitted when the predecessor has been asked about it, if it is to be.
func (c *Conn) askPredecessor(b *Batch, hs *handshake, from *Predecessor) Next {
	e, p, id, o := b.e, &hs.connect, hs.req.ClientID, c.l.options()
	if _, busy := e.handovers.running.Load(id); busy { // it is impatient, or the predecessor's address leads here
		hs.why = "its session is being taken from the old broker"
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
		e: e, asking: claimRequest{clientID: id, durable: true, zone: c.zone, who: c.claimant()}, username: c.username, mountpoint: c.mountpoint,
		link: outboxPrefix + from.Link,
	}
	return c.runBlocking(nil, func(ctx context.Context) func(*Batch) Next {
		_, refused := e.handovers.running.LoadOrStore(id, nil)
		if !refused {
			if err := from.Take(ctx, h); err != nil {
				e.handovers.failed.Add(1)
				refused = from.Strict
			}
			e.handovers.running.Delete(id)
		}
		return func(b *Batch) Next {
			if refused {
				hs.why = "its session could not be taken from the old broker"
				return c.refuse(b, packet.ServerUnavailable)
			}
			hs.resubscribe, hs.releases = h.surprised, h.releases
			return c.findSession(b, hs)
		}
	})
}

// arrivalTime is how long a Handover waits for a move to be over.
const arrivalTime = 10 * time.Second

// Begin says that the predecessor has a session. It has this node hold the one here, and gives the filters that it is
// subscribed to, as the client writes them.
func (h *Handover) Begin(ctx context.Context) (filters []string, err error) {
	claim, code := h.e.claim(ctx, &h.asking)
	if code != packet.Success {
		return nil, code
	}
	if h.s, err = h.e.awaitClient(&ImportedSession{ClientID: h.asking.clientID, Username: h.username}, claim); err != nil {
		return nil, err
	}
	s := h.s
	// Its queue follows it from another node. While a node is away that takes long, and only the order is at stake.
	for end := time.Now().Add(arrivalTime); s.moving.Load() != nil && ctx.Err() == nil && time.Now().Before(end); {
		time.Sleep(5 * time.Millisecond)
	}
	s.subMu.Lock()
	for _, u := range s.subs.all() {
		own := u.Subscription
		own.Filter = strings.TrimPrefix(own.Filter, h.mountpoint)
		h.subs, filters = append(h.subs, u.Subscription), append(filters, own.Name())
	}
	s.subMu.Unlock()
	h.taken = map[content]int{}
	// While the client was over there, the session here has collected copies of what crossed the link. After a handover
	// that was broken off, the session there may have missed some.
	s.mu.Lock()
	defer s.mu.Unlock()
	twin := s.isImportedOnly()
	s.queue.each(func(p *slot) { // those that were brought come first
		twin = twin && p.m.From != fromHandover
		if p.flags &^= slotCopy; twin && p.group == nil && (p.m.From == h.link || p.m.passed.Load()) {
			p.flags |= slotCopy
		}
	})
	return filters, nil
}

// Add queues messages behind those of earlier calls and before all others, and returns when they are stored.
func (h *Handover) Add(ctx context.Context, list []*packet.Publish) error {
	queue := make([]*Message, len(list))
	for i, p := range list {
		m := &Message{
			Topic: h.mountpoint + string(p.Topic), Payload: p.Payload, QoS: p.QoS, Retain: p.Retain,
			Properties: p.Properties, HasExpiry: p.HasExpiry, Expiry: p.Expiry,
		}
		queue[i] = m
		h.taken[m.content()]++
		h.surprised = h.surprised || !h.expects(m.Topic)
	}
	if err := validateQueue(queue); err != nil {
		return err
	}
	return h.change(ctx, func(b *Batch) {
		for i, m := range queue {
			h.s.queueImported(b, m, fromHandover, list[i].SubscriptionIDs)
		}
		h.count += len(queue)
		h.e.handovers.messages.Add(int64(len(queue)))
	})
}

// expects reports whether a subscription of the session fits a topic. Among very many it does not look: that would take a
// time of their number by that of the messages.
func (h *Handover) expects(name string) bool {
	return len(h.subs) > 1000 || slices.ContainsFunc(h.subs, func(u Subscription) bool { return topic.Match(bareFilter(u.Filter), name) })
}

// Release has the client get a PUBREL for a packet identifier of the predecessor. It may hold a message of QoS 2 back until
// then, and would take the next one with that identifier for a repeat.
func (h *Handover) Release(id uint16) {
	if len(h.releases) < identifiers {
		h.releases = append(h.releases, id)
	}
}

// maybeFull is the length from which a queue may have been full: the least default among brokers.
const maybeFull = 100

// Finish says that the predecessor has nothing more, and drops what the client would get twice: what was imported and has
// come again, and the copies, which it has either taken over there or gets by Add. Copies behind the end of a long queue stay:
// the predecessor may have had no room for them. Without an error the session there may be ended.
func (h *Handover) Finish(ctx context.Context) error {
	return h.change(ctx, func(b *Batch) {
		s := h.s
		if h.count >= maybeFull {
			var behind []*slot
			s.queue.each(func(p *slot) {
				if behind = append(behind, p); h.taken[p.m.content()] > 0 {
					behind = behind[:0]
				}
			})
			for _, p := range behind {
				p.flags &^= slotCopy
			}
		}
		s.discard(b, func(p *slot) bool {
			if p.m.From != fromImport {
				return p.flags&slotCopy != 0
			}
			c := p.m.content()
			h.taken[c]--
			return h.taken[c] >= 0
		})
		if h.count > 0 {
			s.renumber(b)
		}
		h.e.handovers.sessions.Add(1)
	})
}

// change calls f with the mu of the session held, and waits for the store.
func (h *Handover) change(ctx context.Context, f func(*Batch)) error {
	b, s := h.e.borrowBatch(), h.s
	s.mu.Lock()
	mv := s.moving.Load()
	// One that ends with the connection that it still has is about to be replaced.
	gone := s.dead || s.expiry == 0 || mv != nil && mv.out != nil
	if !gone {
		if s.expireAt != 0 {
			s.expireAt = max(s.expireAt, b.now+int64(time.Minute))
		}
		f(b)
	}
	s.mu.Unlock()
	b.fireHooks()
	b.release()
	if gone {
		return errSessionGone
	}
	return h.e.Sync(ctx)
}

// notePassed marks a message that the predecessor has got by way of the outbox.
func (o *Outbox) notePassed(m *refMessage) {
	if p := o.s.e.handovers.from.Load(); p != nil && m != nil && p.Link == o.Name() {
		m.passed.Store(true)
	}
}
