package engine

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/engine/internal/spaceplan"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/fold"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
)

// Tenant is a customer whose clients are separate from all others. The engine stores their client IDs and usernames with the
// prefix NAME:, and their topics under the mountpoint $tenant/NAME/. The clients never see these prefixes.
//
// A quota of 0 means no limit. A quota never refuses a session or a message that comes from another node.
type Tenant struct {
	Name             string
	MaxConnections   int
	MaxSessions      int
	MaxSubscriptions int
	PublishLimit     RateLimit // for all of its clients together
	MaxStorage       int64     // in bytes
	Zone             string    // if not empty, replaces the listener's zone after the login, and the zone of existing sessions at once
	Deleting         bool      // its clients are refused, and its prefixes stay reserved; see Engine.PurgeTenant
	// ClusterScope applies the quotas to all linked engines together. Otherwise each of them grants the quotas to new clients and
	// messages, and sessions that move share the sum.
	ClusterScope bool
	WhenFull     WhenFull
	// Created is when the tenant was created. Its clients cannot replay earlier messages, which belong to a deleted tenant of that name.
	Created time.Time
}

// WhenFull says what the queues of a tenant do at its storage quota, at its share of the store, and at the limits of its zone.
type WhenFull byte

// The choices of a tenant.
const (
	WhenFullAsZone     WhenFull = iota // see Zone.RefuseWhenFull
	WhenFullDropOldest                 // the queue drops its oldest messages
	WhenFullRefuse                     // new QoS 1 and 2 messages are rejected
)

// zoneOrEmpty returns the zone of d, which may be nil.
func (d *Tenant) zoneOrEmpty() string {
	if d == nil {
		return ""
	}
	return d.Zone
}

func (d *Tenant) hasQuota() bool {
	return d.MaxConnections > 0 || d.MaxSessions > 0 || d.MaxSubscriptions > 0 || d.MaxStorage > 0 || d.PublishLimit.Limited()
}

// TenantUsage is what a tenant uses on one engine.
type TenantUsage struct {
	Name                                 string
	Connections, Sessions, Subscriptions int64
	Retained, StorageBytes               int64 // see Engine.Usage
	MessagesIn, MessagesOut              int64 // PUBLISH packets from and to its clients
	Rejected                             int64 // requests that a quota has refused
	RetainedBytes                        int64 // the part of StorageBytes of which every engine has a copy
	BytesIn, BytesOut                    int64 // of all packets from and to its clients
	Dropped                              int64 // deliveries to its clients that were dropped or have expired
}

// tenant is the engine's state for one Tenant. The methods that say so accept a nil tenant, which stands for all other clients.
type tenant struct {
	name       string
	prefix     string // NAME:
	topics     string // $tenant/NAME/
	added      time.Time
	mounting   mounting
	definition atomic.Pointer[Tenant]
	removed    atomic.Bool

	publishTokens                     sharedBucket
	messagesIn, messagesOut, rejected atomic.Int64
	bytesIn, bytesOut, dropped        atomic.Int64

	others     atomic.Pointer[otherNodes] // nil without links or quotas
	volatile   atomic.Int64               // see space.noteVolatile
	handedOver atomic.Int64               // bytes of all delayed messages that other nodes have handed over
	exceededAt [quotaKinds]int64          // since when the cluster is above each quota, or 0; used by the exchange only
	reportedIn int64                      // messagesIn at the last exchange; likewise

	space spaceplan.Tenant // changed with space.mu held, once the tenant is in the table

	reachedUntil [quotaKinds]atomic.Int64 // the instant until which each quota counts as reached
	timer        timer                    // updates the alarm
}

// own returns a stored client ID or username as the client knows it. t may be nil.
func (t *tenant) own(name string) string {
	if t == nil {
		return name
	}
	return strings.TrimPrefix(name, t.prefix)
}

// nameOrEmpty returns the name of t, which may be nil.
func (t *tenant) nameOrEmpty() string {
	if t == nil {
		return ""
	}
	return t.name
}

// created returns Tenant.Created of t, or the zero time if t is nil.
func (t *tenant) created() time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.definition.Load().Created
}

// isClosed reports whether the clients of t are refused.
func (t *tenant) isClosed() bool { return t.removed.Load() || t.definition.Load().Deleting }

