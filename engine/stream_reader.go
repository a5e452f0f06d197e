package engine

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/list"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// A reader copies the messages of a stream into the queue of its session, a few at a time, where they become ordinary deliveries.
// It is in one of three states, and only the owner of that state advances it:
//
//   - Parked, it waits for a connection or for room in the queue. Session.wakeReader continues it.
//   - Running, it has a goroutine that reads the stream.
//   - Live, it has reached the end of the stream, and the stream's tail hands it new messages.
//
// The invariant is that the session has been given exactly the matching messages below position.offset. A change of state does not
// move that position, so none can miss or repeat a message. The deliveries of a persistent session and the position after them are
// staged in one step, so a crash cannot do that either.

// reader is the state of a replay subscription. Its fields are guarded by Session.mu.
type reader struct {
	s      *Session    // immutable
	filter string      // immutable; without the prefix, and with the mountpoint
	first  string      // immutable; the name of the stream at its start
	owner  owner       // immutable
	ended  atomic.Bool // the subscription has been removed
	u      *sub
	position
	batch StreamBatch // what it has read and not yet queued; the messages may be shared with other readers
	place list.Node[*reader]
	ahead *prefetcher // set while it catches up

	parked  bool
	paused  bool  // it is parked, but not in the list, because its subscription is suspended
	unsaved bool  // it has queued QoS 0 messages since its position was staged
	savedAt int64 // when that was
	unread  int64 // its distance from the end of the stream, including the messages that do not match
}

// sessionReaders holds the readers of a session. It is guarded by Session.mu.
type sessionReaders struct {
	all    map[*reader]struct{}
	parked list.List[*reader]
	unread int64 // the sum of reader.unread

	// While other messages keep the queue long, the readers take turns with them; see Session.replayLimit.
	turn    queue.Limit // what they may still add in this turn
	through int64       // Session.enqueued after their newest delivery
}

// The user properties of a replayed message.
const (
	propertyOffset = "lacewing-offset"
	propertyTime   = "lacewing-time"
	propertyGap    = "lacewing-gap"
)

// startReader makes u a replay subscription. s.mu is held, or s is not yet shared.
func (s *Session) startReader(u *sub, at *position) {
	_, filter, _ := topic.CutReplay(u.Filter)
	u.reader = &reader{s: s, filter: filter, first: at.name, owner: owner{sessionView{s}.group(), s.clientID}, u: u, position: *at}
	if s.readers == nil {
		s.readers = &sessionReaders{all: map[*reader]struct{}{}}
	}
	s.readers.all[u.reader] = struct{}{}
	u.reader.park()
}

// attachReader gives u the reader of old, the subscription that it replaces, or else a new one at the given position. It returns false
// if that is not possible, because old has changed since the position was found unnecessary or was fetched. s.subMu is held.
func (s *Session) attachReader(u, old *sub, at *position) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old != nil && old.reader != nil {
		u.reader, old.reader.u = old.reader, u
	} else if old == nil && at != nil {
		s.startReader(u, at)
	}
	return u.reader != nil
}

// endReader forgets the reader of a removed subscription. s.mu is held.
func (s *Session) endReader(r *reader) {
	if r.parked {
		s.readers.parked.Remove(&r.place)
	}
	delete(s.readers.all, r)
	r.parked = false
	r.dropBatches()
	r.noteStreamEnd(0)
}

// noteStreamEnd updates r.unread from the offset of the stream's end. Session.mu is held.
func (r *reader) noteStreamEnd(end uint64) {
	unread := int64(end - min(end, r.offset))
	r.s.readers.unread += unread - r.unread
	r.unread = unread
}

// dropBatches frees what r has read and not yet queued. Session.mu is held.
func (r *reader) dropBatches() { r.batch, r.ahead = StreamBatch{}, nil }

// countReader counts a reader that has been added (d = 1) or removed (d = -1).
func (t *streamTable) countReader(r *reader, d int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.total += int(d)
	t.e.space.replays.add(r.owner, "", amount{n: d})
	key := readerKey{r.filter, r.first}
	t.readers[key] += d
	if t.readers[key] == 0 {
		delete(t.readers, key)
	}
}

// readerKey is the filter of a reader, and a stream that has covered it.
type readerKey struct{ filter, stream string }

