package engine

import (
	"math"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// quota is one of the quotas of a tenant.
type quota int

const (
	quotaConnections quota = iota
	quotaSessions
	quotaSubscriptions
	quotaPublish
	quotaStorage
	quotaKinds
)

var quotaNames = [quotaKinds]string{"max_connections", "max_sessions", "max_subscriptions", "publish_limit", "max_storage"}

// reach raises the alarm of t, which then lasts until no quota has been reached for the alarm's lifetime. It takes only leaf locks.
func (t *tenant) reach(b *Batch, q quota) {
	if t.reachedUntil[q].Swap(b.now+int64(alarm.TenantQuota.Lifetime)) <= b.now {
		b.e.setTimer(&t.timer, b.now)
	}
}

// refuse counts a request that a quota does not allow, and returns its reason code.
func (t *tenant) refuse(b *Batch, q quota) packet.ReasonCode {
	t.rejected.Add(1)
	t.reach(b, q)
	return packet.QuotaExceeded
}

// noteStorage has the alarm name max_storage for as long as full is set. It takes only leaf locks.
func (t *tenant) noteStorage(e *Engine, full bool) {
	until := int64(0)
	if full {
		until = math.MaxInt64
	}
	if t.reachedUntil[quotaStorage].Swap(until) != until {
		e.setTimer(&t.timer, e.time())
	}
}

// fire brings the alarm up to date.
func (t *tenant) fire(b *Batch) {
	var reached []string
	next := deadlines{now: b.now}
	for q := range quotaKinds {
		if until := t.reachedUntil[q].Load(); until > b.now {
			reached = append(reached, quotaNames[q])
			next.due(min(until, b.now+int64(time.Hour)))
		}
	}
	if len(reached) == 0 || t.removed.Load() {
		b.e.alarms.Clear(alarm.TenantQuota.IDFor(t.name))
		return
	}
	b.e.alarms.Update(alarm.TenantQuota.NewFor(t.name, "the tenant has reached "+strings.Join(reached, ", ")+" on this node"))
	b.e.setTimer(&t.timer, next.next)
}

// checkTenant returns a failure code if the client's tenant, if any, is closed or has no room for it. s is the session of the
// client ID, or nil. A client that takes over its own connection or session needs no room. sessions.mu is held.
func (c *Conn) checkTenant(b *Batch, hs *handshake, s *Session) packet.ReasonCode {
	t, r := c.tenant, &b.e.sessions
	if t == nil {
		if c.ofClient() && b.e.tenants.of(hs.req.ClientID) != nil {
			hs.why = "a tenant with the prefix of the client ID was added during the login"
			return packet.NotAuthorized
		}
		return packet.Success
	}
	if t.isClosed() {
		hs.why = "the tenant " + t.name + " is being deleted"
		return packet.NotAuthorized
	}
	if limit := t.definition.Load().MaxSessions; limit > 0 && s == nil && r.sum(dimSession, t.prefix) >= int64(limit) {
		hs.why = "the tenant " + t.name + " has reached max_sessions"
		return t.refuse(b, quotaSessions)
	}
	return c.checkConnections(b, hs, s)
}

// checkConnections is the part of checkTenant for max_connections.
func (c *Conn) checkConnections(b *Batch, hs *handshake, s *Session) packet.ReasonCode {
	t := c.tenant
	limit := t.definition.Load().MaxConnections
	if limit == 0 || s != nil && s.conn.Load() != nil || b.e.sessions.sum(dimConnected, t.prefix) < int64(limit) {
		return packet.Success
	}
	hs.why = "the tenant " + t.name + " has reached max_connections"
	return t.refuse(b, quotaConnections)
}

// precheckConnections applies max_connections before the session is fetched from another node, which would end a connection there.
func (c *Conn) precheckConnections(b *Batch, hs *handshake) packet.ReasonCode {
	if c.tenant == nil {
		return packet.Success
	}
	r := &b.e.sessions
	r.mu.RLock()
	defer r.mu.RUnlock()
	s, _ := r.tree.Get(hs.req.ClientID)
	return c.checkConnections(b, hs, s)
}

// reserveSubscription reports whether the tenant of s, if any, has room for one more subscription. It counts that subscription
// at once, so that concurrent requests cannot exceed the quota. indexSubs corrects the count. s.subMu is held.
func (e *Engine) reserveSubscription(b *Batch, s *Session) bool {
	t := e.tenants.of(s.clientID)
	if t == nil {
		return true
	}
	limit := t.definition.Load().MaxSubscriptions
	if limit == 0 {
		return true
	}
	r := &e.sessions
	r.mu.Lock()
	defer r.mu.Unlock()
	if current, _ := r.tree.Get(s.clientID); current != s { // it has ended
		return true
	}
	w := s.weights()
	r.tree.SetWeights(s.clientID, w)
	if r.sum(dimSubs, t.prefix) >= int64(limit) {
		t.refuse(b, quotaSubscriptions)
		return false
	}
	w[dimSubs]++
	r.tree.SetWeights(s.clientID, w)
	return true
}

// countSent adds the messages that c has written since the last call to its tenant's counter. c.mu is held.
func (c *Conn) countSent() {
	if n := uint32(c.sent.messages) - c.counted; n != 0 {
		c.counted += n
		c.tenant.messagesOut.Add(int64(n))
	}
}
