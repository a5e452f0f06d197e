package engine

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// lostConnections are the clients that were connected when the previous process crashed, or when a node was lost, until
// they are reported.
//
// mu guards the queue, the records and the offers. A record is listed and staged under one hold of mu, so a rewrite of the journal
// cannot miss it. Only the mutex of the store and leaf locks are taken under it.
type lostConnections struct {
	e          *Engine
	unreported atomic.Bool  // ReportLostConnections has work to do
	pending    atomic.Int64 // connections that are queued or being reported
	lateLog    loglimit.Limiter

	mu      sync.Mutex
	queue   []*lostConnection          // connections that no worker has taken yet
	workers int                        // goroutines that take from queue
	records map[uint64]*StoredSession  // the stored records of all connections, offers and waiting wills, by number
	offers  map[string]*lostConnection // by token; see guest_handover.go
}

type lostConnection struct {
	client  ClientInfo
	fence   Fence
	willOf  *Session       // if set, there is nothing to report, and only the held will of this session is to be released
	record  *StoredSession // nil for a persistent session, which has its own will
	will    *will          // of the record, or nil
	removed chan struct{}  // closed by lostConnections.remove
	token   string         // set once a guest has offered the record to its host

	started  atomic.Bool // a worker has taken it
	finished atomic.Bool // lostConnections.finish has been called
}

// add registers a lost connection or an offer. l.mu is held, or the engine is being restored.
func (l *lostConnections) add(lost *lostConnection) {
	if x := lost.record; x != nil {
		l.addRecord(x)
		if x.isOffer() {
			l.offers[x.Arrival.Token] = lost
			return
		}
	}
	lost.removed = make(chan struct{})
	if x := lost.record; x != nil && x.Will != nil {
		w := restoredWill(x.Will)
		w.clientID, w.connection, w.record, w.lost = x.ClientID, lost.client.Connection, x, lost
		lost.will = w
		l.e.waitingWills.enterRecovered(w)
	}
	l.e.cluster.addLost(lost)
	l.queue = append(l.queue, lost)
	l.pending.Add(1)
	l.unreported.Store(true)
}

// addRecord makes Rewrite keep the record x. l.mu is held, or the engine is being restored.
func (l *lostConnections) addRecord(x *StoredSession) {
	if l.records == nil {
		l.records, l.offers = map[uint64]*StoredSession{}, map[string]*lostConnection{}
	}
	l.records[x.Number] = x
}

// addRestored notes the connection of a restored record or persistent session.
func (l *lostConnections) addRestored(b *Batch, x *StoredSession) {
	e := l.e
	zone, _ := cutProof(x.Zone)
	lost := &lostConnection{fence: x.Fence, client: ClientInfo{
		ClientID: x.ClientID, Username: x.Username, HasUsername: x.HasUsername, CleanStart: x.CleanStart, Zone: zone,
	}}
	if x.Will != nil && x.Will.Author != nil {
		lost.client = x.Will.describeAuthor()
	}
	lost.client.Connection = e.sessions.numberRestored(x.Fence, b.wall())
	if x.isConnRecord() {
		lost.record = x
		e.durable.live.Add(sizeSession)
	}
	l.add(lost)
}

// rewrite is StoreClient.Rewrite for the records that are still to be reported.
func (l *lostConnections) rewrite() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for number, x := range l.records {
		l.e.durable.store.PutSession(number, x)
	}
}

// ReportLostConnections calls the ClientDisconnected hooks, with ReasonNodeDown, for the clients that were connected
// when the previous process crashed, and publishes the wills of those that had no persistent session.
//
// Call it after adding hooks and authorizers and before accepting connections, so that these events precede those of
// clients that reconnect. Otherwise Run or Advance calls it. Each connection is reported once. In a cluster it works in
// the background, and a client that returns has its connection reported first.
func (e *Engine) ReportLostConnections() {
	e.lostConns.reportAll()
}

func (l *lostConnections) reportAll() {
	e := l.e
	if !l.unreported.Load() || !l.unreported.Swap(false) {
		return
	}
	if e.homes.registry() != nil || e.guest != nil {
		l.startReports()
		return
	}
	l.mu.Lock()
	queue := l.queue
	l.queue = nil
	l.mu.Unlock()
	for _, lost := range queue {
		l.finish(lost, true)
	}
}