// streamOf returns the stream to read: the one that covers the filter, or else the previous one, whose filters have been narrowed.
// A stream that does not allow replay counts as not defined, so its readers wait.
func (t *streamTable) streamOf(k readerKey) (name string, defined bool) {
	if name, covered := t.e.Streams().Covering(k.filter); covered {
		k.stream = name
	}
	return k.stream, t.e.Streams().AllowsReplay(k.stream)
}

// isOver reports whether r will deliver nothing more. Session.mu is held.
func (r *reader) isOver() bool { return r.ended.Load() || r.s.dead }

// park has r wait for a connection or for room. Session.mu is held.
func (r *reader) park() {
	if r.paused = r.u.isSuspended(); r.paused || r.s.conn.Load() == nil {
		r.dropBatches()
	}
	if !r.isOver() && !r.paused {
		r.parked = true
		r.s.readers.parked.Push(&r.place, r)
	}
}

// unpause lets Session.wakeReader find r again, unless its subscription is still suspended. Session.mu is held.
func (r *reader) unpause() {
	if r.paused {
		r.park()
	}
}

// detachReaders frees the memory of the readers of a session that is now offline, and stages their positions. s.mu is held.
func (s *Session) detachReaders() {
	for r := range s.readers.all {
		r.dropBatches()
		if r.unsaved {
			r.save()
		}
	}
}

// save stages the position of r. Session.mu is held.
func (r *reader) save() {
	s := r.s
	if d := s.persisted.Load(); d != nil && !r.isOver() {
		d.last = s.e.durable.store.PutSubscription(d.number, r.u.record())
	}
	r.unsaved, r.savedAt = false, s.e.time()
}

// A position that has moved without a stored delivery is staged now and then. Losing it repeats QoS 0 messages, or else only
// the search.
const unsavedInterval, idleSaveInterval = int64(time.Second), int64(time.Minute)

// saveIfDue calls save if enough time has passed. Session.mu is held.
func (r *reader) saveIfDue(now int64) {
	if age := now - r.savedAt; age >= idleSaveInterval || r.unsaved && age >= unsavedInterval {
		r.save()
	}
}

// The length and size up to which readers fill a queue, and the most that they add to a longer one in a turn.
const (
	replayQueueLen, replayQueueBytes = 256, 256 << 10
	replayTurnLen, replayTurnBytes   = 16 << 10, 4 << 20
)

// replayLimit returns how far readers may fill the queue of s, and whether it is worth waking one. s.mu is held.
//
// They keep a short queue filled to at most half of its limit. If other messages make it longer, the readers get a turn whenever their
// own deliveries have left it. In a turn, they add as much as is queued, but take at most half of the room that is left. They thus
// get about half of the deliveries, and never fill the queue.
func (s *Session) replayLimit(z *Zone) (limit queue.Limit, open, due bool) {
	if s.conn.Load() == nil || s.isStub() || s.holdsBack() {
		return limit, false, false // after a move, earlier deliveries may still be on their way
	}
	own, x, n, bytes := s.limit(z), s.readers, s.queue.Len(), s.queue.Bytes()
	// within limits want to half of the room that a queue of the given length and size has left.
	within := func(want queue.Limit, n int, bytes int64) queue.Limit {
		if own.Len > 0 {
			want.Len = min(want.Len, (own.Len-n)/2)
		}
		if own.Bytes > 0 {
			want.Bytes = min(want.Bytes, (own.Bytes-bytes)/2)
		}
		return want
	}
	limit = within(queue.Limit{Len: replayQueueLen, Bytes: replayQueueBytes}, 0, 0)
	limit.Len, limit.Bytes = max(limit.Len, 1), max(limit.Bytes, 1)
	pressed := s.e.memoryPressure() != MemoryNormal
	if pressed {
		limit.Len = 1
	}
	switch {
	case n <= limit.Len/2 && bytes <= limit.Bytes/2:
		x.turn = queue.Limit{}
		return limit, true, true
	case pressed || int(s.queue.Head().Priority()) > z.DefaultPriority && z.QueuePriorities != nil: // theirs would not leave in order
		x.turn = queue.Limit{}
	case s.enqueued-int64(n) >= x.through:
		x.turn = queue.Limit{Len: min(n, replayTurnLen), Bytes: min(max(bytes, replayQueueBytes), replayTurnBytes)}
	}
	if x.turn = within(x.turn, n, bytes); x.turn.Len > 0 && x.turn.Bytes > 0 {
		return queue.Limit{Len: n + x.turn.Len, Bytes: bytes + x.turn.Bytes}, true, true
	}
	return limit, true, false
}