// tenantTable holds the tenants by name. Readers take no lock, because each change replaces the map. A name keeps its *tenant for as
// long as it is defined. mu serializes the changes, which clear alarms, so a caller must hold no lock that a publication takes.
type tenantTable struct {
	mu     sync.Mutex
	byName atomic.Pointer[map[string]*tenant] // immutable; nil while there are no tenants

	limited, choosing, refusing atomic.Bool // some tenant has a quota, its own WhenFull, or WhenFullRefuse
}

// follow gives a guest the tenants of its host.
func (x *tenantTable) follow(host *tenantTable) {
	x.byName.Store(host.byName.Load())
	x.choosing.Store(host.choosing.Load())
	x.refusing.Store(host.refusing.Load())
}

func (x *tenantTable) exist() bool { return x.byName.Load() != nil }

func (x *tenantTable) all() map[string]*tenant {
	if m := x.byName.Load(); m != nil {
		return *m
	}
	return nil
}

// of returns the tenant whose prefix a stored client ID or username has, or nil.
func (x *tenantTable) of(name string) *tenant {
	if !x.exist() {
		return nil
	}
	return x.all()[tenantname.Prefix(name)]
}

// resembled is like of, but also accepts another spelling of the prefix, which a database may treat as the same.
func (x *tenantTable) resembled(name string) *tenant {
	if t := x.of(name); t != nil || !x.exist() {
		return t
	}
	return x.of(fold.Name(name))
}

// ofTopic returns the tenant that a topic, filter or mountpoint belongs to, or nil.
func (x *tenantTable) ofTopic(name string) *tenant {
	owner, _ := topic.TenantOf(name)
	return x.all()[owner]
}

// reserves reports whether a topic or filter is closed to clients without a tenant, unless they bypass the access rules.
func (x *tenantTable) reserves(name string) bool {
	if !x.exist() {
		return false
	}
	_, under := topic.TenantOf(name)
	return under
}

// SetTenants replaces the tenants. If any is invalid, it changes nothing. Lowering a quota disconnects nobody. To delete a tenant,
// set Deleting, call [Engine.PurgeTenant], and only then leave it out.
func (e *Engine) SetTenants(all []Tenant) error {
	return e.tenants.replace(e, all)
}

func (x *tenantTable) replace(e *Engine, all []Tenant) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	old, next := x.all(), make(map[string]*tenant, len(all))
	for _, d := range all {
		if err := tenantname.Check(d.Name); err != nil {
			return fmt.Errorf("%w: tenant name %.40q %w", ErrBadSetting, d.Name, err)
		}
		if next[d.Name] != nil {
			return fmt.Errorf("%w: tenant %q is defined twice", ErrBadSetting, d.Name)
		}
		if min(d.MaxConnections, d.MaxSessions, d.MaxSubscriptions) < 0 || d.MaxStorage < 0 || !(min(d.PublishLimit.Rate, d.PublishLimit.Burst) >= 0) {
			return fmt.Errorf("%w: the quotas of tenant %q must not be negative", ErrBadSetting, d.Name)
		}
		if d.WhenFull > WhenFullRefuse {
			return fmt.Errorf("%w: tenant %q has an unknown WhenFull", ErrBadSetting, d.Name)
		}
		t := old[d.Name]
		if t == nil {
			t = &tenant{name: d.Name, prefix: d.Name + tenantname.Separator, topics: topic.TenantPrefix + d.Name + "/", added: time.Now()}
			t.mounting.prefix, t.timer.Owner, t.space.Unmeasured = t.topics, t, d.MaxStorage > 0
		}
		next[d.Name] = t
	}
	for _, d := range all {
		if t := next[d.Name]; d.Zone != t.definition.Swap(&d).zoneOrEmpty() {
			e.applyZone(t)
		}
	}
	x.limited.Store(slices.ContainsFunc(all, func(d Tenant) bool { return d.hasQuota() }))
	x.choosing.Store(slices.ContainsFunc(all, func(d Tenant) bool { return d.WhenFull != WhenFullAsZone }))
	x.refusing.Store(slices.ContainsFunc(all, func(d Tenant) bool { return d.WhenFull == WhenFullRefuse }))
	if len(next) > 0 {
		x.byName.Store(&next)
	} else {
		x.byName.Store(nil)
	}
	for name, t := range old {
		if next[name] == nil {
			t.removed.Store(true)
			e.wheel.Stop(&t.timer)
			e.alarms.Clear(alarm.TenantQuota.IDFor(name))
		}
	}
	if len(old) > 0 != (len(next) > 0) { // see reserves
		e.CleanACLAll()
	}
	e.noteLimitsChanged()
	if len(old)+len(next) > 0 {
		e.space.dueAt.Store(1)
	}
	return nil
}

