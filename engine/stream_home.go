package engine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// This file has the session of a stream: its creation, its filters, its bookmarks, its moves and its limits.

// streamPrefix starts the client ID of every stream. It starts with LinkPrefix, which clients may not use.
const streamPrefix = LinkPrefix + "stream/"

// stream is the state that makes a session a stream. Its fields are guarded by Session.mu.
type stream struct {
	streamNote
	committed uint64        // the offsets up to this one are committed, and nothing is added among them
	arrived   chan struct{} // closed when the next message enters the queue; nil if nobody waits for that
	offered   string        // the note that BeginMove has passed on last
	offeredAt int64
	definedAt int64 // when it last had a definition, or was first checked for one

	seenQoS0 atomic.Bool // HasQoS0 is set; it can be read without a lock

	changing sync.Mutex // held while a bookmark or the filters change; taken before Session.subMu
}

// streamNote is the persistent state of a stream besides its filters and messages. It is stored, moved and backed up
// as a part of the session's record; see Session.identity.
type streamNote struct {
	ID        string            `json:"id"`
	Removed   uint64            `json:"removed,omitempty"` // see StreamBatch.Removed
	Bookmarks map[string]string `json:"bookmarks,omitempty"`
	Gaps      []uint64          `json:"gaps,omitempty"` // ascending; messages may be missing just before each of these offsets
	HasQoS0   bool              `json:"qos0,omitempty"` // it has recorded a message that was published with QoS 0
}

func (n *streamNote) encode() string {
	text, _ := json.Marshal(n) // it has no type that can fail
	return string(text)
}

// newStream returns the state of a stream with the given encoded note.
func newStream(note string) *stream {
	st := &stream{}
	_ = json.Unmarshal([]byte(note), &st.streamNote) // without it, readers take the stream for a new one
	return st
}

func (s *Session) streamName() string { return s.clientID[len(streamPrefix):] }

// sessions returns the sessions of all streams, sorted by name.
func (t *streamTable) sessions() []*Session { return t.e.sessions.list(kindStream, streamPrefix) }

// recordsQoS0 reports whether a stream can take a message that was published with QoS 0. If not, it counts the message and marks a
// gap. The publisher has passed no limit, and cannot be slowed down.
func (s *Session) recordsQoS0(b *Batch, k *fanout) bool {
	if du := &b.e.durable; du.store.Err() != nil || du.uncommitted() >= maxUncommitted {
		b.dropped(s, k.refMessage(), DropQueueFull)
		s.markGap(b, anyQoS, "the store could not take a QoS 0 message")
		return false
	}
	if !s.stream.seenQoS0.Load() {
		s.update(b, func(r recordEdit) {
			if !s.stream.HasQoS0 && !r.hasEnded() {
				s.stream.HasQoS0 = true
				r.save()
			}
		})
		s.stream.seenQoS0.Store(true)
	}
	return true
}

// signal wakes the reads that wait for a message. Session.mu is held.
func (st *stream) signal() {
	if st.arrived != nil {
		close(st.arrived)
		st.arrived = nil
	}
}

// isReadable is hasArrived for a stream that may have ended. v is a view of s.
func (s *Session) isReadable(v sessionView) bool { return !v.hasEnded() && s.hasArrived() }

// isAsOffered reports whether the new home's copy of the note is still current. Session.mu is held.
func (st *stream) isAsOffered() bool {
	if !st.changing.TryLock() {
		return false
	}
	defer st.changing.Unlock()
	return st.offered == st.encode()
}

// isOffered reports whether a move may be about to take the stream away. A change of its note would make that move fail. Session.mu
// is held.
func (st *stream) isOffered(now int64) bool {
	return st.offeredAt != 0 && now-st.offeredAt < int64(moveWait)
}

