package engine

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// A takeover is a handover. The old connection handles the input that had reached this node at the first attempt, ends, and reports its end.
//
// Invariant: a client ID has at most one occupant. A connection occupies it from sessionTable.open until it has finished, which means that
// Conn.end has returned and no goroutine is handling its input. Neither sessionTable.open nor a move proceeds while there is an occupant. They
// wait on goroutines of their own, and nothing else waits.

const (
	// A socket that has received a packet within activeWindow gets closeGrace to end by itself. The new CONNECT may have overtaken its last
	// packets in a load balancer, and its last burst may exceed the socket's buffer. A half-open connection is silent for longer.
	activeWindow, closeGrace = time.Second, 250 * time.Millisecond
	// blockedInputTimeout is how long a pause may hold up the input of the old connection.
	blockedInputTimeout = 5 * time.Second
	// takeoverTimeout is when the new connection is refused. Only a hook or a rule that does not return takes that long.
	takeoverTimeout = 8 * time.Second

	// The input is polled at intervals that grow from the first of these to the second.
	minInputPoll, maxInputPoll = 100 * time.Microsecond, 50 * time.Millisecond
)

// takenOver is the end of a connection whose client has connected again [MQTT-3.1.4-2] [MQTT-3.1.4-3].
var takenOver = ending{reason: ReasonTakenOver, code: packet.SessionTakenOver}

// inputMarker is a Transport that can have input which it has not passed to Conn.Feed.
type inputMarker interface {
	// MarkInput returns a function that reports whether Feed has got all the input that had arrived before the call. It may return
	// nil if that is already so. Neither blocks.
	MarkInput() (isFed func() bool)
}

// takeover is the state of a connection that another one waits for.
type takeover struct {
	how      ending
	finished chan struct{} // closed when the connection finishes, unless it has done so before
}

// endingConns holds the occupants that have left their sessions. A client ID has at most one, and each postponed report is taken
// only once. mu is a leaf lock that guards both maps.
type endingConns struct {
	mu      sync.Mutex
	of      map[string]*Conn
	reports map[*Conn]endReport // those that Conn.end has postponed, and that nobody has taken

	postponed atomic.Int32 // the number of postponed reports that are not complete
}

func (t *endingConns) postpone(c *Conn, r endReport) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.reports == nil {
		t.reports = map[*Conn]endReport{}
	}
	t.reports[c] = r
	t.postponed.Add(1)
}

func (t *endingConns) takeReport(c *Conn) (endReport, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, ok := t.reports[c]
	delete(t.reports, c)
	return r, ok
}

// awaitReports waits until all postponed reports are complete. The error is that of ctx.
func (t *endingConns) awaitReports(ctx context.Context) error {
	if !pollUntil(ctx, func() bool { return t.postponed.Load() == 0 }) {
		return ctx.Err()
	}
	return nil
}

// add keeps c as the occupant of its client ID. sessions.mu is held.
func (t *endingConns) add(c *Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.of == nil {
		t.of = map[string]*Conn{}
	}
	t.of[c.session.clientID] = c
}

func (t *endingConns) remove(c *Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if id := c.session.clientID; t.of[id] == c {
		delete(t.of, id)
	}
}

// occupant returns the occupant of a client ID, or nil. s is its session, or nil.
func (r *sessionTable) occupant(clientID string, s *Session) *Conn {
	if s != nil {
		if c := s.conn.Load(); c != nil {
			return c
		}
	}
	return r.ending.unfinished(clientID)
}

// unfinished returns the ended connection of a client ID that has not finished yet, or nil.
func (t *endingConns) unfinished(clientID string) *Conn {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := t.of[clientID]; !c.hasFinished() {
		return c
	}
	return nil
}

// finish frees the client ID of a connection that has ended, unless the connection has a handler again.
func (c *Conn) finish() {
	switch activity := c.activity.Load(); {
	case activity&activeHandlers != 0:
		return
	case activity&reportPostponed != 0:
		c.reportPostponedEnd() // it is a handler, so it calls finish again
		return
	case c.activity.Or(connFinished)&connFinished != 0:
		return
	}
	if c.session != nil {
		c.countUnhandled()
		c.l.e.sessions.ending.remove(c)
	}
	if t := c.takeover.Load(); t != nil {
		close(t.finished)
	}
}

// hasFinished reports whether c has finished or is nil.
func (c *Conn) hasFinished() bool { return c == nil || c.activity.Load()&connFinished != 0 }

// beginTakeover makes c end once it has handled the input that has arrived. A silent connection finishes during the call. Only the first call
// has an effect, so further attempts do not restart the wait.
func (c *Conn) beginTakeover(b *Batch, how ending) {
	if !c.takeover.CompareAndSwap(nil, &takeover{how, make(chan struct{})}) || c.ended.Load() {
		return
	}
	if !c.ofClient() { // another node and a connector repeat what was not acknowledged
		c.end(b, how)
		return
	}
	if c.pause.Load() != nil {
		b.e.links.pace.wake()
	}
	isFed := c.markInput()
	isSilent := isFed == nil && !c.isActiveSocket() && c.isIdle() && c.cutOffInput()
	if isSilent || !b.e.workers.start(func() { c.endAfterInput(isFed) }) {
		c.end(b, how)
	}
}

// isReplaced reports whether a takeover has begun. The remaining input is finite and somebody waits for it, so it skips the pauses that only
// slow down a publisher. c may be nil.
func (c *Conn) isReplaced() bool { return c != nil && c.takeover.Load() != nil }

// isActiveSocket reports whether c gets closeGrace. Its takeover has begun.
func (c *Conn) isActiveSocket() bool {
	return c.isSocket() && !c.takeover.Load().how.skipsGrace && c.l.e.time()-c.lastSeen.Load() < int64(activeWindow)
}