// finish reports a lost connection if report is set, and removes it, which happens later if its will has to wait. Only the first call has
// an effect. The workers get their claims in any order, so a report includes the client's earlier wills.
func (l *lostConnections) finish(lost *lostConnection, report bool) {
	if report && l.e.guest == nil {
		for _, w := range l.e.waitingWills.release(lost) {
			l.finishOne(w.lost, true)
		}
	}
	l.finishOne(lost, report)
}

func (l *lostConnections) finishOne(lost *lostConnection, report bool) {
	e := l.e
	if e.halted.Load() || lost.finished.Swap(true) {
		return
	}
	b := e.borrowBatch()
	defer b.release()
	wasConnected := lost.record == nil || lost.record.Connected
	switch {
	case lost.willOf != nil:
		lost.willOf.endHold(report)
		l.remove(lost)
	case lost.will == nil:
		if report && wasConnected {
			e.reportNodeDown(lost.client)
		}
		l.remove(lost)
	case !report:
		if lost.token == "" {
			e.dropLateWill(lost.client.ClientID)
		}
		l.remove(lost)
		b.endWill(lost.will)
	case e.closing.Load(): // lookups fail now, so leave the will to the next start
	default:
		b.resumeWill(lost.will)
		if wasConnected {
			e.reportNodeDown(lost.client)
		}
	}
}

// remove forgets a lost connection that has been reported, dropped or handed over.
func (l *lostConnections) remove(lost *lostConnection) {
	if lost.record != nil {
		l.endRecord(lost.record)
	}
	l.e.cluster.endLost(lost)
	l.pending.Add(-1)
	close(lost.removed)
}

// endRecordLocked removes the record of a lost connection, an offer or a waiting will. lostConnections.mu is held.
func (l *lostConnections) endRecordLocked(x *StoredSession) {
	e := l.e
	delete(l.records, x.Number)
	e.durable.live.Add(-sizeSession)
	if at := e.durable.store.EndSession(x.Number); x.Will != nil && e.replicated.Load() {
		e.durable.store.Want(at) // a will that a hook has consumed leaves no receipt
	}
}

// dropLateWill counts a will that would follow the messages of its client's next connection.
func (e *Engine) dropLateWill(clientID string) {
	e.count(MessagesDropped)
	if suppressed, ok := mayLog(&e.lostConns.lateLog, e.time()); ok {
		e.log.Warn("will dropped: its client has connected again while the will's node was unavailable", "clientid", clientID, loglimit.Key, suppressed)
	}
}

func (e *Engine) reportNodeDown(c ClientInfo) {
	e = e.hostEngine()
	hooks := e.hooks.Load()
	for _, h := range hooks.happened {
		h(ClientEvent{Kind: ClientLeft, Client: ClientName{c.ClientID, c.Username, c.HasUsername}, Peer: c.Peer, Reason: ReasonNodeDown})
	}
	for _, h := range hooks.clientDisconnected {
		h(c, ReasonNodeDown)
	}
}

// endRecord is endRecordLocked for a caller that holds no lock.
func (l *lostConnections) endRecord(x *StoredSession) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endRecordLocked(x)
}

// isOffer reports whether the connection record x still belongs to a guest.
func (x *StoredSession) isOffer() bool { return x.Arrival != nil && !x.Arrival.Sure }

// A session that ends with its connection is not persisted, so a crash would lose its will and its ClientDisconnected
// event. A connection record preserves both. It is stored as a session with an expiry interval of 0, and is never
// restored as a session.
//
// A will is committed before the CONNACK, except in a cluster without replication, where another node keeps it instead.
// All other records are written in the background, and only for connections that last, so they do not slow down a
// CONNECT.

// recordDelay is how long a connection lasts before it is recorded in the background.
const recordDelay = time.Second

// recordRetry is the time between two attempts to record a connection in a store that is full or failing.
const recordRetry = 5 * time.Second