// applyZone gives the sessions of t its zone. Without one, they keep theirs until a login says which listener's zone applies.
func (e *Engine) applyZone(t *tenant) {
	z, _ := e.zoneOf(t, nil) // each login reports a zone that is missing
	if z == nil {
		return
	}
	for some := e.sessionsWithPrefix(t.prefix, t.prefix); len(some) > 0; some = e.sessionsWithPrefix(t.prefix, some[len(some)-1].clientID+"\x00") {
		b := e.borrowBatch()
		for _, s := range some {
			if s.zone.Load() != z {
				s.update(b, func(q recordEdit) { q.setZone(z) })
			}
		}
		b.release()
	}
}

// HasTenant reports whether the named tenant exists.
func (e *Engine) HasTenant(name string) bool { return e.tenants.all()[name] != nil }

// PrecedesTenant reports whether a topic belongs to a tenant that this engine has got only after the given time. What was stored for
// the topic until then is left over from a deleted tenant of that name.
func (e *Engine) PrecedesTenant(name string, at time.Time) bool {
	t := e.tenants.ofTopic(name)
	return t != nil && at.Before(t.added)
}

// TenantTraffic is [Engine.TenantUsage] for all tenants, in no particular order, with only the counters. It visits no sessions.
func (e *Engine) TenantTraffic() (all []TenantUsage) {
	for _, t := range e.tenants.all() {
		all = append(all, t.traffic())
	}
	return all
}

func (t *tenant) traffic() TenantUsage {
	return TenantUsage{
		Name: t.name, MessagesIn: t.messagesIn.Load(), MessagesOut: t.messagesOut.Load(), Rejected: t.rejected.Load(),
		BytesIn: t.bytesIn.Load(), BytesOut: t.bytesOut.Load(), Dropped: t.dropped.Load(),
	}
}

// TenantUsage returns the usage of the named tenants that exist, or without names that of all tenants, sorted by name.
func (e *Engine) TenantUsage(names ...string) []TenantUsage {
	all := e.tenants.all()
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(all))
	}
	var stored map[string]groupUsage
	if len(all) > 0 {
		stored = e.Usage().groups
	}
	usage := make([]TenantUsage, 0, len(names))
	for _, name := range names {
		t := all[name]
		if t == nil {
			continue
		}
		u, g := t.traffic(), stored[t.topics]
		u.Retained, u.StorageBytes, u.RetainedBytes = g.retained, g.bytes, g.retainedBytes
		u.Connections, u.Sessions, u.Subscriptions = e.sessions.usageOf(t)
		usage = append(usage, u)
	}
	return usage
}

// sum returns the total weight of the sessions whose client ID has the prefix. r.mu is held.
func (r *sessionTable) sum(dim int, prefix string) int64 {
	return r.tree.Rank(dim, prefixEnd(prefix)) - r.tree.Rank(dim, prefix)
}

// prefixEnd returns the first string after those with the prefix, whose last byte is ASCII.
func prefixEnd(prefix string) string {
	return prefix[:len(prefix)-1] + string(rune(prefix[len(prefix)-1]+1))
}

// forRules returns a client and a topic or filter as the access rules see them: the client with its tenant, and the topic without
// that tenant's prefix, or with Settings.ACLUnmounted without the whole mountpoint. ok is false if the topic is beyond the client's
// reach, whatever the rules say.
func (e *Engine) forRules(c *ClientInfo, name string) (_ *ClientInfo, own string, ok bool) {
	if c, own, ok = e.withinTenant(c, name); !ok || c.Mountpoint == "" || !e.settings.Load().ACLUnmounted {
		return c, own, ok
	}
	at := mountOffset(e, c.Mountpoint, name)
	if rest, isMounted := strings.CutPrefix(name[at:], c.Mountpoint); isMounted && rest != "" {
		own = name[:at] + rest
	}
	return c, own, true
}

