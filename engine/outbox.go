package engine

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// outboxPrefix begins the client ids of outboxes. It is below LinkPrefix, which no client may use.
const outboxPrefix = LinkPrefix + "outbox/"

// MaxOutboxWindow is the most deliveries of an outbox that are open at a time.
const MaxOutboxWindow = 4096

// Outbox is a durable queue of messages for another system. It is a session of the program itself: stored as those of
// clients are, but in no list, told to no hook, and bound to this node. Its methods may be called from any goroutine.
//
// Messages come in by Put and Collect. They are taken out by a client of package inproc, which dials Listener and
// sends Hello. That client may publish too, whatever the access rules say, and gets nothing of its own back. As for
// all sessions, messages of QoS 0 wait in memory only.
type Outbox struct {
	s        *Session
	listener *Listener
	control  *shareGroup // names it on links
	via      *Session    // of the node that sends for this one, nil for none; guarded by s.mu
}

// OutboxInfo describes an outbox.
type OutboxInfo struct {
	Len     int       // messages that wait, or are not acknowledged yet
	Bytes   int       // of those that have not gone out
	Oldest  time.Time // when the first was published; zero without one
	Dropped int64     // at the bounds, since the engine was made
}

// Outbox gives the outbox of that name, and makes it if there is none. It has no bounds until Limit is called.
func (e *Engine) Outbox(name string) *Outbox {
	b := e.borrowBatch()
	defer b.release()
	return e.outbox(b, name)
}

func (e *Engine) outbox(b *Batch, name string) *Outbox {
	e.sessions.mu.Lock()
	defer e.sessions.mu.Unlock()
	if s, there := e.sessions.tree.Get(outboxPrefix + name); there {
		return s.outbox
	}
	s := &Session{e: e, clientID: outboxPrefix + name, createdAt: b.wall(), expiry: packet.SessionNeverExpires}
	s.timer.Owner = s
	s.zone.Store(s.makeOutbox())
	if e.durable.store != nil {
		e.makePersistent(s)
	}
	s.mu.Lock()
	s.putSession(b)
	s.mu.Unlock()
	e.indexSession(s)
	return s.outbox
}

// makeOutbox makes an outbox of a session that nobody can find yet, and gives its zone.
func (s *Session) makeOutbox() *zoneRef {
	zone := &zoneRef{name: outboxPrefix}
	zone.value.Store(&Zone{RetainAvailable: true, MaxQoS: 2, MaxInflight: MaxOutboxWindow, StoreQoS0: true})
	o := &Outbox{s: s}
	o.control = controlGroup(linkproto.ToOutbox.Name(o.Name()))
	o.listener = &Listener{e: s.e, outbox: o, shutdown: map[string]int64{}}
	o.listener.opts.Store(&listenerState{ListenerOptions{Name: o.Name(), Protocol: "mqtt:outbox"}, zone})
	s.outbox = o
	return zone
}

// Outboxes gives all outboxes by name, those that the store has brought back too.
func (e *Engine) Outboxes() (all []*Outbox) {
	e.sessions.mu.RLock()
	defer e.sessions.mu.RUnlock()
	for _, s := range e.sessions.tree.Ascend(anyWeight, outboxPrefix) {
		if s.outbox == nil {
			break
		}
		all = append(all, s.outbox)
	}
	return all
}

// Name is what the outbox was made with.
func (o *Outbox) Name() string { return strings.TrimPrefix(o.s.clientID, outboxPrefix) }

// ClientID is Message.From of what its client publishes.
func (o *Outbox) ClientID() string { return o.s.clientID }

// Listener is where its client connects. A second one takes the place of the first.
func (o *Outbox) Listener() *Listener { return o.listener }

// Hello is the CONNECT of a client that takes so many deliveries before it acknowledges one. The engine never holds
// that client: two brokers that each wait until the other one reads would wait for ever.
func (o *Outbox) Hello(window int) *packet.Connect {
	return &packet.Connect{
		Version: packet.V5, ClientID: o.s.clientID, SessionExpiry: packet.SessionNeverExpires,
		ReceiveMaximum: uint16(min(max(window, 1), MaxOutboxWindow)),
	}
}

// Limit bounds the messages that have not gone out, and their bytes; 0: no bound. At a bound the oldest is dropped.
func (o *Outbox) Limit(messages, bytes int) {
	z := *o.s.policy()
	z.MaxQueueLen, z.MaxQueueBytes = messages, bytes
	o.s.zone.Load().value.Store(&z)
}

// Put adds a message, which nobody else gets. It does not block, and hooks may call it. cause is nil, or the message
// that a Publish or Accepted hook has in hand: its publisher is acknowledged when m is stored. The error is
// ErrBadTopic, ErrClosed, or ErrStore while the store or the memory is full.
func (o *Outbox) Put(m, cause *Message) error {
	e := o.s.e
	if !topic.ValidName(m.Topic) || !m.QoS.Valid() {
		return ErrBadTopic
	}
	if store := e.durable.store; store != nil {
		if err := store.Err(); err != nil {
			return fmt.Errorf("%w: %w", ErrStore, err)
		}
	}
	if p := e.memoryPressure(); p != MemoryNormal && o.s.rejectsMessages(p) {
		e.count(MemoryRejected)
		return fmt.Errorf("%w: %s", ErrStore, limitMemory)
	}
	b := e.borrowBatch()
	defer b.release()
	b.staged = 0
	b.msg = *m
	b.setReceived(&b.msg)
	k := &b.fanout
	k.begin(b, &b.msg, false)
	defer k.end()
	if !o.take(b, k, m.QoS) {
		return ErrClosed
	}
	if cause != nil {
		cause.staged = max(cause.staged, b.staged)
	}
	return nil
}

