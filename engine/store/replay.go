package store

import (
	"bytes"
	"fmt"
	"math/bits"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// replay rebuilds the state from the records of the journal. It copies what it needs from its input, except for very
// large message bodies.
//
// After old segments have been deleted, a record may precede the rewritten session or message that it refers to. Replay
// then creates a placeholder. A placeholder that is never filled means that data was lost; see missing and restart.
type replay struct {
	options  engine.LoadOptions
	sessions numbered[session]
	messages numbered[message]
	retained map[string]*topicStack
	topics   []*topicStack      // the same, nearly in the order of their messages
	cleared  map[string]cleared // tombstones by topic; the topic may have a retained message again
	delayed  map[uint64]*delayed
	open     []*message      // messages whose publication is open
	pinned   map[uint64]bool // messages that stay even while nothing refers to them; see restart
	pages    pageTable
	suspects map[uint64]bool // the sessions that seem to have lost records; nil until there is damage

	lastSession, lastMessage uint64
	orderly                  bool
	records                  int64
	bodies                   int64 // bytes of message records
	read, size               int64 // the bytes that have been applied, and about how many there are

	groupStart      engine.Position // of the records that are being applied
	hasPlaceholders bool            // a placeholder has been created

	free         []*message // free lists
	buffers      recordPool
	publications []*publication
}

// The free lists are bounded, so that a burst in the journal does not keep its memory for the whole replay. A round of paging
// frees a message of every queue, so one small message for each session is kept too. The engine needs more for that session.
const (
	freeMessages, freeBodySize         = 1024, 4 << 10
	smallBodySize                      = 256
	freePublications, freeDeliveryKeys = 16, 4 << 10
)

// message is the replay's form of a message.
type message struct {
	number   uint64
	body     []byte  // encoded; empty in a placeholder, and once held is set
	data     *[]byte // payload and properties, if they are not at the end of body
	position engine.Position
	refs     int32
	at       int32        // index in replay.open
	open     *publication // nil once its publication has ended
	held     any          // the loader's own form of the message, which replaces the body
}

// exists reports whether m is more than a placeholder.
func (m *message) exists() bool { return len(m.body) > 0 || m.held != nil }

// setBody copies an encoded message into m, in the buffer that the engine will take over.
//
// A running engine keeps payload and properties in a buffer whose size is a power of two. If the header and the strings
// would push the copy over that size, they are stored separately, so that the loaded message is no larger than it was.
func (m *message) setBody(body []byte) {
	m.data = nil
	if len(body) > windowSize { // the window does not reuse such a buffer
		m.body = body
		return
	}
	c := cursor{b: body}
	h := c.bodyHead()
	size := int(h.payload + h.properties)
	limit := max(minEngineBuffer, 1<<bits.Len(uint(max(size, 1)-1)))
	if len(body) > limit && size > 0 {
		data := bytes.Clone(body[len(body)-size:])
		m.data, body = &data, body[:len(body)-size]
	}
	if cap(m.body) < len(body) || cap(m.body) > min(2*len(body), max(limit, len(body))) {
		m.body = make([]byte, 0, len(body))
	}
	m.body = append(m.body[:0], body...)
}

// minEngineBuffer is the smallest buffer that the engine allocates for a message.
const minEngineBuffer = 128

// publication lists what refers to an open message.
type publication struct {
	deliveries []deliveryKey
	topics     []*topicStack
}

type deliveryKey struct{ session, seq uint64 }

// topicStack holds the retained messages of one topic: the last one whose publication has ended, followed by those
// whose publications are still open.
type topicStack struct {
	topic string
	list  []stamped
	first [1]stamped // backs a short list
	at    int        // index in replay.topics
}

// stamped is a retained message with its stamp.
type stamped struct {
	*message
	stamp engine.Stamp
	split bool // see engine.StoredMessage
}

// cleared is a topic's tombstone and the position after its record.
type cleared struct {
	stamp engine.Stamp
	at    engine.Position
}

type delayed struct {
	message *message
	due     int64
}

func newReplay(o engine.LoadOptions) *replay {
	return &replay{
		options: o, retained: map[string]*topicStack{}, cleared: map[string]cleared{}, delayed: map[uint64]*delayed{}, pages: newPageTable(),
	}
}

// group applies the payload of a group that starts at start, and checks the number of records.
func (l *replay) group(payload []byte, start engine.Position, records uint32) error {
	before := l.records
	if err := l.all(payload, start); err != nil {
		return err
	}
	if l.records-before != int64(records) {
		return errRecord
	}
	return nil
}

// all applies the records that start at start.
func (l *replay) all(records []byte, start engine.Position) error {
	var r record
	l.groupStart = start
	for off := 0; off < len(records); {
		n, err := r.decode(records[off:])
		if err != nil {
			return err
		}
		off += n
		if r.kind == kindMessage {
			l.bodies += int64(n)
		}
		l.apply(&r, start+engine.Position(off))
	}
	if l.read += int64(len(records)); l.options.Progress != nil {
		l.options.Progress(l.read, max(l.read, l.size))
	}
	return nil
}

// apply applies r. at is the position after the record.
func (l *replay) apply(r *record, at engine.Position) {
	l.records++
	l.lastSession, l.lastMessage = max(l.lastSession, r.session), max(l.lastMessage, r.message)
	l.orderly = r.kind == kindOrderly
	switch r.kind {
	case kindSession:
		s := l.sessions.get(r.session)
		if s == nil {
			s = l.addSession(r.session)
		}
		s.record = l.buffers.replace(s.record, r.body)
		s.seq, s.begun = max(s.seq, r.seq), max(s.begun, r.begun)
	case kindSessionEnd:
		if s := l.sessions.get(r.session); s != nil {
			for _, d := range s.deliveries.live() {
				l.unref(d.message)
			}
			l.buffers.release(s.record)
			l.sessions.remove(r.session)
		}
	case kindSubscription, kindOwed:
		s, omits := l.session(r.session), l.options.OmitsSubscriptions
		if omits == nil || r.subscription.Share != "" || s.record == nil || !omits(s.clientID()) {
			s.subscriptions.put(r.subscription)
		}
	case kindSubscriptionEnd:
		if s := l.sessions.get(r.session); s != nil {
			s.subscriptions.remove(string(r.name))
		}
	case kindMessage:
		m := l.message(r.message)
		m.setBody(r.body)
		m.position = at
		if r.open {
			l.begin(m)
		} else {
			l.end(m)
		}
	case kindPublicationEnd:
		if m := l.messages.get(r.message); m != nil {
			l.end(m)
			l.ref(m)
			l.unref(m) // drops the message if nothing refers to it
		}
		if r.session != 0 {
			l.session(r.session).release(r.id, r.at)
		}
	case kindDelivery:
		l.deliver(r)
	case kindGiven:
		l.deliver(r)
		l.advanceOwed(r)
	case kindDeliveryEnd:
		if s, d := l.delivery(r.session, r.seq); d != nil {
			m := d.message
			s.deliveries.remove(d)
			l.unref(m)
		}
	case kindRecorded:
		if _, d := l.delivery(r.session, r.seq); d != nil {
			l.unref(d.message)
			t := *d.options
			t.flags |= deliveryRecorded
			d.message, d.options = nil, &t
			if len(t.encoded)+len(t.share) == 0 {
				d.options = &plainOptions[t.flags]
			}
		}
	case kindBegun:
		if s := l.sessions.get(r.session); s != nil {
			s.begun = max(s.begun, r.seq)
		}
	case kindRelease:
		l.session(r.session).release(r.id, r.at)
	case kindReleaseEnd:
		if s := l.sessions.get(r.session); s != nil {
			delete(s.releases, r.id)
		}
	case kindRetained:
		l.retain(r)
	case kindRetainedEnd:
		l.unretain(r)
		delete(l.cleared, string(r.name))
	case kindRetainedClear:
		l.unretain(r)
		l.cleared[string(r.name)] = cleared{r.stamp, at}
	case kindDelayed:
		m := l.refer(r)
		if d := l.delayed[r.message]; d != nil {
			d.due = r.at
			break
		}
		l.ref(m)
		l.delayed[r.message] = &delayed{m, r.at}
	case kindDelayedEnd:
		l.undelay(r.message)
	case kindPage:
		r.page.Session, r.page.ID, r.page.Position = r.session, r.seq, at
		l.pages.put(r.page)
	case kindPageEnd:
		l.pages.remove(r.session, r.seq)
	case kindBoot:
		l.rollBackOpen()
	}
}

// session returns the session with the given number, or a new placeholder.
func (l *replay) session(number uint64) *session {
	s := l.sessions.get(number)
	if s == nil {
		s, l.hasPlaceholders = l.addSession(number), true
	}
	return s
}

func (l *replay) addSession(number uint64) *session {
	s := &session{number: number}
	l.sessions.add(number, s)
	return s
}

// message returns the message with the given number, or a new placeholder.
func (l *replay) message(number uint64) *message {
	m := l.messages.get(number)
	if m == nil {
		if n := len(l.free); n > 0 {
			m, l.free = l.free[n-1], l.free[:n-1]
		} else {
			m = &message{}
		}
		m.number = number
		l.messages.add(number, m)
	}
	return m
}

// refer returns the message that r refers to.
func (l *replay) refer(r *record) *message {
	m := l.message(r.message)
	if !m.exists() {
		l.hasPlaceholders = true
		if r.open {
			l.begin(m)
		}
	}
	return m
}

func (l *replay) ref(m *message) {
	if m != nil {
		m.refs++
	}
}

// unref drops a reference. The last one deletes the message.
func (l *replay) unref(m *message) {
	if m == nil {
		return
	}
	if m.refs--; m.refs == 0 && m.open == nil && !l.pinned[m.number] {
		l.messages.remove(m.number)
		if n := len(l.free); n < freeMessages || n < l.sessions.len && cap(m.body) <= smallBodySize {
			*m = message{body: m.body[:0]}
			if cap(m.body) > freeBodySize {
				m.body = nil
			}
			l.free = append(l.free, m)
		}
	}
}

// begin marks the publication of m as open.
func (l *replay) begin(m *message) {
	if m.open != nil {
		return
	}
	if n := len(l.publications); n > 0 {
		m.open, l.publications = l.publications[n-1], l.publications[:n-1]
	} else {
		m.open = &publication{}
	}
	m.at = int32(len(l.open))
	l.open = append(l.open, m)
}

// end completes the publication of m. Its retained entries replace the earlier ones.
func (l *replay) end(m *message) {
	p := m.open
	if p == nil {
		return
	}
	l.close(m)
	for _, t := range p.topics {
		for i := len(t.list) - 1; i >= 0; i-- {
			if t.list[i].message == m {
				l.cut(t, i)
				break
			}
		}
	}
	l.reuse(p)
}

// close removes m from the list of open messages.
func (l *replay) close(m *message) {
	last := l.open[len(l.open)-1]
	l.open[m.at], last.at = last, m.at
	l.open = l.open[:len(l.open)-1]
	m.open = nil
}

func (l *replay) reuse(p *publication) {
	clear(p.topics)
	p.deliveries, p.topics = p.deliveries[:0], p.topics[:0]
	if n := len(l.publications); n == 0 || n < freePublications && cap(p.deliveries) <= freeDeliveryKeys {
		l.publications = append(l.publications, p)
	}
}

// cut removes the n oldest messages from t.
func (l *replay) cut(t *topicStack, n int) {
	for _, x := range t.list[:n] {
		l.unref(x.message)
	}
	t.list = slices.Delete(t.list, 0, n)
}

// rollBackOpen undoes all open publications.
func (l *replay) rollBackOpen() {
	for len(l.open) > 0 {
		m := l.open[len(l.open)-1]
		p := m.open
		for _, k := range p.deliveries {
			if s, d := l.delivery(k.session, k.seq); d != nil && d.message == m {
				s.deliveries.remove(d)
				l.unref(m)
			}
		}
		for _, t := range p.topics {
			t.list = slices.DeleteFunc(t.list, func(x stamped) bool {
				if x.message == m {
					l.unref(m)
				}
				return x.message == m
			})
			if len(t.list) == 0 && l.retained[t.topic] == t {
				l.removeTopic(t)
			}
		}
		l.undelay(m.number)
		l.close(m)
		l.reuse(p)
		l.ref(m)
		l.unref(m)
	}
}

func (l *replay) delivery(number, seq uint64) (*session, *delivery) {
	s := l.sessions.get(number)
	if s == nil {
		return nil, nil
	}
	d := s.deliveries.find(seq)
	if d == nil || d.options == nil {
		return s, nil
	}
	return s, d
}

func (l *replay) deliver(r *record) {
	s := l.session(r.session)
	if l.suspects != nil && r.seq > s.seq+1 {
		l.suspects[r.session] = true
	}
	s.seq = max(s.seq, r.seq)
	d := delivery{seq: r.seq, at: r.at, options: s.deliveries.optionsFor(r)}
	if r.message != 0 && r.flags&deliveryRecorded == 0 {
		m := l.refer(r)
		d.message = m
		l.ref(m)
		if m.open != nil {
			m.open.deliveries = append(m.open.deliveries, deliveryKey{r.session, r.seq})
		}
	}
	l.unref(s.deliveries.put(d))
}

// advanceOwed records which retained messages a subscription has received after the delivery r. If the subscription
// does not exist, it has been removed or will be rewritten later.
func (l *replay) advanceOwed(r *record) {
	x := l.sessions.get(r.session).subscriptions.find(string(r.owed))
	if x == nil {
		return
	}
	x.Owed = !r.last
	if r.last {
		x.Given = ""
	} else if m := l.messages.get(r.message); m != nil && m.exists() {
		x.Given = string(readTopic(m.body))
	}
}

func (l *replay) retain(r *record) {
	t := l.retained[string(r.name)]
	if t == nil {
		t = &topicStack{topic: string(r.name), at: len(l.topics)}
		t.list, l.retained[t.topic], l.topics = t.first[:0], t, append(l.topics, t)
	}
	m := l.refer(r)
	l.ref(m)
	if m.open != nil {
		m.open.topics = append(m.open.topics, t)
	} else {
		l.cut(t, len(t.list))
	}
	t.list = append(t.list, stamped{m, r.stamp, m.position <= l.groupStart})
}

func (l *replay) unretain(r *record) {
	if t := l.retained[string(r.name)]; t != nil {
		l.removeTopic(t)
		l.cut(t, len(t.list))
	}
}

func (l *replay) removeTopic(t *topicStack) {
	delete(l.retained, t.topic)
	n := len(l.topics) - 1
	l.topics[t.at], l.topics[n].at = l.topics[n], t.at
	l.topics[n], l.topics = nil, l.topics[:n]
}

func (l *replay) undelay(number uint64) {
	if d := l.delayed[number]; d != nil {
		delete(l.delayed, number)
		l.unref(d.message)
	}
}

// missing counts the placeholders that were never filled.
type missing struct{ sessions, messages int }

func (m missing) String() string {
	return fmt.Sprintf("%s and %s that other records refer to", count(m.sessions, "session"), count(m.messages, "message"))
}

// commitOpen completes all open publications. It is used after damage, which may have destroyed their end records:
// delivering an unacknowledged message is better than losing an acknowledged one.
func (l *replay) commitOpen() {
	for len(l.open) > 0 {
		l.end(l.open[len(l.open)-1])
	}
}

// missing counts the sessions and messages that records refer to but that were never stored.
func (l *replay) missing() (lost missing) {
	if !l.hasPlaceholders {
		return missing{}
	}
	for m := range l.messages.all {
		if m.refs > 0 && !m.exists() {
			lost.messages++
		}
	}
	for s := range l.sessions.all {
		if s.record == nil {
			lost.sessions++
		}
	}
	return lost
}

// restart reports whether the records have to be applied a second time, and if so, resets l for that.
//
// Replay drops a message with its last reference, but does not see the references in deleted segments. The cleaner stages a
// shared message once, and then its deliveries session by session. If the first delivery ends before the next one is staged,
// the message is dropped too early and seems to be missing. The second pass keeps exactly those messages. Keeping all in the
// first pass would take as much memory as the journal has bytes.
func (l *replay) restart() bool {
	if l.pinned != nil || l.missing().messages == 0 {
		return false
	}
	pinned := map[uint64]bool{}
	for m := range l.messages.all {
		if !m.exists() {
			pinned[m.number] = true
		}
	}
	read := l.read
	*l = *newReplay(l.options)
	l.pinned, l.read, l.size = pinned, read, 2*read
	return true
}