// withinTenant is forRules for tenants alone.
func (e *Engine) withinTenant(c *ClientInfo, name string) (_ *ClientInfo, _ string, ok bool) {
	if c.Tenant == "" {
		// The author of a restored will has only its mountpoint, and its will can be due before SetTenants is called.
		owner, _ := topic.TenantOf(c.Mountpoint)
		if owner == "" || owner != tenantname.Prefix(c.ClientID) {
			owner = e.tenants.of(c.ClientID).nameOrEmpty()
		}
		if owner == "" {
			return c, name, !e.tenants.reserves(name)
		}
		own := *c
		own.Tenant, c = owner, &own
	}
	delay := topic.DelayLen(name)
	start := delay + len(topic.TenantPrefix) + len(c.Tenant) + 1
	if owner, _ := topic.TenantOf(name); owner != c.Tenant || start > len(name) {
		return c, name, false
	}
	return c, name[:delay] + name[start:], true
}

// leavesTenant reports whether a hook has moved a client's message from a tenant's topic to a topic outside that tenant.
func leavesTenant(from string, m *Message) bool {
	was, inTenant := topic.TenantOf(from)
	is, _ := topic.TenantOf(m.Topic)
	return inTenant && is != was && !m.Inside
}

// TenantData describes one thing on this engine or its guests that has a prefix of the named tenant, which need not exist. It
// returns "" if there is no such session, retained message or delayed message.
func (e *Engine) TenantData(name string) string {
	for _, g := range e.cluster.guestEngines() { // first, because their data moves here
		if data := g.TenantData(name); data != "" {
			return data
		}
	}
	prefix, topics := name+tenantname.Separator, topic.TenantPrefix+name+"/"
	if some := e.sessionsWithPrefix(prefix, prefix); len(some) > 0 {
		return fmt.Sprintf("the session %.80q", some[0].clientID)
	}
	if found, _ := e.retainer.table.Range(topics, prefixEnd(topics), 0, 1, nil); len(found) > 0 {
		return fmt.Sprintf("the retained message %.80q", found[0].Msg.Topic)
	}
	if name := e.delayed.findTopic(topics); name != "" {
		return fmt.Sprintf("a delayed message for %.80q", name)
	}
	return ""
}

// findTopic returns the topic of a waiting message that begins with prefix, or "".
func (d *delayed) findTopic(prefix string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, x := range d.waiting {
		if strings.HasPrefix(x.m.Topic, prefix) {
			return x.m.Topic
		}
	}
	return ""
}

// sessionsWithPrefix is sessionTable.chunkFrom for the client IDs that have the prefix.
func (e *Engine) sessionsWithPrefix(prefix, from string) []*Session {
	return slices.DeleteFunc(e.sessions.chunkFrom(from), func(s *Session) bool { return !strings.HasPrefix(s.clientID, prefix) })
}

// PurgeTenant disconnects the clients of a tenant that is being deleted, without their wills, and removes its sessions and its
// retained and delayed messages from this engine. It returns when that is persisted. Other nodes may still send a session or
// a message afterward, so check [Engine.TenantData] on all of them before the tenant is removed.
func (e *Engine) PurgeTenant(ctx context.Context, name string) error {
	t := e.tenants.all()[name]
	if t == nil || !t.isClosed() {
		return fmt.Errorf("purge tenant %.40q: %w among the tenants that are being deleted", name, ErrNotFound)
	}
	for from := t.prefix; ctx.Err() == nil; {
		some := e.sessionsWithPrefix(t.prefix, from)
		if len(some) == 0 {
			break
		}
		from = some[len(some)-1].clientID + "\x00"
		b := e.borrowBatch()
		for _, s := range some {
			e.purgeSession(b, s)
		}
		b.release()
	}
	e.delayed.deleteIf(func(x delayedMessage) bool { return strings.HasPrefix(x.m.Topic, t.topics) })
	for from := t.topics; ctx.Err() == nil; {
		var found []*retained.Entry
		if found, _ = e.retainer.table.Range(from, prefixEnd(t.topics), 0, feedChunk, nil); len(found) == 0 {
			break
		}
		from = found[len(found)-1].Msg.Topic + "\x00"
		for _, r := range found {
			e.CleanRetained(r.Msg.Topic)
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return e.Sync(ctx)
}

func (e *Engine) purgeSession(b *Batch, s *Session) {
	if c := s.conn.Load(); c != nil {
		c.end(b, ending{reason: ReasonSessionEnded, code: packet.AdministrativeAction, detail: "the tenant was deleted", noWill: true, endSession: true})
	}
	if e.sessions.killIf(b, s, func(r recordEdit) bool {
		r.dropWill()
		return isOffline(r)
	}) {
		s.terminate(b, ReasonSessionEnded)
	}
}
