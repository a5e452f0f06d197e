package engine

import "time"

// A session that ends with its connection is not persisted, so a crash would lose its will and its ClientDisconnected
// event. A connection record preserves both. It is stored as a session with an expiry interval of 0, and is never
// restored as a session; see conn_lost.go.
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
