package store

import (
	"cmp"
	"iter"
	"maps"
	"runtime"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// finish is like parts, but returns the whole state at once.
func (l *replay) finish() *engine.Stored { return l.parts().Whole() }

// parts rolls back the open publications and hands over the state, leaving l empty. Missing sessions and messages are
// left out, with everything that refers to them. Each piece is released once it has been fetched.
func (l *replay) parts() *engine.StoredParts {
	l.rollBackOpen()
	out := &engine.StoredParts{Stored: engine.Stored{LastSession: l.lastSession, LastMessage: l.lastMessage, Orderly: l.orderly, Pages: l.pages.take()}}
	out.Sessions = make([]*engine.StoredSession, 0, len(l.sessions))
	queues := make([]deliveries, 0, len(l.sessions))
	for _, n := range slices.Sorted(maps.Keys(l.sessions)) {
		if s := l.sessions[n]; s.stored != nil {
			out.Sessions = append(out.Sessions, s.build())
			queues = append(queues, s.deliveries)
		}
		delete(l.sessions, n)
	}
	retained := make([]stamped, 0, len(l.retained))
	for _, t := range l.retained {
		delete(l.cleared, t.topic) // the topic has a retained message again
		if m := t.list[len(t.list)-1]; m.exists() {
			retained = append(retained, m)
		}
	}
	slices.SortFunc(retained, func(a, b stamped) int { return cmp.Compare(a.number, b.number) })
	for topic, x := range l.cleared {
		out.Cleared = append(out.Cleared, engine.StoredClear{Topic: topic, Stamp: x.stamp, Position: x.at})
	}
	slices.SortFunc(out.Cleared, func(a, b engine.StoredClear) int { return cmp.Compare(a.Position, b.Position) })
	late := make([]*delayed, 0, len(l.delayed))
	for _, d := range l.delayed {
		if d.message.exists() {
			late = append(late, d)
		}
	}
	slices.SortFunc(late, func(a, b *delayed) int { return cmp.Compare(a.message.number, b.message.number) })
	f := fetcher{names: interner{}}
	if n := len(l.messages); n >= manyMessages {
		f.collectEvery = n/collections + 1
	}
	*l = replay{records: l.records}
	out.Queue = func(i int) (int, iter.Seq[*engine.StoredDelivery]) {
		n, runs := queues[i].all-queues[i].dead, queues[i].live()
		queues[i] = deliveries{}
		return n, f.deliveries(runs)
	}
	var body engine.StoredMessage
	out.EachRetained = func(yield func(*engine.StoredMessage) bool) {
		for i, x := range retained {
			f.fetch(x.message, &body)
			body.Stamp, retained[i] = x.stamp, stamped{}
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

func (s *session) build() *engine.StoredSession {
	out := s.stored
	out.Seq, out.Begun = s.seq, s.begun
	out.Subscriptions = s.subscriptions.sorted()
	if len(s.releases) > 0 {
		out.Releases = make([]engine.StoredRelease, 0, len(s.releases))
		for _, id := range slices.Sorted(maps.Keys(s.releases)) {
			out.Releases = append(out.Releases, engine.StoredRelease{ID: id, At: s.releases[id]})
		}
	}
	return out
}

// fetcher converts replayed data to the engine's types.
type fetcher struct {
	names interner

	fetched      int // messages
	collectEvery int // messages between two garbage collections; 0 means none
}

// While the engine builds its own state, the replay's state turns into garbage. The heap does not grow enough to trigger
// the garbage collector, so both would be in memory at the end. A large load therefore forces a few collections.
const (
	manyMessages = 20_000
	collections  = 4
)

// deliveries iterates over the deliveries of one session.
func (f *fetcher) deliveries(runs [][]delivery) iter.Seq[*engine.StoredDelivery] {
	return func(yield func(*engine.StoredDelivery) bool) {
		var out engine.StoredDelivery
		var body engine.StoredMessage
		for _, run := range runs {
			for i := range run {
				d := &run[i]
				m := d.message
				if m != nil && !m.exists() {
					continue
				}
				out = d.build()
				if m != nil {
					f.fetch(m, &body)
					out.Body, out.Message = &body, m.number
				}
				more := yield(&out)
				if m != nil {
					m.keep(&body)
				}
				if !more {
					return
				}
			}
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
	if m.held != nil {
		return
	}
	if f.collectEvery > 0 && f.fetched%f.collectEvery == 0 {
		runtime.GC()
	}
	f.fetched++
	out.Message = f.names.decodeBody(m.body, m.data)
}

// keep remembers the caller's own form of m, and releases the body if there is one.
func (m *message) keep(out *engine.StoredMessage) {
	if m.held = out.Held; m.held != nil {
		m.body, m.data = nil, nil
	}
}