// Collect has the outbox take what is published on this node to these filters, once each, with its QoS and retain flag,
// and nothing else; also after a restart. With retained, the messages that are retained now are added. The error is
// ErrBadTopic or ErrStore.
func (o *Outbox) Collect(filters []string, retained bool) error {
	if slices.ContainsFunc(filters, func(f string) bool { return !topic.ValidFilter(f) }) {
		return ErrBadTopic
	}
	s, e := o.s, o.s.e
	b := e.borrowBatch()
	defer b.release()
	wanted := make(map[string]bool, len(filters))
	for _, f := range filters {
		x := Subscription{Filter: topic.LocalPrefix + f, QoS: 2, NoLocal: true, RetainAsPublished: true}
		if !retained {
			x.RetainHandling = packet.RetainSendNever
		}
		if _, code := e.addSub(b, s, x); code.Failed() {
			return fmt.Errorf("%w: %w", ErrStore, code)
		}
		wanted[x.Filter] = true
	}
	s.subMu.Lock()
	all := s.subs.all()
	s.subMu.Unlock()
	for _, u := range all {
		if !wanted[u.name] {
			e.cutSub(b, s, u.name)
		}
	}
	e.feed(b, s)
	return nil
}

// take gives the message of k to the outbox, or straight to the node that sends for it if nothing waits here.
func (o *Outbox) take(b *Batch, k *fanout, qos packet.QoS) bool {
	s := o.s
	sl := slot{m: k.refMessage(), at: k.now, qos: qos}
	if k.m.Retain {
		sl.flags = slotRetain
	}
	if qos == 0 { // nobody will say so, and it must not come twice
		o.notePassed(sl.m)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// What has come from a node waits for PassOn: two that disagree on who sends would play ball with it.
	if o.via != nil && !k.crossed && s.queue.n+s.window.live == 0 && o.cross(b, k, &sl) {
		return true
	}
	return s.accept(b, k, &sl, s.policy())
}

// Info describes the outbox.
func (o *Outbox) Info() OutboxInfo {
	s := o.s
	s.mu.Lock()
	defer s.mu.Unlock()
	i := OutboxInfo{Len: s.queue.n + s.window.live, Bytes: s.queue.bytes, Dropped: s.lost}
	if s.queue.n > 0 {
		i.Oldest = s.queue.front().m.At
	}
	for n := range s.window.n {
		if m := s.window.at(n).m; m != nil {
			i.Oldest = m.At
			break
		}
	}
	return i
}

// SpareID gives a packet identifier that no delivery has, or gets soon. A client that passes the identifiers on to
// another broker needs one for SUBSCRIBE [MQTT-2.2.1-3].
func (o *Outbox) SpareID() uint16 {
	s := o.s
	s.mu.Lock()
	defer s.mu.Unlock()
	seq := uint64(s.window.last) + identifiers/2
	if d := s.persisted.Load(); d != nil {
		seq = d.begun + identifiers/2
	}
	for !s.unused(seq) {
		seq++
	}
	return identifier(seq)
}

// ForgetReleases forgets which QoS 2 publications of its client wait for PUBREL: their source has lost its session, and
// uses the identifiers for other messages. The next CONNACK comes when that is stored.
func (o *Outbox) ForgetReleases() {
	s := o.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.persisted.Load(); d != nil {
		for id := range s.rel.All() {
			d.last = s.e.durable.store.EndRelease(d.number, id)
		}
	}
	s.rel = nil
}

// Purge drops all that waits and says how much that was. It does nothing while its client is connected.
func (o *Outbox) Purge() int {
	return o.remove(func(*Batch, *slot) bool { return true })
}

// removeChunk is how many deliveries remove takes out while publishers wait for the session.
const removeChunk = 256

// remove takes out the deliveries that are there now, the oldest first, for as long as gone says so and no client is
// connected. gone is called with s.mu held.
func (o *Outbox) remove(gone func(*Batch, *slot) bool) (n int) {
	s := o.s
	for most, more := o.Info().Len, true; more && n < most; {
		b := s.e.borrowBatch()
		s.mu.Lock()
		for range removeChunk {
			if more = s.conn.Load() == nil && s.removeFirst(b, gone); !more {
				break
			}
			n++
		}
		s.clearQueueAlarm(b, s.policy())
		s.mu.Unlock()
		b.fireHooks()
		b.release()
	}
	return n
}

// removeFirst is remove for one delivery. s.mu is held.
func (s *Session) removeFirst(b *Batch, gone func(*Batch, *slot) bool) bool {
	if s.window.live == 0 {
		if s.queue.n == 0 || !gone(b, s.queue.front()) {
			return false
		}
		s.dropFront(b)
		return true
	}
	p := s.window.at(0)
	if p.state == slotWaitComp { // the message has arrived
		return s.takePubcomp(b, p.id)
	}
	return gone(b, p) && s.acknowledge(b, p.state, p.id)
}

// ofClient reports whether the session is neither that of another node nor an outbox.
func (s *Session) ofClient() bool { return s.link == nil && s.outbox == nil }

// ofClient is the same for a connection.
func (c *Conn) ofClient() bool { return c.link == nil && c.l.outbox == nil }

// mayBe reports whether the connection may have the session of that client id.
func (c *Conn) mayBe(id string, cleanStart bool) bool {
	if o := c.l.outbox; o != nil {
		return id == o.s.clientID && !cleanStart && c.expiry == packet.SessionNeverExpires
	}
	return isLinkID(id) == (c.link != nil)
}
