package engine

import (
	"errors"
	"math"

	"github.com/lacewing-mqtt/lacewing/engine/internal/backend"
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// A permit is a Batch's copy of the last decision that allowed something. The messages of one read often have the same
// topic, and the permit saves them the lock and the rules. It lasts no longer than the round, so it needs no expiry.
type permit struct {
	conn       *Conn // nil if there is no permit
	request    permission.Request
	generation uint32 // of the cache of conn
	changes    uint64 // Engine.aclChanges
}

// maxCachedTopicLen is the length in bytes of the longest topic whose decision is cached. It bounds the memory that a
// client can occupy.
const maxCachedTopicLen = 4096

// allowed reports whether the client may perform the action on the topic. It checks the superuser flag, the zone's
// EnableACL, the cache, the chain and Settings.ACLNoMatch, in that order. If an ACL source has to be queried first or
// has failed, allowed returns false and sets b.unknown to the lookup.
//
// Only a complete decision is cached, and no longer than the answers that it rests on are valid.
func (c *Conn) allowed(b *Batch, action Action, topic string, options permission.Options) bool {
	e := b.e
	if c.bypassesRules() {
		return true
	}
	settings := e.settings.Load()
	cfg := &settings.ACLCache
	cached := cfg.Enabled && cfg.Size > 0
	// The counter is read before the decision, so a change that arrives meanwhile invalidates what is remembered below.
	r, changes := permission.Request{Name: topic, Action: action, Options: options}, e.aclChanges.Load()
	p := &b.permit
	hasPermit := p.conn == c && cached && p.generation == c.acl.Generation() && p.changes == changes && p.request == r
	if hasPermit {
		return true
	}
	loginRules := c.login().rules
	if loginRules == nil && len(e.authorizers.get()) == 0 {
		// Without any rules, the default decides. It never opens the topics of a tenant to a client that has no tenant.
		return (settings.ACLNoMatch == Allow && (c.tenant != nil || !e.tenants.reserves(topic))) || action == ActionReplay
	}
	next := permit{conn: c, request: r, changes: changes}
	if cached {
		allow, found, generation := c.acl.LookUp(r, b.now, changes, c.describeRules)
		next.generation = generation
		if found {
			if allow {
				b.permit = next
			}
			return allow
		}
	}
	if b.described != c { // reused, because a client with many topics misses the cache each time (BenchmarkManyTopics)
		c.describeTo(&b.info)
		b.described = c
	}
	b.answers = c.acl.ForPacket(b.now)
	d := e.decide(permission.Principal{Client: &b.info, Rules: loginRules}, r, &b.answers)
	if d.Stage == permission.Unanswered {
		b.unknown = b.answers.Lookup
		return false
	}
	if d.Stage == permission.Unlisted && action == ActionPublish {
		e.noteUnmatched(&b.info, topic)
	}
	allow := d.Verdict == Allow
	b.counts[AccessChecks]++
	if !cached || len(topic) > maxCachedTopicLen {
		return allow
	}
	// A decision that needs no source and only cheap rules is made again, and takes no room in the cache.
	policy := e.policy()
	switch isCheap := !b.answers.IsUsed && policy.HasCheapRules(loginRules); {
	case !isCheap:
		c.acl.Remember(r, allow, min(b.answers.Until, cfg.end(b.now)), changes, cfg.Size)
	case allow:
		b.permit = next
		if action == ActionPublish {
			c.acl.NotePublished(r)
		}
	}
	return allow
}

// end returns the instant at which a decision made at now expires.
func (c *ACLCache) end(now int64) int64 {
	if c.TTL == 0 {
		return math.MaxInt64
	}
	return now + int64(c.TTL)
}

// Authorized reports whether client c may perform the action on the topic, using the same checks as for the client's
// own packets. It is for plugins that replace the topic that a client sent, such as topic rewriting and delayed
// publishing. The prefix of a shared or local subscription is removed from a filter before the check.
//
// Authorized never blocks, because hooks run on the driver's goroutine. It returns false if a RuleSource or TopicSource
// has to be queried first. If the caller is a Publish or Subscribe hook and then returns NotAuthorized, the engine
// queries the source and calls the hook again. Other callers should use WhenAuthorized.
func (e *Engine) Authorized(c *ClientInfo, action Action, topic string) bool {
	if action == ActionSubscribe {
		topic = bareFilter(topic)
	}
	return e.authorized(c, permission.Request{Name: topic, Action: action})
}

// AuthorizedToRedirect is [Engine.Authorized] for publishing to a topic with the QoS and the retain flag of m.
func (e *Engine) AuthorizedToRedirect(c *ClientInfo, m *Message, topic string) bool {
	return e.authorized(c, permission.Request{Name: topic, Action: ActionPublish, Options: permission.OptionsOf(m.QoS, m.Retain)})
}

func (e *Engine) authorized(c *ClientInfo, r permission.Request) bool {
	b := e.borrowBatch()
	defer b.release()
	conn := e.connOf(c.ClientID)
	// After a takeover by another user, the old user's will and the new user's packets have the same client ID.
	if w := e.willsInProgress.of(c.ClientID); w != nil && (conn == nil || conn.username != c.Username || conn.username == w.info.Username) {
		allow, q := e.permitted(w.info, w.loginRules(), &w.acl, r, b.now)
		if q != nil {
			w.acl.SetPending(q)
		}
		return allow
	}
	if conn != nil {
		allow := conn.allowed(b, r.Action, r.Name, r.Options)
		if q := b.unknown; q != nil {
			b.unknown = nil
			conn.acl.SetPending(q)
		}
		return allow
	}
	allow, _ := e.permitted(c, nil, new(backend.Cache), r, b.now)
	return allow
}

// bareFilter removes the prefixes of a shared or local subscription from a filter.
func bareFilter(s string) string {
	if _, filter, _, ok := topic.ParseShare(s); ok {
		s = filter
	}
	s, _ = topic.CutLocal(s)
	return s
}

// AddAuthorizer adds a to the authorization chain and clears all cached decisions. The chain is ordered as described
// for AddAuthenticator. Calling remove takes a out of the chain again.
func (e *Engine) AddAuthorizer(name string, sequence int, a Authorizer) (remove func()) {
	undo := addToChain(&e.authorizers, name, sequence, permission.Entry{Name: name, Rules: a})
	e.CleanACLAll()
	return func() {
		undo()
		e.CleanACLAll()
	}
}

// CleanACL clears a connected client's cached decisions for exactly the given topic, and the rules that sources have
// returned for the client. If a subscription overlaps the topic, the subscriptions are checked again, as by RefreshAccess.
// It returns ErrNotFound if the client is not connected.
func (e *Engine) CleanACL(id, topic string) error {
	c := e.connOf(id)
	if c == nil {
		return ErrNotFound
	}
	c.acl.Clear(topic)
	if e.hasSources() {
		c.session.refresh(topic)
	}
	return nil
}

// CleanACLAll clears the cached decisions and the results of ACL sources for all clients.
func (e *Engine) CleanACLAll() {
	e.aclEpoch.Add(1)
	e.aclChanges.Add(1)
}

// The code below handles a packet whose authorization is unknown, because an ACL source has failed. Package backend decides when
// that is so.

// unknownCode tells an MQTT 5 client that its authorization is unknown. PUBACK and SUBACK have no code for an
// unavailable server. This one is also sent for a full store, and bridges and gateways retry after it.
const unknownCode = packet.QuotaExceeded

// unknownText explains such a failure in the client event log.
const unknownText = "the access rules could not be fetched"

// logFailure counts and logs a failed attempt.
func (s *source) logFailure(b *Batch, q *backend.Lookup, err error) {
	if err == backend.ErrTimedOut || err == backend.ErrNotAttempted { // the auth pool reports those
		return
	}
	b.counts[AccessError]++
	if suppressed, ok := mayLog(&s.failures, b.now); ok {
		b.e.log.Error("access rules could not be fetched", "source", s.pool.name, "clientid", q.Client.ClientID,
			"peer", q.Client.Peer, "unreachable", errors.Is(err, ErrUnreachable), "err", err, loglimit.Key, suppressed)
	}
}

// countUnknown counts and logs a packet or will that failed because lookup q produced no result.
func (b *Batch) countUnknown(q *backend.Lookup, outcome string) {
	b.counts[AccessUnknown]++
	if suppressed, ok := mayLog(&sourceOf(q.Source).unknowns, b.now); ok {
		b.e.log.Error("authorization unknown", "outcome", outcome, "source", sourceOf(q.Source).pool.name, "clientid", q.Client.ClientID,
			"action", q.Request.Action, "topic", q.Request.Name, loglimit.Key, suppressed)
	}
}

// dropUnknown reports the loss of a QoS 0 message or will whose authorization is unknown.
func (b *Batch) dropUnknown(m *Message) {
	b.countDrops(DropAccessUnknown, 1)
	b.droppedForAll(m, DropAccessUnknown)
}

// failPublish rejects the current message because the lookup in b.unknown has failed. An MQTT 3.x acknowledgement
// cannot report a failure, so such a client is disconnected and will send the message again.
func (c *Conn) failPublish(b *Batch, p *packet.Publish) Next {
	q := b.unknown
	b.unknown = nil
	b.counts[PublishError]++
	c.fireEvent(ClientEvent{Kind: PublishRefused, Code: unknownCode, Topic: b.msg.Topic, Text: unknownText})
	switch {
	case p.QoS == 0:
		b.countUnknown(q, "message dropped")
		b.dropUnknown(&b.msg)
	case c.version == packet.V5:
		b.countUnknown(q, "message rejected")
		c.acknowledge(b, p, unknownCode, nil)
	default:
		return c.endUnknown(b, q)
	}
	return ReadOn
}

// endUnknown disconnects an MQTT 3.x client whose packet has failed because of q.
func (c *Conn) endUnknown(b *Batch, q *backend.Lookup) Next {
	b.countUnknown(q, "client disconnected")
	c.end(b, ending{reason: ReasonAccessUnknown})
	return Stop
}
