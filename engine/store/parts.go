package store

import (
	"cmp"
	"iter"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// parts is like handOver, but decodes all sessions at once.
func (l *replay) parts() *engine.StoredParts {
	out := l.handOver()
	r := out.Reader.(*sessionReader)
	out.Reader, out.Sessions = nil, make([]*engine.StoredSession, r.Len())
	for i, s := range r.list {
		out.Sessions[i] = r.Peek(i)
		out.Sessions[i].Subscriptions = slices.Clone(s.subscriptions.sorted())
	}
	out.Queue = func(i int) (int, iter.Seq[*engine.StoredDelivery]) {
		q := &queueReader{fetcher: r.fetcher, list: r.list[i].deliveries.live()}
		r.list[i] = nil
		return len(q.list), q.each
	}
	return out
}

// result hands over the state in the form that the loader has asked for.
func (l *replay) result() *engine.StoredParts {
	if l.options.UsesReader {
		return l.handOver()
	}
	return l.parts()
}

// handOver rolls back the open publications and hands over the state, leaving l empty. Missing sessions and messages are
// left out, with everything that refers to them. Each piece is released once it has been fetched.
func (l *replay) handOver() *engine.StoredParts {
	l.rollBackOpen()
	out := &engine.StoredParts{LastSession: l.lastSession, LastMessage: l.lastMessage, Orderly: l.orderly, Pages: l.pages.take()}
	f := &fetcher{names: new(interner)}
	r := &sessionReader{list: make([]*session, 0, l.sessions.len)}
	r.fetcher, r.queue, out.Reader = f, r.each, r
	for s := range l.sessions.all {
		if s.record != nil {
			r.list = append(r.list, s)
			out.Items += int64(1 + len(s.subscriptions.list) + s.deliveries.len())
		}
	}
	retained := slices.DeleteFunc(l.topics, func(t *topicStack) bool { return !t.newest().exists() })
	slices.SortFunc(retained, func(a, b *topicStack) int { return cmp.Compare(a.newest().number, b.newest().number) })
	for topic, x := range l.cleared {
		if l.retained[topic] == nil { // otherwise the topic has a retained message again
			out.Cleared = append(out.Cleared, engine.StoredClear{Topic: topic, Stamp: x.stamp, Position: x.at})
		}
	}
	slices.SortFunc(out.Cleared, func(a, b engine.StoredClear) int { return cmp.Compare(a.Position, b.Position) })
	late := make([]*delayed, 0, len(l.delayed))
	for _, d := range l.delayed {
		if d.message.exists() {
			late = append(late, d)
		}
	}
	slices.SortFunc(late, func(a, b *delayed) int { return cmp.Compare(a.message.number, b.message.number) })
	out.Items += int64(len(retained) + len(late))
	reportsSplit := l.options.UsesReader
	*l = replay{records: l.records}
	var body engine.StoredMessage
	out.EachRetained = func(yield func(*engine.StoredMessage) bool) {
		for i, t := range retained {
			x := t.newest()
			*f.names.slot(readTopic(x.body)) = t.topic // so that the topic is not copied again
			f.fetch(x.message, &body)
			body.Stamp, body.Split, retained[i] = x.stamp, x.split && reportsSplit, nil
			more := yield(&body)
			x.keep(&body)
			if !more {
				return
			}
		}
	}
	out.EachDelayed = func(yield func(engine.StoredDelayed) bool) {
		for i, d := range late {
			f.fetch(d.message, &body)
			late[i] = nil
			more := yield(engine.StoredDelayed{StoredMessage: &body, Due: d.due})
			d.message.keep(&body)
			if !more {
				return
			}
		}
	}
	return out
}

func (t *topicStack) newest() *stamped { return &t.list[len(t.list)-1] }

// sessionReader implements [engine.SessionReader].
type sessionReader struct {
	queueReader
	list    []*session
	current engine.StoredSession
	queue   iter.Seq[*engine.StoredDelivery] // queueReader.each, which is bound only once
}

func (r *sessionReader) Len() int { return len(r.list) }

func (r *sessionReader) Identify(i int) (number uint64, clientID []byte) {
	return r.list[i].number, r.list[i].clientID()
}

func (r *sessionReader) Peek(i int) *engine.StoredSession {
	x := new(engine.StoredSession)
	r.list[i].build(x, r.names)
	return x
}

func (r *sessionReader) Take(i int) (*engine.StoredSession, int, iter.Seq[*engine.StoredDelivery]) {
	s := r.list[i]
	s.build(&r.current, r.names)
	r.current.Subscriptions = s.subscriptions.sorted()
	r.list[i], r.queueReader.list = nil, s.deliveries.live()
	return &r.current, len(r.queueReader.list), r.queue
}

// fetcher converts replayed messages to the engine's types.
type fetcher struct{ names *interner }

// queueReader iterates over the deliveries of one session.
type queueReader struct {
	*fetcher
	list []delivery
	out  engine.StoredDelivery
	body engine.StoredMessage
}

func (q *queueReader) each(yield func(*engine.StoredDelivery) bool) {
	for i := range q.list {
		d := &q.list[i]
		m := d.message
		if m != nil && !m.exists() {
			continue
		}
		q.out = d.build()
		if m != nil {
			q.fetch(m, &q.body)
			q.out.Body, q.out.Message = &q.body, m.number
		}
		more := yield(&q.out)
		if m != nil {
			m.keep(&q.body)
		}
		if !more {
			return
		}
	}
}

// build converts d, without its message.
func (d *delivery) build() engine.StoredDelivery {
	t := d.options
	return engine.StoredDelivery{
		Seq: d.seq, At: d.at, QoS: packet.QoS(t.flags & flagQoS), Retain: t.flags&deliveryRetain != 0, Recorded: t.flags&deliveryRecorded != 0,
		IDs: t.ids, Share: t.share,
	}
}

// fetch converts m into out.
func (f *fetcher) fetch(m *message, out *engine.StoredMessage) {
	*out = engine.StoredMessage{Number: m.number, Position: m.position, Held: m.held}
	if m.held == nil {
		out.Message = f.names.decodeBody(m.body, m.data)
	}
}

// keep remembers the caller's own form of m, and releases the body if there is one.
func (m *message) keep(out *engine.StoredMessage) {
	if m.held = out.Held; m.held != nil {
		m.body, m.data = nil, nil
	}
}