func (s *Session) describeStream() StreamInfo {
	info := StreamInfo{Name: s.streamName(), Dropped: s.e.hostEngine().connectorLosses.of(StreamLossPrefix + s.streamName()).Load()}
	if h := s.e.homes.registry(); h != nil {
		info.Home = h.Self()
	}
	s.subMu.Lock()
	for _, u := range s.subs.all() {
		info.Filters = append(info.Filters, u.Filter)
	}
	s.subMu.Unlock()
	s.view(func(v sessionView) {
		n, bytes := v.queueSize()
		info.ID, info.Bookmarks, info.Messages, info.Bytes = s.stream.ID, maps.Clone(s.stream.Bookmarks), int64(n), int64(bytes)
		info.Gaps = append(info.Gaps, s.stream.Gaps...)
		if n > 0 {
			info.FirstOffset, info.LastOffset = v.offsets()
		}
	})
	if info.Messages > 0 {
		info.Oldest, info.Newest = s.streamPeriod(info.LastOffset)
	}
	return info
}

const (
	tendInterval   = time.Second     // between two applications of the filters and limits
	createInterval = 5 * time.Second // between two checks that all streams exist
	// undefinedGrace is how long a stream continues to record without a definition. It may have moved to a node that has not yet
	// learned of it.
	undefinedGrace = 5 * time.Second
)

// fire starts the background work.
func (t *streamTable) fire(*Batch) {
	e := t.e
	start := func(running *atomic.Bool, work func()) {
		if running.CompareAndSwap(false, true) {
			e.workers.start(func() {
				defer running.Store(false)
				work()
			})
		}
	}
	if len(t.defined()) == 0 && len(e.streams.sessions()) == 0 {
		return
	}
	now := e.time()
	e.setTimer(&t.timer, now+int64(tendInterval))
	start(&t.tending, t.tend)
	if t.hasUnsent() {
		start(&t.reporting, t.reportUnsent)
	}
	if now >= t.checkAt.Load() {
		start(&t.creating, t.createMissing)
	}
}