// connRecord locates the record of a connection in the store. It is guarded by Conn.mu.
type connRecord struct {
	number uint64   // of the stored session; 0 if there is none
	at     Position // where it was last staged
}

func (r connRecord) stored() bool { return r.number != 0 }

// isConnRecord reports whether x is a connection record.
func (x *StoredSession) isConnRecord() bool { return x.Expiry == 0 && x.Departure == nil }

// beginRecord records a new connection if it needs that, or sets its timer to do so later.
func (c *Conn) beginRecord(b *Batch, hs *handshake) {
	if !c.needsRecord() {
		return
	}
	c.mu.Lock()
	withWill := c.recordedWill() != nil
	isRequired := withWill && c.awaitsQuorum(hs)
	c.recordDue = !withWill && len(b.e.hooks.Load().clientDisconnected) > 0
	if c.recordDue {
		b.e.setTimer(&c.timer, b.now+int64(recordDelay))
	}
	c.mu.Unlock()
	if isRequired || (withWill && !c.postponeRecord(b)) {
		b.stage(c.stageRecord(b))
	}
}

// updateRecord records the will that the client has just changed.
func (c *Conn) updateRecord(b *Batch) {
	if c.needsRecord() {
		b.stage(c.putRecord(b))
	}
}

func (c *Conn) needsRecord() bool {
	return c.l.e.durable.store != nil && c.ofClient() && !c.session.isPersistent()
}

// recordedWill returns the will that belongs in the record, or nil. c.mu is held.
func (c *Conn) recordedWill() *will {
	if w := c.will; w != nil && !w.local && (c.l.e.homes.registry() == nil || c.l.e.replicated.Load()) {
		return w
	}
	return nil
}

// postponeRecord reports whether the record of c has to wait, and then schedules another attempt. A store that is full or failing
// gets no new records, so that clients without a persistent session can still connect.
func (c *Conn) postponeRecord(b *Batch) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recordDue = !c.ended.Load() && !c.record.stored() && b.e.durable.cannotCommit()
	if c.recordDue {
		b.e.setTimer(&c.timer, b.now+int64(recordRetry))
	}
	return c.recordDue
}

// putRecord stages the record of c and returns its position, or 0 if it has not.
func (c *Conn) putRecord(b *Batch) Position {
	if c.postponeRecord(b) {
		return 0
	}
	return c.stageRecord(b)
}

// stageRecord is putRecord regardless of the store's state.
func (c *Conn) stageRecord(b *Batch) Position {
	s, du := c.session, &b.e.durable
	info := c.describe()
	fence := s.status().fence
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended.Load() {
		return 0
	}
	if !c.record.stored() {
		c.record.number = du.sessions.Add(1)
		du.live.Add(sizeSession)
	}
	x := &StoredSession{
		ClientID: s.clientID, Username: c.username, HasUsername: c.hasUsername, CleanStart: c.cleanStart, Zone: c.zone.Load().name,
		CreatedAt: s.createdAt, Connected: true, Fence: fence,
	}
	if w := c.recordedWill(); w != nil {
		x.Will = &StoredWill{Message: w.m, Author: &info}
	}
	c.record.at = du.store.PutSession(c.record.number, x)
	return c.record.at
}

// rewriteRecord is StoreClient.Rewrite for the record of c.
func (c *Conn) rewriteRecord(before Position) {
	c.mu.Lock()
	old := c.record.stored() && c.record.at <= before
	c.mu.Unlock()
	if old {
		c.Do(func(b *Batch) { c.putRecord(b) })
	}
}

// endRecord removes the record of a connection that has ended. It follows the publication of the will, so a crash in
// between cannot lose the will. The removal of a will is committed promptly, because a crash before that would publish it even after a normal DISCONNECT.
func (c *Conn) endRecord(b *Batch, hadWill bool) {
	c.mu.Lock()
	record := c.record
	c.record, c.recordDue = connRecord{}, false
	c.mu.Unlock()
	if !record.stored() {
		return
	}
	du := &b.e.durable
	du.live.Add(-sizeSession)
	if at := du.store.EndSession(record.number); hadWill {
		b.wanted = max(b.wanted, at)
	}
}