// wakeReader continues the first parked reader of s if the queue has room for it. That reader then calls it again. s.mu is held.
func (s *Session) wakeReader() {
	parked := &s.readers.parked
	if parked.Empty() {
		return
	}
	if _, _, due := s.replayLimit(s.policy()); due {
		r := parked.First()
		parked.Remove(&r.place)
		r.parked = false
		s.e.workers.start(r.run)
	}
}

// The pause after a failure doubles up to maxReaderRetry.
const maxReaderRetry = time.Second

// run is the goroutine of a running reader. It ends when the reader is parked or live.
func (r *reader) run() {
	e := r.s.e
	t := &e.streams
	for retry, end := streamRetry, uint64(0); e.ctx.Err() == nil; {
		at, running, err := r.deliver()
		if !running {
			return
		}
		name, defined := t.streamOf(readerKey{r.filter, at.name})
		switch {
		case err != nil:
		case !defined:
			err = ErrNoStream
		case at.last > 0:
			err = r.goBack(e.ctx, name, at)
		case end == 0:
			end, err = r.fetch(e.ctx, name, at)
		case t.joinTail(r, name, at, end):
			return
		default:
			end, err = 0, pause(e.ctx)
		}
		if err == nil {
			retry = streamRetry
			continue
		}
		if !errors.Is(err, ErrStreamUnavailable) && !errors.Is(err, ErrNoStream) && !errors.Is(err, ErrStore) { // reported elsewhere
			t.logFailure("cannot read a stream for a subscriber", name, err)
		}
		periodic.Sleep(e.ctx, retry) // the loop checks the context
		retry, end = min(2*retry, maxReaderRetry), 0
	}
}

// stepsPerWrite is how often deliver calls queueSome before it releases the session and writes the output.
const stepsPerWrite = 8

// deliver queues the batch of a running reader, and returns its position. running is false if it has been parked instead.
func (r *reader) deliver() (at position, running bool, err error) {
	s := r.s
	for {
		b := s.e.borrowBatch()
		s.mu.Lock()
		if len(r.batch.Messages) > 0 {
			if _, allowed := s.e.streams.streamOf(readerKey{r.filter, r.name}); !allowed { // replay was turned off after the read
				r.dropBatches()
			}
		}
		progress, err := r.queueSome(b)
		for steps := 1; steps < stepsPerWrite && progress && len(r.batch.Messages) > 0; steps++ {
			progress, err = r.queueSome(b)
		}
		done := len(r.batch.Messages) == 0
		running = !r.isOver() && !r.u.isSuspended() && s.conn.Load() != nil && (done || progress || err != nil)
		at = r.position
		if !running {
			r.park()
		}
		s.wakeReader()
		s.mu.Unlock()
		b.fireHooks()
		b.release()
		if done || !running || err != nil {
			return at, running, err
		}
	}
}

// readMemory is the memory that the readers which are catching up may use for their batches together.
const readMemory = 32 << 20

// fetch reads the next batch of a running reader. If that reaches the end of the stream, it returns the offset of the end.
func (r *reader) fetch(ctx context.Context, name string, at position) (end uint64, err error) {
	t := &r.s.e.streams
	readers := max(t.countReaders(), 1)
	q := StreamQuery{Filters: []string{r.filter}, From: at.offset, MaxBytes: min(max(readMemory/readers, 4<<10), maxFetchBytes)}
	if at.since != 0 {
		q.Since, q.Limit = time.Unix(0, at.since), 1 // it selects only the first message
	}
	r.s.mu.Lock()
	ahead := cmp.Or(r.ahead, new(prefetcher))
	r.ahead = nil
	r.s.mu.Unlock()
	batch, err := ahead.read(ctx, t, name, q, readers)
	if err != nil {
		return 0, err
	}
	r.s.mu.Lock()
	defer r.s.mu.Unlock()
	if originOf(batch.ID) != at.stream {
		r.restart(name, &batch)
		return 0, nil
	}
	r.batch = batch
	if !batch.End {
		r.ahead = ahead
		return 0, nil
	}
	if r.since != 0 && len(batch.Messages) == 0 && r.since <= t.e.timeline.Wall(t.e.time()) { // the next message is the first
		r.advance(batch.Next)
		r.since = 0
		r.save()
	}
	return batch.end, nil
}

