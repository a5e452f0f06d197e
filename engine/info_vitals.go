package engine

import (
	"math"
	"net/netip"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Vitals is how the client of a session is doing: what waits for it, and what it has done.
type Vitals struct {
	ClientID    string
	Username    string // as of its last connection
	HasUsername bool
	Connected   bool
	Since       time.Time // when it connected, or left; zero where that is not known

	Peer      netip.AddrPort // while it is connected, as the next six
	ProtoName string
	ProtoVer  packet.Version
	Received  int64 // messages from it on this connection
	Sent      int64 // messages to it on this connection
	Output    int   // bytes that wait to be sent
	Stuck     bool  // its carrier takes nothing

	Subscriptions int
	Queue         int
	MaxQueue      int // 0: no limit
	Inflight      int
	Oldest        time.Time     // when the first in the queue came, or went out if only acknowledgements are waited for; zero: none
	Dropped       int64         // messages that it did not get because its queue or its output was full
	AckTime       time.Duration // from a message to its acknowledgement, the latest since the last mark; 0: none
	Unanswered    time.Time     // when the first message went out that is not acknowledged; zero: none

	// Since the last mark, or since it connected.
	NewReceived, NewSent int64
}

// marked is what a connection had done at the last mark: the lower bits of its counters.
type marked struct{ received, sent uint32 }

// Vitals fills rows with how the clients from that client id on are doing, connected or not, in the order of their ids,
// and says how many these are. What goes on behind the last one finds the next. It looks at one client at a time, so
// nobody waits for it for long. mark begins anew what is counted since the last mark; it is for one observer, who comes
// to each client again and again.
func (e *Engine) Vitals(from string, rows []Vitals, mark bool) (n int) {
	some := make([]*Session, 0, len(rows))
	e.sessions.mu.RLock()
	for _, s := range e.sessions.tree.Ascend(dimSession, from) {
		if len(some) == len(rows) {
			break
		}
		rows[len(some)] = Vitals{ClientID: s.clientID, Username: s.username, HasUsername: s.hasUsername}
		some = append(some, s)
	}
	e.sessions.mu.RUnlock()
	for i, s := range some {
		s.vitals(&rows[i], mark)
	}
	return len(some)
}

// VitalsOf is Vitals for one client.
func (e *Engine) VitalsOf(id string) (v Vitals, ok bool) {
	s := e.sessionOf(id)
	if s == nil {
		return v, false
	}
	e.sessions.mu.RLock()
	v = Vitals{ClientID: s.clientID, Username: s.username, HasUsername: s.hasUsername}
	e.sessions.mu.RUnlock()
	s.vitals(&v, false)
	return v, true
}

// vitals fills in what the table of sessions does not say.
func (s *Session) vitals(v *Vitals, mark bool) {
	v.MaxQueue = s.policy().MaxQueueLen
	v.Subscriptions = int(s.subs.len.Load())
	s.mu.Lock()
	defer s.mu.Unlock()
	v.Queue, v.Inflight = s.queue.n, s.window.live
	v.Dropped = s.lost + s.missed.Load()
	v.AckTime = time.Duration(s.ackTime) << ackShift
	if mark {
		s.ackTime = 0
	}
	oldest := s.queue.oldest()
	c := s.conn.Load()
	if s.window.n > 0 { // the first one is never free
		first := s.window.at(0)
		at := first.at
		if c != nil && first.flags&slotOpen != 0 {
			v.Unanswered = s.e.timeline.Time(at)
		}
		if oldest == 0 {
			oldest = at
		}
	}
	if oldest != 0 {
		v.Oldest = s.e.timeline.Time(oldest)
	}
	if c == nil {
		if s.expireAt != 0 {
			v.Since = s.e.timeline.Time(s.expireAt - int64(s.expiry)*int64(time.Second))
		}
		return
	}
	v.Connected, v.Peer = true, c.info.Peer
	v.ProtoName, v.ProtoVer = c.l.options().protoName(c.version), c.version
	v.Received = c.received.messages.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	v.Since, v.Sent, v.Stuck = s.e.timeline.Time(c.connectedAt), c.sent.messages, c.blocked
	if c.out != nil {
		v.Output = c.out.size
	}
	now := marked{uint32(v.Received), uint32(v.Sent)}
	v.NewReceived, v.NewSent = int64(now.received-c.marked.received), int64(now.sent-c.marked.sent)
	if mark && now != c.marked { // an idle one is only read
		c.marked = now
	}
}

// oldest is when the message was queued that has waited for the longest, ns since the epoch; 0 if none waits.
func (q *queue) oldest() (at int64) {
	if q.more == nil {
		if q.first.n > 0 {
			at = q.first.at(0).at
		}
		return at
	}
	for i := range q.more {
		if l := &q.more[i]; l.n > 0 && (at == 0 || l.at(0).at < at) {
			at = l.at(0).at
		}
	}
	return at
}

// ackShift makes units of ackTime, about a microsecond, of nanoseconds.
const ackShift = 10

// timeAck notes that what went out at that time was acknowledged. s.mu is held.
func (s *Session) timeAck(b *Batch, at int64) {
	took := int32(min(max(b.now-at, 0)>>ackShift, math.MaxInt32)) | 1
	if s.ackTime == 0 {
		s.ackTime = took
		return
	}
	s.ackTime += (took - s.ackTime) / 8
}
