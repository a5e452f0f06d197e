package engine

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/fair"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/internal/spaceplan"
)

// Nodes tell each other what the tenants with quotas use, so that a client is admitted without a call. A report lasts only as long
// as its link's connection, and a guest makes none. The usage of a lost or unreachable node therefore stops counting within seconds.

const (
	// usageInterval is the shortest time between two exchanges.
	usageInterval = int64(250 * time.Millisecond)
	// confirmTime is how long the cluster must be above a quota before that drops a message or refuses an existing session. In that
	// time each report is renewed or its link is closed, so the excess is neither outdated nor the result of a move.
	confirmTime = int64(5 * time.Second)
)

// The values in a node's report about itself, which has the name "".
const (
	nodeServes  = iota // 1 unless it is draining
	nodeMissing        // see space.missing
)

// usageExchange is the state of that exchange.
type usageExchange struct {
	running task
	dueAt   atomic.Int64
	closed  atomic.Int64 // counts the link connections that have ended

	// Used by the task only.
	nodes   int64 // the most nodes that have reported at one time, including this one
	ranAt   int64
	reports bool // the peers have reports of this node
}

// tickUsage starts an exchange if one is due.
func (l *links) tickUsage(now int64) {
	e, x := l.e, &l.usage
	due := x.dueAt.Load()
	if e.guest == nil && now >= due && (due != 0 || e.tenants.limited.Load() || e.space.missing.Load() > 0) {
		x.running.start()
	}
}

// exchangeUsage passes the peers' reports to the tenants, and tells the peers what has changed on this node.
func (l *links) exchangeUsage() (unfinished bool) {
	e, x := l.e, &l.usage
	began := e.time()
	own, serving, nodes := map[string]quotaUsage{}, int64(1), int64(1)
	if missing := e.space.missing.Load(); missing > 0 || e.tenants.limited.Load() {
		own[""] = quotaUsage{nodeServes: int64(flagIf(!e.draining.Load(), 1)), nodeMissing: missing}
	}
	reports := map[string][]quotaUsage{}
	l.mu.Lock()
	conns, closed := l.conns, x.closed.Load()
	for _, c := range conns {
		for name, u := range c.link.usage {
			reports[name] = append(reports[name], u)
		}
		if _, reported := c.link.usage[""]; !reported && !c.session.link.guest.Load() {
			serving++ // it may be about to learn of the first quota, and its part must not be shared out meanwhile
		}
	}
	l.mu.Unlock()
	for _, u := range reports[""] {
		nodes, serving = nodes+1, serving+u[nodeServes]
	}
	x.nodes = max(x.nodes, nodes)
	serving = min(serving, x.nodes)
	complete := len(reports[""]) == len(conns) && l.areAllConnected()
	for name, t := range e.tenants.all() {
		d := t.definition.Load()
		if !d.hasQuota() {
			t.others.Store(nil)
			continue
		}
		u, retained := t.ownUsage(e, began-x.ranAt)
		o := &otherNodes{reports: reports[name], nodes: x.nodes, serving: serving, complete: complete}
		o.summarize(t, d, u, retained, began)
		o.epoch = closed<<8 + o.sum[usageMeasured]
		t.others.Store(o)
		own[name] = u
	}
	if x.ranAt = began; x.reports || len(own) > 0 {
		l.sendUsage(conns, own)
	}
	if x.reports = len(own) > 0; x.reports {
		x.dueAt.Store(began + min(max(usageInterval, 20*(e.time()-began)), confirmTime/2))
	} else {
		x.dueAt.Store(0)
	}
	return false
}

// ownUsage returns this node's report about t, and the size of its retained messages. elapsed is the time since the last call.
func (t *tenant) ownUsage(e *Engine, elapsed int64) (u quotaUsage, retained int64) {
	if s := t.space.Stored(); s != nil {
		u[quotaStorage], u[usageFixed], u[usageMoved], u[usageMeasured], retained = s.Size, s.Fixed, s.Moved, 1, s.Retained
		u[usageClean] = s.Clean
	}
	u[quotaConnections], u[quotaSessions], u[quotaSubscriptions] = e.sessions.usageOf(t)
	if in := t.messagesIn.Load(); t.definition.Load().PublishLimit.Limited() {
		u[quotaPublish] = int64(float64(in-t.reportedIn) * rateScale * float64(time.Second) / float64(max(elapsed, usageInterval)))
		t.reportedIn = in
	}
	return u, retained
}

// rateScale is the factor by which a report multiplies messages per second, because a limit can be a fraction.
const rateScale = 1000