// restart moves r to the start of the stream that has replaced its own. batch is from the new one. Session.mu is held.
func (r *reader) restart(name string, batch *StreamBatch) {
	r.position = position{name: name, stream: originOf(batch.ID), since: r.since}
	r.noteGap()
	r.save()
}

// goBack moves a running reader back by position.last matching messages, or to the oldest.
func (r *reader) goBack(ctx context.Context, name string, at position) error {
	q := StreamQuery{Filters: []string{r.filter}, To: at.offset, Backward: true, MaxPayload: 1}
	for end := false; at.last > 0 && !end && !r.ended.Load(); {
		q.Limit = at.last
		batch, err := r.s.e.streams.read(ctx, name, &q, 0)
		if err != nil {
			return err
		}
		if originOf(batch.ID) != at.stream { // the next fetch starts the new stream
			break
		}
		if n := len(batch.Messages); n > 0 {
			at.offset, at.last = batch.Messages[n-1].Offset, at.last-n
		}
		q.To, end = batch.Next, batch.End
	}
	r.s.mu.Lock()
	defer r.s.mu.Unlock()
	r.offset, r.last = at.offset, 0
	r.save()
	return nil
}

// advance moves the position of r, and notes a gap if it passes messages that are missing. Session.mu is held.
func (r *reader) advance(offset uint64) {
	if removed := r.batch.Removed; removed > 0 && r.offset <= removed && offset > removed {
		r.noteGap()
	}
	r.gap = r.gap || r.batch.hasGap(r.offset, offset) // the stream's home has counted it
	r.offset = max(r.offset, offset)
}

func (r *reader) noteGap() {
	if !r.gap {
		r.gap = true
		r.s.e.streams.countGap(r.name)
	}
}

// queueSome queues the first messages of the batch, as far as the queue has room, and reports whether it has taken any. Session.mu
// is held.
//
// With QoS 1 or 2 in a persistent session, one record has both the new deliveries and the new position, so a crash neither skips nor
// repeats a message.
func (r *reader) queueSome(b *Batch) (progress bool, err error) {
	s, u, du := r.s, r.u, &b.e.durable
	z, d := s.policy(), s.persisted.Load()
	limit, open, _ := s.replayLimit(z)
	hasMessages := len(r.batch.Messages) > 0 // an empty batch only advances the position, which needs no room
	if r.isOver() || u.isSuspended() || !open && hasMessages {
		return false, nil
	}
	stored := d != nil && u.QoS > 0
	if stored && hasMessages && du.store.Err() != nil && du.uncommitted() >= fullStoreLoad { // like loading, it uses the reserve
		return false, ErrStore
	}
	if stored && !s.queue.Full(limit, 0) && hasMessages {
		s.clearLoaded()
	}
	var change PageChange
	var loaded []*refMessage
	rest, tenantCreated := r.batch.Messages, b.e.tenants.of(s.clientID).created()
	// With more at a time, the queue would be reallocated after each step.
	for keep := max(len(rest)-longQueue, 0); len(rest) > keep && !s.queue.Full(limit, 0); rest = rest[1:] {
		x := &rest[0]
		if x.Offset < r.offset {
			continue
		}
		// The position passes x whether or not x is queued.
		r.advance(x.Offset)
		r.offset++
		isBeforeStart := x.At.UnixNano() < r.since && r.since != 0
		if isBeforeStart || x.At.Before(tenantCreated) { // a tenant gets nothing from before its creation
			continue
		}
		r.since = 0 // the start is found, and only the offsets count from here on
		skipsOwn := u.NoLocal && x.From == s.clientID
		if skipsOwn || u.parts().Excludes(x.Topic) {
			continue
		}
		sl := slot{IDs: u.ids, QoS: u.QoS, At: b.now, Flags: flagIf(x.Retain && u.RetainAsPublished, queue.Retain)}
		r.unsaved = true
		if !r.prepare(b, x, &sl) {
			continue
		}
		if stored {
			sl.Seq, sl.Flags = s.number(d), sl.Flags|flagIf(u.QoS == 2, queue.Loaded)
			du.assignNumber(sl.Msg)
			change.Load = append(change.Load, LoadedDelivery{Delivery: *recordOf(&sl, b), Message: &sl.Msg.Message})
			loaded = append(loaded, sl.Msg)
		}
		turn := &s.readers.turn
		turn.Len, turn.Bytes = turn.Len-1, turn.Bytes-int64(sl.Msg.Size())
		s.enqueue(b, sl, z)
		s.readers.through = s.enqueued
	}
	progress = len(rest) < len(r.batch.Messages)
	r.batch.Messages = rest
	end := r.batch.end
	if len(rest) == 0 {
		r.advance(r.batch.Next)
		r.batch = StreamBatch{}
	}
	if end != 0 { // otherwise nothing was read
		r.noteStreamEnd(end)
	}
	if len(loaded) > 0 {
		change.Session, change.Subscription = d.number, u.record()
		d.last = b.stage(b.e.pager.store.ChangePages(&change))
		s.noteLoaded(loaded, d.last)
		r.unsaved, r.savedAt = false, b.now
	}
	r.saveIfDue(b.now)
	if c := s.conn.Load(); c != nil && progress {
		s.pumpLocked(b, c)
	}
	return progress, nil
}

