package engine

import (
	"cmp"
	"net/netip"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Vitals describes the backlog and the activity of a connected or offline client. Some fields count from the last mark;
// see [Engine.Vitals].
type Vitals struct {
	ClientID    string
	Username    string // from the last connection
	HasUsername bool
	Connected   bool
	Since       time.Time // when the client connected or disconnected; zero if unknown

	Peer      netip.AddrPort // this field and the next six are set only while the client is connected
	ProtoName string
	ProtoVer  packet.Version
	Received  int64 // messages received on this connection
	Sent      int64 // messages sent on this connection
	Output    int   // pending output in bytes
	Stuck     bool  // the transport accepts no more output

	Subscriptions   int
	Queue           int
	QueueBytes      int   // QueueBytes64, but at most what an int holds
	QueueBytes64    int64 // size of the queued messages
	OnDisk          int   // the part of Queue that is in pages
	MaxQueue        int   // 0 means no limit
	Refusing        bool  // the queue is full, so messages are rejected; see Zone.RefuseWhenFull
	Inflight        int
	FixedWindow     string        // describes the fixed limit that Inflight has reached, if any
	Oldest          time.Time     // when the oldest queued message was queued, or else the oldest in-flight one was sent
	Dropped         int64         // messages dropped because the queue was full
	Unfit           int64         // messages dropped because they had expired, or exceeded the client's Maximum Packet Size
	Denied          int64         // queued and unacknowledged messages dropped because the client had lost the right to them
	Withheld        int64         // messages whose topics an access rule hides from the client's filters
	LastWithheld    string        // the topic of the last of them, which may be shortened
	MayKeepMessages bool          // see Engine.KeptBacklogOf
	AckTime         time.Duration // moving average of the acknowledgement latency since the last mark, or 0
	Unanswered      time.Time     // when the oldest unacknowledged message was sent; zero if there is none

	// SharedInflight is the part of Inflight that belongs to share groups. No other member gets those messages meanwhile.
	SharedInflight int
	SharedPacketID uint16    // identifies the oldest of them
	SharedSentAt   time.Time // when that message was last sent

	// NewReceived and NewSent count the messages since the last mark, or since the client connected.
	NewReceived, NewSent int64
}

// marked holds the low bits of a connection's counters at the last mark.
type marked struct{ received, sent uint32 }

// Vitals fills rows with the clients in client ID order, starting at from, and returns the number of rows filled. To
// get the next page, pass the last client ID followed by a zero byte. It locks one client at a time.
//
// If mark is set, the values that count from the last mark are reset for these clients. Only one caller should set it.
func (e *Engine) Vitals(from string, rows []Vitals, mark bool) (n int) {
	some := e.sessions.beginVitals(from, rows)
	for i, s := range some {
		s.vitals(&rows[i], mark)
	}
	return len(some)
}

// beginVitals resets rows to the names of the clients from a client ID on, and returns their sessions.
func (r *sessionTable) beginVitals(from string, rows []Vitals) []*Session {
	some := make([]*Session, 0, len(rows))
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, s := range r.tree.Ascend(dimSession, from) {
		if len(some) == len(rows) {
			break
		}
		rows[len(some)] = Vitals{ClientID: s.clientID, Username: s.username, HasUsername: s.hasUsername}
		some = append(some, s)
	}
	return some
}

// VitalsOf returns the vitals of one client, without setting a mark.
func (e *Engine) VitalsOf(id string) (v Vitals, ok bool) {
	s := e.sessionOf(id)
	if s == nil {
		return v, false
	}
	name := e.sessions.nameOf(s)
	v = Vitals{ClientID: name.ClientID, Username: name.Username, HasUsername: name.HasUsername}
	s.vitals(&v, false)
	return v, true
}

// vitals fills in all fields except the client's names.
func (s *Session) vitals(v *Vitals, mark bool) {
	v.Subscriptions = s.subCount()
	var st sessionStatus
	var oldest int64
	s.view(func(q sessionView) {
		st, oldest = q.status(), q.oldest()
		v.MaxQueue, v.Refusing, v.AckTime = q.limit().Len, q.refuses(int(st.bytes/int64(max(st.queued, 1)))), q.ackTime(mark)
		v.FixedWindow = q.fixedWindow()
		if first, n := q.sharedInflight(); n > 0 {
			v.SharedInflight = n
			v.SharedPacketID = first.ID
			v.SharedSentAt = s.e.timeline.Time(first.At)
		}
		if first := q.firstInflight(); first != nil {
			if st.conn != nil && first.Flags&queue.Open != 0 {
				v.Unanswered = s.e.timeline.Time(first.At)
			}
			oldest = cmp.Or(oldest, first.At)
		}
	})
	v.Queue, v.QueueBytes64, v.OnDisk, v.Inflight, v.Dropped = st.queued, st.bytes, st.paged, st.inflight, st.dropped
	v.QueueBytes, v.Unfit = clampToInt(st.bytes), int64(s.unfit.Load())
	v.Denied, v.Withheld, v.LastWithheld = 0, 0, ""
	v.MayKeepMessages = s.mayKeepMessages()
	if access := s.access.Load(); access != nil {
		v.Denied, v.Withheld = access.denied.Load(), access.withheld.Load()
		if name := access.lastWithheld.Load(); name != nil {
			v.LastWithheld = *name
		}
	}
	c := st.conn
	if oldest != 0 {
		v.Oldest = s.e.timeline.Time(oldest)
	}
	if c == nil {
		if st.expireAt != 0 && !st.hasOnlyDeadline() {
			v.Since = s.e.timeline.Time(st.expireAt - int64(st.expiry)*int64(time.Second))
		}
		return
	}
	c.addVitals(v, mark)
}

// addVitals fills in the fields that concern the connection.
func (c *Conn) addVitals(v *Vitals, mark bool) {
	v.Connected, v.Peer = true, c.info.Peer
	v.ProtoName, v.ProtoVer = c.l.options().protoName(c.version), c.version
	v.Received = c.received.messages.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	v.Since, v.Sent, v.Stuck = c.l.e.timeline.Time(c.connectedAt), c.sent.messages, c.blocked
	if c.out != nil {
		v.Output = c.out.Size()
	}
	now := marked{uint32(v.Received), uint32(v.Sent)}
	v.NewReceived, v.NewSent = int64(now.received-c.marked.received), int64(now.sent-c.marked.sent)
	if mark && now != c.marked { // avoid writing to the memory of an idle connection
		c.marked = now
	}
}