// summarize completes o from its reports and from own, which is this node's report.
func (o *otherNodes) summarize(t *tenant, d *Tenant, own quotaUsage, retained, now int64) {
	var rates []fair.Holder
	for _, u := range o.reports {
		for i, n := range u {
			o.sum[i] += n
		}
		rates = append(rates, fair.Holder{Size: u[quotaPublish]})
	}
	own[quotaStorage] += retained
	for q := range quotaKinds {
		if _, limit := o.limits(d, q); limit == 0 || own[q]+o.sum[q] <= limit {
			t.exceededAt[q] = 0
		} else if t.exceededAt[q] == 0 {
			t.exceededAt[q] = now
		} else {
			o.confirmed[q] = now-t.exceededAt[q] >= confirmTime
		}
	}
	o.publishShare = float64(o.nodes) / float64(o.serving)
	if rate := int64(min(d.PublishLimit.Rate*rateScale, 1<<50)); d.ClusterScope {
		o.publishShare = float64(fair.Room(rate, rates)+1) / float64(rate+1)
	}
}

// sendUsage tells each peer how own differs from what it was told before.
func (l *links) sendUsage(conns []*Conn, own map[string]quotaUsage) {
	b := l.e.borrowBatch()
	defer b.release()
	l.sending.Lock()
	defer l.sending.Unlock()
	for _, c := range conns {
		if !c.link.routes.HasBegun() {
			continue
		}
		var names []string
		for name, u := range own {
			if told, known := c.link.toldUsage[name]; !known || told != u {
				names = append(names, linkproto.Usage(name, slices.Clone(u[:])))
			}
		}
		for name := range c.link.toldUsage {
			if _, exists := own[name]; !exists {
				names = append(names, linkproto.Usage(name, nil))
			}
		}
		c.sendRequest(b, names, routesync.Request{})
		c.link.toldUsage = own
	}
}

// handleUsage handles a report of the peer of c. It returns false if name is none.
func (l *links) handleUsage(c *Conn, name string) bool {
	tenant, values, ok := linkproto.ParseUsage(name)
	if !ok {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.link.usage == nil {
		c.link.usage = map[string]quotaUsage{}
	}
	var u quotaUsage
	if copy(u[:], values) > 0 {
		c.link.usage[tenant] = u
	} else {
		delete(c.link.usage, tenant)
	}
	return true
}

// outageUsage says whose messages are queued for a node that is down. It is guarded by the link session's mu.
type outageUsage struct {
	tenants map[string]footprint // by topic prefix; it still includes the messages that have expired
	sum     footprint
	scanned uint64 // tenants covers the deliveries up to this sequence number
}

// outageUsage returns the current division of the queue of the link session s, which v reads. Each delivery is examined only once per outage. It is empty
// while the link is connected.
func (s *Session) outageUsage(v sessionView) outageUsage {
	if s.conn.Load() != nil || !s.e.tenants.exist() {
		return outageUsage{}
	}
	u := &s.link.outage.usage
	for p := range v.after(u.scanned) {
		t := s.e.tenants.ofTopic(p.Msg.Topic)
		if t == nil || p.Seq == 0 {
			continue
		}
		if u.tenants == nil {
			u.tenants = map[string]footprint{}
		}
		f, own := slotFootprint(p), u.tenants[t.topics]
		f.Fixed, f.Messages = f.Disk, 1
		own.Add(f)
		u.sum.Add(f)
		u.tenants[t.topics] = own
	}
	u.scanned = v.newest()
	if st := v.status(); int64(st.queued+st.inflight) < u.sum.Messages-u.sum.Messages/8 { // many have expired
		*u = outageUsage{}
		return s.outageUsage(v)
	}
	return *u
}

// queuedForTenants returns the tenants of outageUsage, which are valid only as long as v.
func (s *Session) queuedForTenants(v sessionView) map[string]footprint {
	return s.outageUsage(v).tenants
}

// refusalOfQueue is Session.refusal for the link session s. While its node is down, each tenant has its own part of the queue, and so
// have all other clients together.
func (s *Session) refusalOfQueue(topic string, size int) (refusal, limit) {
	if s.conn.Load() != nil || !s.e.tenants.exist() {
		return s.refusal(size)
	}
	t := s.e.tenants.ofTopic(topic)
	var own footprint
	var total int64
	s.view(func(v sessionView) {
		u := s.outageUsage(v)
		_, bytes := v.queueSize()
		if total = int64(bytes); t != nil {
			own = u.tenants[t.topics]
		} else {
			own.Disk = total - u.sum.Disk
		}
	})
	if !fair.Admits(min(s.linkLimit(), spaceplan.UnlimitedDisk), total, 0, own.Disk) {
		return refusing, limitLink
	}
	if t == nil {
		return s.refusal(size)
	}
	g, quota := s.e.space.limitsOf(t.topics), t.definition.Load().MaxStorage
	switch {
	case own.Disk > 0 && own.Disk >= g.Disk.Level, quota > 0 && own.Disk >= quota-quota/8:
		return refusing, limitShare
	case own.Memory >= g.Memory.Level:
		return refusing, limitMemory
	}
	return accepting, ""
}