// prepare sets the message of the delivery sl to x. If that is too large for the client with the properties of a replayed message, it
// leaves them out. If it is too large even then, prepare drops it, notes a gap, and returns false. Session.mu is held.
func (r *reader) prepare(b *Batch, x *StreamMessage, sl *slot) bool {
	c := r.s.conn.Load()
	fits := func() bool {
		if c == nil || c.maxPacket == 0 {
			return true
		}
		b.fed.begin(b, &sl.Msg.Message, false)
		return !c.findsTooLarge(b, &b.fed, sl)
	}
	if sl.Msg = b.replayedMessage(x, true, r.gap); fits() {
		r.gap = false
		return true
	}
	sl.Msg.Unref()
	if sl.Msg = b.replayedMessage(x, false, false); fits() { // the next message reports an earlier gap
		return true
	}
	b.dropped(r.s, sl.Msg, DropTooLarge)
	sl.Msg.Unref()
	r.noteGap()
	return false
}

// replayedMessage returns x as a replayed message, with or without its position and the mark of a gap. The caller owns the reference.
func (b *Batch) replayedMessage(x *StreamMessage, position, gap bool) *refMessage {
	var digits [20]byte
	p := packet.Properties(b.properties[:0]).AddExceptUser(x.Properties, propertyOffset, propertyTime, propertyGap)
	if position {
		p = p.AddUser(propertyOffset, string(strconv.AppendUint(digits[:0], x.Offset, 10)))
		p = p.AddUser(propertyTime, string(strconv.AppendInt(digits[:0], x.At.UnixMilli(), 10)))
	}
	if gap {
		p = p.AddUser(propertyGap, "1")
	}
	m := x.Message
	b.properties, m.Properties = p, p
	b.adoptReceived(&m)
	if len(m.Payload) >= largePayload { // all live readers share it
		m.Properties = append([]byte(nil), p...)
		return (&refMessage{Message: m}).Ref()
	}
	return message.NewRef(&m, &b.spares)
}

// takeLive queues a batch that begins at the offset next for a live reader. If it does not fit, takeLive parks the reader with the rest
// and returns false.
func (r *reader) takeLive(next uint64, batch StreamBatch) (live bool) {
	s := r.s
	b := s.e.borrowBatch()
	defer b.release()
	defer b.fireHooks()
	s.mu.Lock()
	defer s.mu.Unlock()
	r.offset, r.batch = max(r.offset, next), batch
	for progress := true; progress && len(r.batch.Messages) > 0; {
		progress, _ = r.queueSome(b) // the reader meets the error again when it runs
	}
	live = len(r.batch.Messages) == 0
	if !live {
		r.park()
		s.wakeReader()
	}
	return live
}

// stayLive moves a live reader to the offset next. Unless its tail allows it to stay and it is still wanted, stayLive parks it and
// returns false.
func (r *reader) stayLive(next uint64, now int64, allowed bool) bool {
	s := r.s
	s.mu.Lock()
	defer s.mu.Unlock()
	r.offset = max(r.offset, next)
	r.saveIfDue(now)
	if allowed && !r.isOver() && s.conn.Load() != nil {
		return true
	}
	r.park()
	s.wakeReader()
	return false
}