func (c *Conn) isSocket() bool {
	_, ok := c.t.(closeDetector)
	return ok
}

func (c *Conn) markInput() (isFed func() bool) {
	if t, ok := c.t.(inputMarker); ok {
		return t.MarkInput()
	}
	return nil
}

// cutOffInput keeps c from handling further input, and reports whether it has handled the earlier input.
func (c *Conn) cutOffInput() bool {
	c.activity.Or(inputCutOff)
	return c.isIdle()
}

// endAfterInput is the part of beginTakeover that waits. isFed is the result of markInput.
func (c *Conn) endAfterInput(isFed func() bool) {
	e, t := c.l.e, c.takeover.Load()
	ctx, cancel := context.WithTimeout(e.ctx, blockedInputTimeout)
	defer cancel()
	isHandled := c.pollInput(ctx, isFed) && c.awaitOwnEnd(ctx) && c.pollInput(ctx, c.cutOffInput)
	if c.ended.Load() {
		return
	}
	b := e.borrowBatch()
	defer b.release()
	if isHandled || e.ctx.Err() != nil {
		c.end(b, t.how)
		return
	}
	b.counts[TakeoversForced]++
	if suppressed, ok := mayLog(&e.sessions.forcedLog, b.now); ok {
		e.log.Warn("client has reconnected: dropped the blocked input of its previous connection", "clientid", c.session.clientID,
			"peer", c.info.Peer, "waited", blockedInputTimeout, "messages", c.unhandled.Load(), loglimit.Key, suppressed)
	}
	how := t.how
	how.detail = "its last packets were dropped, because they were still blocked after " + blockedInputTimeout.String()
	c.end(b, how)
}

// awaitOwnEnd gives an active socket closeGrace, and then waits until the driver has passed on what has arrived. It returns false if the
// connection or ctx ends first.
func (c *Conn) awaitOwnEnd(ctx context.Context) bool {
	if !c.isActiveSocket() {
		return true
	}
	select {
	case <-c.takeover.Load().finished:
		return false
	case <-time.After(closeGrace):
	case <-ctx.Done():
	}
	return c.pollInput(ctx, c.markInput())
}

// pollInput waits until done returns true, unless it is nil. It returns false if the connection or ctx ends first.
func (c *Conn) pollInput(ctx context.Context, done func() bool) bool {
	for interval := minInputPoll; done != nil && !done(); interval = min(2*interval, maxInputPoll) {
		if c.ended.Load() || !periodic.Sleep(ctx, interval) {
			return false
		}
	}
	return true
}

// awaitFinish waits until c has finished, and returns false if that takes too long. c is nil, or its takeover has begun.
func (c *Conn) awaitFinish(ctx context.Context) bool {
	if !c.hasFinished() {
		select {
		case <-c.takeover.Load().finished:
		case <-time.After(takeoverTimeout):
		case <-ctx.Done():
		}
	}
	return c.hasFinished()
}

// takeOver continues with openSession when old, the occupant of the client ID, has finished. In a cluster, c keeps its claim meanwhile.
func (c *Conn) takeOver(b *Batch, hs *handshake, old *Conn) Next {
	how := takenOver
	how.skipsGrace = !c.isSocket()
	if !old.ended.Load() {
		hs.replaced = old
		how.keepSession = c.continues(old)
	}
	release := c.keepMemberships(old)
	old.beginTakeover(b, how)
	if old.hasFinished() {
		defer release(b)
		return c.openSession(b, hs)
	}
	return c.runBlocking(nil, func(ctx context.Context) func(*Batch) Next {
		finished := old.awaitFinish(ctx)
		abandoned := finished && c.isAbandoned(ctx, hs, true)
		return func(b *Batch) Next {
			defer release(b)
			code := c.recheckAfterTakeover(hs, finished)
			if code == packet.Success && !abandoned {
				return c.openSession(b, hs)
			}
			c.settle(b, hs, false)
			if abandoned {
				return c.endAbandoned(b)
			}
			return c.refuse(b, code)
		}
	})
}

// keepMemberships makes the session of old count as connected in its share groups until release is called, so that its keys do not pass
// to other members between the two connections.
func (c *Conn) keepMemberships(old *Conn) (release func(*Batch)) {
	if c.cleanStart || !c.ofClient() || old.ended.Load() {
		return func(*Batch) {}
	}
	s := old.session
	s.successors.Add(1)
	return func(b *Batch) {
		s.successors.Add(-1)
		if !s.isAttended() {
			s.updateMemberships(b)
		}
	}
}

// isAttended reports whether s has a connection whose client has not left, or is being handed over to a new one.
func (s *Session) isAttended() bool {
	c := s.conn.Load()
	return s.successors.Load() > 0 || (c != nil && !c.hasLeft())
}

// recheckAfterTakeover repeats those checks of a login whose results can change during the wait for the previous connection.
func (c *Conn) recheckAfterTakeover(hs *handshake, finished bool) packet.ReasonCode {
	id := hs.req.ClientID
	switch {
	case !finished:
		hs.why = "the messages of the client's previous connection are still being processed"
		return packet.ServerUnavailable
	case !c.ofClient():
		return packet.Success
	case c.bannedAs(id, c.username) || c.bannedFolded(hs):
		return packet.Banned
	case c.isOvertaken(id):
		hs.why = replacedLoginText
		return packet.ServerUnavailable
	}
	if hs.why = c.explainRevocation(id); hs.why != "" {
		return packet.NotAuthorized
	}
	return c.l.refusalCode()
}
