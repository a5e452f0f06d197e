package engine

import (
	"cmp"
	"math"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/spaceplan"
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

// quotaDims has the weights in the session table that the first quotas limit.
var quotaDims = [...]int{quotaConnections: dimConnected, quotaSessions: dimSession, quotaSubscriptions: dimSubs}

// quotaUsage is what a tenant uses on one node: a value for each quota, followed by those below. Other nodes are told these
// values, so their order is fixed, and a node ignores those that it does not know. quotaStorage includes neither retained messages
// nor clean sessions.
type quotaUsage [usageClean + 1]int64

const (
	usageFixed    = quotaKinds + iota // the part of quotaStorage that cannot be dropped
	usageMoved                        // see spaceplan.Storage.Moved
	usageMeasured                     // 1 if the storage has been measured
	usageClean                        // see spaceplan.Storage.Clean
)

// otherNodes is what a tenant uses on the other nodes, as they have last reported it. It is immutable.
type otherNodes struct {
	reports        []quotaUsage
	sum            quotaUsage
	nodes, serving int64            // all nodes, and those that are neither down nor draining; both include this one
	epoch          int64            // changes when a report of storage appears or disappears
	complete       bool             // every link is connected, and its peer reports
	confirmed      [quotaKinds]bool // the cluster has been above the quota for so long that the reports cannot be the cause
	publishShare   float64          // the factor by which this node multiplies the publish limit
}

var noOtherNodes = otherNodes{nodes: 1, serving: 1, publishShare: 1}

func (t *tenant) otherNodes() *otherNodes { return cmp.Or(t.others.Load(), &noOtherNodes) }

// limits returns what a quota allows on this node and in the whole cluster, or zeros. The nodes that serve clients share the quotas
// of those that do not. It returns zeros for quotaPublish; see publishLimit.
func (o *otherNodes) limits(d *Tenant, q quota) (onNode, inCluster int64) {
	n := [quotaKinds]int64{int64(d.MaxConnections), int64(d.MaxSessions), int64(d.MaxSubscriptions), quotaStorage: d.MaxStorage}[q]
	if n = min(n, spaceplan.UnlimitedDisk>>8); d.ClusterScope {
		return n, n
	}
	return (n*o.nodes + o.serving - 1) / o.serving, n * o.nodes
}

// admits reports whether t may have one more connection, session or subscription. returning says that the client already had a
// session somewhere. It may then be counted in a report, and which node it has reached must not matter. r.mu is held.
func (t *tenant) admits(r *sessionTable, q quota, returning bool) bool {
	o := t.otherNodes()
	onNode, inCluster := o.limits(t.definition.Load(), q)
	if inCluster == 0 {
		return true
	}
	here := r.sum(quotaDims[q], t.prefix)
	if returning {
		return here < inCluster && !o.confirmed[q]
	}
	return here < onNode && here+o.sum[q] < inCluster
}

// publishLimit returns this node's part of the publish limit of t.
func (t *tenant) publishLimit() RateLimit {
	l, share := t.definition.Load().PublishLimit, t.otherNodes().publishShare
	return RateLimit{Rate: l.Rate * share, Burst: l.Burst * share}
}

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
	where := " on this node"
	if t.definition.Load().ClusterScope {
		where = " in the cluster"
	}
	b.e.alarms.Update(alarm.TenantQuota.NewFor(t.name, "the tenant has reached "+strings.Join(reached, ", ")+where))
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
	c.returning = s != nil || hs.hadSession || hs.replaced != nil
	if hs.replaced != nil { // it takes the place of that connection
		return packet.Success
	}
	if s == nil && !t.admits(r, quotaSessions, c.returning) {
		hs.why = "the tenant " + t.name + " has reached max_sessions"
		return t.refuse(b, quotaSessions)
	}
	return c.checkConnections(b, hs, s, c.returning)
}

// checkConnections is the part of checkTenant for max_connections.
func (c *Conn) checkConnections(b *Batch, hs *handshake, s *Session, returning bool) packet.ReasonCode {
	t := c.tenant
	if t.admitsConnection(&b.e.sessions, s, returning) {
		return packet.Success
	}
	hs.why = "the tenant " + t.name + " has reached max_connections"
	return t.refuse(b, quotaConnections)
}

// admitsConnection reports whether max_connections allows a client whose local session is s, which may be nil. r.mu is held.
func (t *tenant) admitsConnection(r *sessionTable, s *Session, returning bool) bool {
	return s != nil && s.conn.Load() != nil || t.admits(r, quotaConnections, returning)
}

// precheckConnections applies max_connections before the session is fetched from another node, which would end a connection there.
// It is not known yet whether the client has a session, so it is assumed to have one.
func (r *sessionTable) precheckConnections(b *Batch, c *Conn, hs *handshake) packet.ReasonCode {
	if c.tenant == nil {
		return packet.Success
	}
	r.mu.RLock()
	defer r.mu.RUnlock()
	s, _ := r.tree.Get(hs.req.ClientID)
	return c.checkConnections(b, hs, s, true)
}

// resubscribeTime is how long after its login a returning client is taken to repeat the subscriptions of its previous session.
const resubscribeTime = int64(2 * time.Second)

// reserveSubscription reports whether the tenant of s, if any, has room for one more subscription. It counts that subscription
// at once, so that concurrent requests cannot exceed the quota. indexSubs corrects the count. s.subMu is held.
func (r *sessionTable) reserveSubscription(b *Batch, s *Session) bool {
	t := r.e.tenants.of(s.clientID)
	if t == nil || t.definition.Load().MaxSubscriptions == 0 {
		return true
	}
	c := s.conn.Load()
	returning := c != nil && c.returning && b.now-c.connectedAt < resubscribeTime
	r.mu.Lock()
	defer r.mu.Unlock()
	if current, _ := r.tree.Get(s.clientID); current != s { // it has ended
		return true
	}
	w := s.weights()
	r.tree.SetWeights(s.clientID, w)
	if !t.admits(r, quotaSubscriptions, returning) {
		t.refuse(b, quotaSubscriptions)
		return false
	}
	w[dimSubs]++
	r.tree.SetWeights(s.clientID, w)
	return true
}

// admitsSubscription reports whether the quota of t has room for another subscription.
func (r *sessionTable) admitsSubscription(t *tenant) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return t.admits(r, quotaSubscriptions, false)
}

// usageOf counts what the clients of t have on this node.
func (r *sessionTable) usageOf(t *tenant) (connections, sessions, subscriptions int64) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.sum(dimConnected, t.prefix), r.sum(dimSession, t.prefix), r.sum(dimSubs, t.prefix)
}

// countSent adds the messages that c has written since the last call to its tenant's counter. c.mu is held.
func (c *Conn) countSent() {
	if n := uint32(c.sent.messages) - c.counted; n != 0 {
		c.counted += n
		c.tenant.messagesOut.Add(int64(n))
	}
}

// countDropped counts n dropped deliveries for the tenant of a client, if it has one.
func (x *tenantTable) countDropped(clientID string, n int) {
	if t := x.of(clientID); t != nil {
		t.dropped.Add(int64(n))
	}
}