// tend applies the definitions to the streams of this engine.
func (t *streamTable) tend() {
	for _, s := range t.e.streams.sessions() {
		if err := s.tendStream(t.e.ctx); err != nil && !errors.Is(err, errStreamMoving) {
			t.logFailure("cannot apply the definition of a stream", s.streamName(), err)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.locators, func(name string, _ *locator) bool { return t.definition(name) == nil })
	maps.DeleteFunc(t.ceded, func(name string, _ int64) bool { return t.definition(name) == nil })
	maps.DeleteFunc(t.gaps, func(name string, _ int64) bool { return t.definition(name) == nil })
}

func (t *streamTable) logFailure(what, name string, err error) {
	if suppressed, ok := mayLog(&t.failureLog, t.e.time()); ok && t.e.ctx.Err() == nil {
		t.e.log.Warn(what, "stream", name, "err", err, loglimit.Key, suppressed)
	}
}

func (s *Session) tendStream(ctx context.Context) error {
	e, st := s.e, s.stream
	if e.streams.definitions.Load() == nil || e.hold.Load() != nil { // a restore changes definitions and streams at different times
		return nil
	}
	d, now := e.streams.definition(s.streamName()), e.time()
	var present, stopped, empty bool
	s.view(func(v sessionView) {
		if d != nil || st.definedAt == 0 {
			st.definedAt = now
		}
		present, stopped, empty = s.isReadable(v) && !st.isOffered(now), now-st.definedAt >= int64(undefinedGrace), v.status().queued == 0
	})
	switch {
	case !present || d == nil && !stopped:
		return nil
	case d == nil && empty && s.subCount() == 0 && s.moving.Load() == nil:
		return s.deleteStream(ctx)
	case d == nil:
		if s.subCount() > 0 {
			e.log.Info("stream stopped recording: it is no longer defined", "stream", s.streamName())
		}
		return s.stream.applyFilters(s)
	}
	limit := streamLimit{bytes: d.MaxBytes}
	if d.MaxAge > 0 {
		limit.older = max(now-int64(d.MaxAge), 0)
	}
	_, err := s.trimStream(ctx, limit)
	return errors.Join(err, s.stream.applyFilters(s))
}

// applyFilters gives s, the session of the stream, the subscriptions of its definition, or none. The new ones come first, so that a topic of both sets
// misses no message.
func (st *stream) applyFilters(s *Session) error {
	e := s.e
	st.changing.Lock()
	defer st.changing.Unlock()
	var filters []string
	if d := e.streams.definition(s.streamName()); d != nil {
		filters = d.Filters
	}
	old := s.listSubs()
	b := e.borrowBatch()
	defer b.release()
	if len(old) == 0 && len(filters) > 0 && s.hasRecorded() {
		s.markGap(b, anyQoS, "it had stopped recording")
	}
	for _, f := range filters {
		if slices.ContainsFunc(old, func(u *sub) bool { return u.name == f }) {
			continue
		}
		if _, code := e.addSub(b, s, Subscription{Filter: f, QoS: 2, RetainHandling: packet.RetainSendNever}); code.Failed() {
			return fmt.Errorf("%w: %s", ErrStore, limitStore)
		}
	}
	for _, u := range old {
		if !slices.Contains(filters, u.name) {
			s.cutSub(b, u.name)
		}
	}
	return nil
}

// hasRecorded reports whether the stream s has ever had a message.
func (s *Session) hasRecorded() (has bool) {
	s.view(func(v sessionView) { has = v.status().queued > 0 || s.stream.Removed > 0 })
	return has
}

// ensureRecording applies the stream's filters, and waits until they are persisted and known to the nodes that are up.
func (s *Session) ensureRecording(ctx context.Context) (StreamInfo, error) {
	e := s.e
	offered := false
	s.view(func(sessionView) { offered = s.stream.isOffered(e.time()) })
	if offered {
		return StreamInfo{}, errStreamMoving
	}
	if e.streams.definition(s.streamName()) != nil {
		if err := s.stream.applyFilters(s); err != nil {
			return StreamInfo{}, err
		}
	}
	info, version := s.describeStream(), e.links.routeVersion()
	if err := e.streams.commit(ctx); err != nil {
		return info, err
	}
	if !pollUntil(ctx, func() bool { return e.links.confirmedVersion() >= version }) {
		return info, fmt.Errorf("%w: other nodes have not acknowledged its filters", ErrStreamUnavailable)
	}
	return info, nil
}

// createMissing creates the defined streams that no node has.
func (t *streamTable) createMissing() {
	e := t.e
	next := e.time() + int64(createInterval)
	t.checkAt.Store(next)
	missing := slices.DeleteFunc(slices.Clone(t.defined()), func(d StreamDefinition) bool { return e.homed(streamPrefix+d.Name) != nil })
	if len(missing) == 0 {
		return
	}
	existing, err := e.Streams().List(e.ctx)
	for _, d := range missing {
		if slices.ContainsFunc(existing, func(x StreamInfo) bool { return x.Name == d.Name }) {
			continue
		}
		failure := err
		if failure == nil {
			failure = t.create(e.ctx, d.Name)
		}
		if failure != nil {
			t.checkAt.CompareAndSwap(next, 0)
		}
		if failure != nil && !errors.Is(failure, ErrStreamUnavailable) { // a node that is down is reported elsewhere
			t.logFailure("cannot create a stream", d.Name, failure)
		}
	}
}

// create creates a defined stream on this node, unless it exists on any, or another node is about to create it.
//
// Of two sessions with one client ID, the registry discards the older, which would be the stream with the history. The registry's
// answer is therefore not enough: while the claim keeps other nodes from creating or moving the stream, each must say that it
// does not have it.
func (t *streamTable) create(ctx context.Context, name string) error {
	e, id := t.e, streamPrefix+name
	if e.homed(id) != nil {
		return nil
	}
	if _, err := t.search(ctx, name); !errors.Is(err, ErrNoStream) {
		return err
	}
	h := e.homes.registry()
	switch {
	case e.draining.Load() || e.refusesClients() || e.hold.Load() != nil || h == nil && len(e.links.sessions()) > 0:
		return errStreamNotCreated
	case e.durable.store.Err() != nil:
		return fmt.Errorf("%w: %w", ErrStore, e.durable.store.Err())
	case h == nil:
		_, err := t.add(name, Fence{})
		return err
	}
	return t.createClaimed(ctx, h, name)
}

// add adds the session of a new stream. It returns nil if the stream exists already, or is no longer defined.
func (t *streamTable) add(name string, fence Fence) (*Session, error) {
	e := t.e
	b := e.borrowBatch()
	defer b.release()
	id, note := streamPrefix+name, streamNote{ID: newStreamID()}
	x := StoredSession{ClientID: id, Username: note.encode(), CreatedAt: b.wall(), Expiry: packet.SessionNeverExpires, CleanStart: true, Fence: fence}
	s, err := e.install(b, &sessionSeed{StoredSession: x}, func() error {
		switch {
		case t.definition(name) == nil || e.closing.Load():
			return ErrNoStream
		case e.homes.isClaimLost(id, fence): // another node may have created the stream meanwhile
			return errStreamNotCreated
		}
		return nil
	})
	if errors.Is(err, ErrExists) || errors.Is(err, ErrNoStream) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	e.log.Info("stream created", "stream", name)
	return s, s.stream.applyFilters(s)
}

// deleteStream ends the stream s, and waits until that is persisted.
func (s *Session) deleteStream(ctx context.Context) error {
	if !s.endStream() {
		return errStreamMoving
	}
	s.e.log.Info("stream deleted", "stream", s.streamName())
	s.e.streams.checkAt.Store(0)
	return s.e.streams.commit(ctx)
}

// endStream ends the stream s without counting its messages as dropped. It returns false if s has ended or moved away.
func (s *Session) endStream() bool {
	e := s.e
	b := e.borrowBatch()
	defer b.release()
	ended := e.sessions.killIf(b, s, func(r recordEdit) bool {
		if s.isStub() {
			return false
		}
		_, last := r.offsets()
		s.stream.Removed = max(s.stream.Removed, last) // in case a crash keeps the session without its pages
		r.save()
		r.discardPages()
		s.stream.signal()
		return true
	})
	if ended {
		s.terminate(b, ReasonSessionEnded)
	}
	return ended
}

// changeBookmark implements Streams.Advance.
func (s *Session) changeBookmark(ctx context.Context, key, old string, work func(*Derivation) string) error {
	if err := s.e.durable.store.Err(); err != nil {
		return fmt.Errorf("%w: %w", ErrStore, err)
	}
	if err := s.stream.stageBookmark(s, key, old, work); err != nil {
		return err
	}
	return s.e.streams.commit(ctx)
}

func (st *stream) stageBookmark(s *Session, key, old string, work func(*Derivation) string) error {
	e := s.e
	st.changing.Lock()
	defer st.changing.Unlock()
	present, current, count := false, "", 0
	s.view(func(v sessionView) {
		present, current, count = s.isReadable(v) && !st.isOffered(e.time()), st.Bookmarks[key], len(st.Bookmarks)
	})
	switch {
	case !present:
		return errStreamMoving
	case e.hold.Load() != nil: // the outboxes and the bookmark are not copied at the same moment
		return fmt.Errorf("%w: a backup is in progress", ErrStreamUnavailable)
	case current != old:
		return ErrBookmarkChanged
	case old == "" && count >= maxBookmarks:
		return fmt.Errorf("%w: a stream can have at most %d bookmarks", ErrQuota, maxBookmarks)
	}
	b := e.borrowBatch()
	defer b.release()
	d := b.beginDerivation(nil, true, false)
	value := work(d)
	err := checkBookmark(key, value)
	s.update(b, func(r recordEdit) {
		c := PageChange{Complete: d.openNumbers()}
		if s.persisted.Load() != nil && !r.hasEnded() && err == nil {
			if st.Bookmarks == nil {
				st.Bookmarks = map[string]string{}
			}
			st.Bookmarks[key] = value
			if value == "" {
				delete(st.Bookmarks, key)
			}
			r.saveWith(&c)
		}
		d.complete(b.stage(e.pager.store.ChangePages(&c)))
	})
	return err
}

// The code below removes the oldest messages of a stream.

// streamLimit says which of the oldest messages to remove.
type streamLimit struct {
	before uint64 // those with a lower offset
	older  int64  // those that were queued before this instant
	bytes  int64  // if it is not 0, as many as it takes to get down to this size

	reached bool // a step has stopped at the limit; another one would only chase new messages
}

// removes reports whether the limit removes the oldest message of a stream with the given size.
func (l *streamLimit) removes(offset uint64, at int64, bytes int64) bool {
	return offset < l.before || at < l.older || l.bytes > 0 && bytes > l.bytes
}

// trimStep is the number of messages in memory that are removed per acquisition of the session's lock.
const trimStep = 4096

// trimStream removes the oldest messages of a stream, and returns their number.
func (s *Session) trimStream(ctx context.Context, limit streamLimit) (removed int64, err error) {
	s.view(func(v sessionView) {
		_, last := v.offsets()
		limit.before = min(limit.before, last+1) // a purge must end although messages keep arriving
	})
	var first *queue.PageCopy // the first page, if the limit lies within it
	var content pageContent
	for n := 0; !limit.reached; removed += int64(n) {
		if first != nil {
			content = new(pageReader).readStreamPage(ctx, s, first)
			s.e.pager.unpinPages(first)
			if content.err != nil && !errors.Is(content.err, ErrPageLost) {
				return removed, content.err
			}
		}
		b := s.e.borrowBatch()
		s.update(b, func(r recordEdit) { n, first, err = s.trimOnce(r, &limit, first, content) })
		b.release()
		if err != nil {
			return removed, err
		}
	}
	return removed, nil
}

// trimOnce does one step of trimStream. read is nil, or the page whose content is given. If the step needs the content of a page,
// it returns that page, pinned.
func (s *Session) trimOnce(r recordEdit, limit *streamLimit, read *queue.PageCopy, content pageContent) (removed int, unread *queue.PageCopy, err error) {
	e := s.e
	if !s.isReadable(r.sessionView) {
		return 0, nil, errStreamMoving
	}
	if e.durable.store.Refused() > 0 { // a revoked message would keep the later ones from being paged out
		r.discard(func(p *slot) bool { return p.Msg.Outcome.Load() == message.Revoked })
	}
	n, total := r.queueSize()
	if first, _ := r.offsets(); n == 0 || !limit.removes(first, r.oldest(), total) {
		limit.reached = true
		return 0, nil, nil
	}
	pages, tail := r.streamParts()
	if len(pages) == 0 {
		for bytes := total; removed < min(tail.Len(), trimStep) && limit.removes(tail.At(removed).Seq, tail.At(removed).At, bytes); removed++ {
			bytes -= int64(tail.At(removed).Msg.Size())
		}
		s.stream.noteRemoved(r, tail.At(removed-1).Seq)
		r.removeFirst(removed, func(*slot) bool { return true })
		limit.reached = removed < trimStep
		return removed, nil, nil
	}
	if gone := limit.pagesBeyond(pages, total); len(gone) > 0 {
		s.stream.noteRemoved(r, gone[len(gone)-1].Last)
		return r.dropFirstPages(gone), nil, nil
	}
	p := pages[0]
	if read == nil || read.Of != p || !read.IsCurrent() || content.err != nil {
		return 0, e.pager.pinPage(p), nil
	}
	var v pagefile.Body
	entries, size := content.entries, 0
	for ; removed < len(entries); removed++ {
		x := &entries[removed]
		if !limit.removes(x.Seq, p.Oldest+(x.At-entries[0].At)*int64(time.Millisecond), total-int64(size)) {
			break
		}
		_ = v.Read(x.Body) // pager.read has checked it
		size += len(v.Topic) + len(v.Payload) + len(v.Properties)
	}
	limit.reached = removed < len(entries)
	if removed == 0 {
		return 0, nil, nil
	}
	s.stream.noteRemoved(r, entries[removed-1].Seq)
	r.dropEntries(p, int32(removed), int32(size), entries[removed:])
	return removed, nil, nil
}

// pagesBeyond returns the first pages of a stream of the given size that the limit removes as a whole.
func (l *streamLimit) pagesBeyond(pages []*page, bytes int64) []*page {
	n := 0
	for ; n < min(len(pages), maxPagesPerChange); n++ {
		newest := int64(math.MaxInt64) // only the next page bounds the age of a page's last message
		if n+1 < len(pages) {
			newest = pages[n+1].Oldest
		}
		if bytes -= int64(pages[n].Bytes); !l.removes(pages[n].Last, newest, bytes+1) {
			break
		}
	}
	return slices.Clone(pages[:n])
}

// noteRemoved stages that messages up to offset are being removed. It precedes the removal, so that no crash hides a gap from
// readers.
func (st *stream) noteRemoved(r recordEdit, offset uint64) {
	if offset > st.Removed {
		st.Removed = offset
		r.save()
	}
}
