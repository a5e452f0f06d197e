package engine

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// This file marks the places at which a stream may have missed messages. A mark is the offset that the next message gets. It is
// staged before that message, so no reader can pass it unnoticed. The mark of a lost page is its last offset.
//
// A node that drops a message knows that, and reports it to the stream's home. Nobody knows what a crash or a broken link has
// lost, but only QoS 0 messages can be lost in that way. Those events therefore mark only the streams that have recorded such messages.

// lossKind says which messages may have been lost.
type lossKind bool

const (
	onlyQoS0 lossKind = false
	anyQoS   lossKind = true
)

// maxStreamGaps limits the marks of one stream.
const maxStreamGaps = 256

// addGap adds a mark, and reports whether it is new. At the limit, the mark that is closest to its successor gives way. Readers
// are then told of that gap a little later.
func (n *streamNote) addGap(offset uint64) bool {
	i, exists := slices.BinarySearch(n.Gaps, offset)
	if exists {
		return false
	}
	gaps := slices.Insert(n.Gaps, i, offset)
	if len(gaps) > maxStreamGaps {
		closest := 0
		for i := range len(gaps) - 1 {
			if gaps[i+1]-gaps[i] < gaps[closest+1]-gaps[closest] {
				closest = i
			}
		}
		gaps = slices.Delete(gaps, closest, closest+1)
	}
	n.Gaps = gaps
	return true
}

// forgetOldGaps removes the marks of messages that have left the start of the stream. Damage raises Removed too, but leaves older messages.
func (st *stream) forgetOldGaps(r recordEdit) {
	first, _ := r.offsets()
	st.Gaps = slices.DeleteFunc(st.Gaps, func(at uint64) bool { return at <= st.Removed && (first == 0 || at < first) })
}

// noteLost is noteRemoved for a damaged page that ends at offset. It also adds a mark, because Removed tells only of the last such page.
func (st *stream) noteLost(r recordEdit, offset uint64) {
	st.addGap(offset)
	st.Removed = max(st.Removed, offset)
	r.save()
}

// gapsBetween returns the marks of the stream s from the offset from up to, but not including, the offset to.
func (s *Session) gapsBetween(from, to uint64) (gaps []uint64) {
	s.view(func(sessionView) {
		for _, at := range s.stream.Gaps {
			if from <= at && at < to {
				gaps = append(gaps, at)
			}
		}
	})
	return gaps
}

// hasGap reports whether a reader passes a mark if it moves from one offset to the message with another.
func (b *StreamBatch) hasGap(from, to uint64) bool {
	i, _ := slices.BinarySearch(b.Gaps, from)
	return i < len(b.Gaps) && b.Gaps[i] <= to
}

// markGap marks the end of the stream s, and counts that. A forwarding stub passes a known loss on to the new home.
func (s *Session) markGap(b *Batch, lost lossKind, cause string) {
	e, name, added := s.e, s.streamName(), false
	s.update(b, func(r recordEdit) {
		switch {
		case r.hasEnded() || lost == onlyQoS0 && !s.stream.HasQoS0:
		case s.isStub():
			e.streams.addUnsent(unsentKey{s.newHome(), name})
		case s.stream.addGap(r.newest() + 1):
			added = true
			s.stream.forgetOldGaps(r)
			r.save()
		}
	})
	if added {
		e.countGap(name, cause)
	}
}

// markDamage marks the places at which the restored streams lack offsets, if the store has lost some of their data.
func (t *streamTable) markDamage(b *Batch, stored *Stored) {
	for _, s := range t.sessions() {
		d := s.persisted.Load()
		if d == nil || (!stored.LostRecords && !slices.Contains(stored.LostPages, d.number)) {
			continue
		}
		s.update(b, func(r recordEdit) {
			previous := s.stream.Removed
			visit := func(first, last uint64) {
				if first > previous+1 {
					s.stream.addGap(first)
				}
				previous = last
			}
			pages, rest := r.streamParts()
			for _, p := range pages {
				visit(p.First, p.Last)
			}
			for i := range rest.Len() {
				visit(rest.At(i).Seq, rest.At(i).Seq)
			}
			visit(r.newest()+1, 0)
			r.save()
		})
		t.e.countGap(s.streamName(), "its store was damaged")
	}
}

// countGap counts and logs a new mark of the named stream.
func (e *Engine) countGap(name, cause string) {
	t := &e.streams
	if e.guest != nil { // nobody reads a guest's counts
		t = &e.guest.host.streams
	}
	t.countGap(name)
	if suppressed, ok := mayLog(&t.gapLog, t.e.time()); ok {
		e.log.Warn("stream may have missed messages", "stream", name, "cause", cause, loglimit.Key, suppressed)
	}
}

func (t *streamTable) countGap(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.gaps[name]++
}

// countReaders returns the number of replay subscriptions.
func (t *streamTable) countReaders() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.total
}

// markGaps calls markGap for all streams of this engine.
func (t *streamTable) markGaps(lost lossKind, cause string) {
	b := t.e.borrowBatch()
	defer b.release()
	for _, s := range t.e.streams.sessions() {
		s.markGap(b, lost, cause)
	}
}

// unsentKey stands for the dropped messages of a stream that were meant for a node. Only that node knows whether it has the stream.
type unsentKey struct {
	node   string // "" for this node
	stream string // "" if this node had no definitions yet
}

func (t *streamTable) addUnsent(key unsentKey) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unsent[key] = true
}

func (t *streamTable) hasUnsent() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.unsent) > 0
}

func (t *streamTable) reportUnsent() { t.report(t.e.ctx) }

// report tells the nodes about the messages that were dropped for them. It keeps the entries of those that cannot be reached.
func (t *streamTable) report(ctx context.Context) {
	t.mu.Lock()
	keys := slices.Collect(maps.Keys(t.unsent))
	t.mu.Unlock()
	for _, key := range keys {
		l := t.e.links.sessionOf(key.node)
		if l != nil && l.conn.Load() == nil {
			continue
		}
		t.mu.Lock()
		delete(t.unsent, key) // first, so that a drop during the call is reported too
		t.mu.Unlock()
		if key.node == "" {
			t.handleGapReport(key.stream)
		} else if l != nil {
			// Any other error is from a release without marks.
			if _, err := t.ask(ctx, key.node, &streamRequest{Op: opGap, Name: key.stream}); errors.Is(err, ErrStreamUnavailable) {
				t.addUnsent(key)
			}
		}
	}
}

// handleGapReport marks a gap because messages for the named stream were dropped on their way to this node.
func (t *streamTable) handleGapReport(name string) {
	const cause = "a node has dropped messages for it"
	e := t.e
	if name == "" {
		t.markGaps(onlyQoS0, cause)
	} else if s := e.homed(streamPrefix + name); s != nil {
		b := e.borrowBatch()
		defer b.release()
		s.markGap(b, anyQoS, cause)
	} else if node := e.moves.movedTo(streamPrefix + name); node != "" {
		t.addUnsent(unsentKey{node, name})
	}
}
