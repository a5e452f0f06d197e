package permission

import (
	"iter"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Permissions say which messages one session may receive. They are immutable once they are shared: each change returns a copy. A nil
// *Permissions allows every message that a subscription matches.
//
// A topic is hidden if the first rule that matches it denies it, unless a granted filter matches it and was decided at or before that rule.
// A topic outside the parts of a wide filter that matches it is hidden too, unless another filter grants it.
type Permissions struct {
	// Waits means that the rights of the client are not known yet. Messages are queued unchecked, and none is sent.
	Waits bool
	// Number identifies the rules and grants. Adding or ending a single grant does not change it.
	Number uint32
	// RefreshAt is the instant at which the oldest answer of a source expires, or 0.
	RefreshAt int64
	// Version is for the caller, to tell whether the rules have changed since they were listed.
	Version uint64
	// Spared has the topics of undelivered messages that are allowed by themselves, although their subscriptions are suspended.
	Spared map[string]bool

	listing     *Listing // nil if nothing is hidden
	limit       int      // the rules from this index on hide nothing
	deniesRest  bool     // a topic that no rule matches is hidden too
	hasPartial  bool     // some grant is partial; otherwise only older messages need the check
	hasWide     bool     // some grant has parts, or has lost topics
	grants      *grantNode
	suspended   *suspendedFilter // only while undelivered messages may need them
	added, lost int              // the numbers of grants and of ends among the nodes
	earlier     *Permissions     // what an offline session could receive when its client left, or nil
}

// grantNode is an element of a list that versions of Permissions share. The first node with a name replaces the later ones, and a node
// without filters ends a grant. SUBSCRIBE and UNSUBSCRIBE thus take constant time.
type grantNode struct {
	Grant
	next *grantNode
}

// New returns permissions without grants under the rules of l.
func New(l *Listing) *Permissions { return &Permissions{listing: l} }

// Listing returns the rules of p, or nil if p hides nothing.
func (p *Permissions) Listing() *Listing {
	if p == nil {
		return nil
	}
	return p.listing
}

// IsWaiting is p.Waits for a p that may be nil.
func (p *Permissions) IsWaiting() bool { return p != nil && p.Waits }

// MayWithhold reports whether p, or the permissions that it waits for, may hide a topic from an active subscription.
func (p *Permissions) MayWithhold() bool { return p.hasPartial || p.Waits }

// With returns p with the grant g, which replaces that of a subscription with the same name.
func (p *Permissions) With(g Grant) *Permissions {
	next := *p
	next.grants, next.added, next.hasPartial = &grantNode{g, p.grants}, p.added+1, p.hasPartial || g.Partial
	for _, x := range g.filters {
		next.limit, next.hasWide = max(next.limit, x.before), next.hasWide || x.parts != ""
	}
	return &next
}

// Without returns p without the grant of the named subscription. p may be nil.
func (p *Permissions) Without(name string) *Permissions {
	if p.Listing() == nil {
		return p
	}
	next := *p
	next.grants, next.lost = &grantNode{Grant{name: name}, p.grants}, p.lost+1
	return &next
}

// WithoutTopics returns p in which each named subscription no longer grants the topics of its filters in lost. p has a Listing.
func (p *Permissions) WithoutTopics(lost map[string]Parts) *Permissions {
	if len(lost) == 0 {
		return p
	}
	next := *p
	next.hasWide = true
	// The list is copied and not extended, so that repeated calls keep no outdated nodes.
	for link := &next.grants; *link != nil; link = &(*link).next {
		g := **link
		g.lost = NewParts(append(g.lost.List(), lost[g.name].List()...))
		*link = &g
	}
	return &next
}

// HasEndedGrants reports whether Without has been called since New.
func (p *Permissions) HasEndedGrants() bool { return p != nil && p.lost > 0 }

// IsWasteful reports whether at least half of the list of grants is unused by a session with that many subscriptions.
func (p *Permissions) IsWasteful(subscriptions int) bool {
	return p.Listing() != nil && p.added+p.lost > 2*subscriptions
}

// CoveringOlder returns p extended to queued messages whose subscriptions have ended. Each of those needs a rule that allows its topic.
// It is not known what has granted them, so the rules after a source that lists none apply only if they did in previous, which may be nil.
func (p *Permissions) CoveringOlder(previous *Permissions) (_ *Permissions, missing []Question) {
	l := p.listing
	before, unlisted := l.firstUnlisted()
	if unlisted != nil && unlisted.Source.ListsRules() {
		missing = []Question{{unlisted, l.client, Request{Action: ActionSubscribe}}}
	}
	for old := previous; old.Listing() != nil; old = old.earlier {
		if listed, _ := old.listing.firstUnlisted(); old.limit > listed {
			before = len(l.rules)
		}
	}
	next := *p
	next.limit, next.deniesRest = max(p.limit, before), l.deniesRest
	return &next, missing
}

// Reduced returns p without the rules and grants if they neither hide nor keep a message, and nil if nothing else is left.
func (p *Permissions) Reduced() *Permissions {
	switch {
	case p.limit > 0 || p.deniesRest || p.hasWide || p.suspended != nil:
		return p
	case p.Waits || p.RefreshAt != 0:
		return &Permissions{Waits: p.Waits, RefreshAt: p.RefreshAt}
	}
	return nil
}

// Drained returns what is left of p when the older messages have been sent.
func (p *Permissions) Drained() *Permissions {
	if p.Listing() == nil || p.hasPartial || p.Waits {
		return p
	}
	return (&Permissions{RefreshAt: p.RefreshAt}).Reduced()
}

// Or returns permissions that admit what the grants of p or of departure admit. Both have a Listing.
func (p *Permissions) Or(departure *Permissions) *Permissions {
	next := *p
	next.earlier = departure
	return &next
}

// Departure returns the argument of Or, or p itself.
func (p *Permissions) Departure() *Permissions {
	if p != nil && p.earlier != nil {
		return p.earlier
	}
	return p
}

// Hides reports whether the rules are known to hide a topic. p may be nil.
func (p *Permissions) Hides(name string) bool {
	if p.Listing() == nil || p.Waits {
		return false
	}
	if p.earlier != nil {
		return !p.admits(name) && !p.earlier.admits(name)
	}
	rule, _ := p.hidingRule(name)
	return rule >= 0
}

// HidingRule names the rule that hides a topic, or returns "". p may be nil.
func (p *Permissions) HidingRule(name string) string {
	if !p.Hides(name) {
		return ""
	}
	for x := p; x != nil; x = x.earlier {
		if rule, denied := x.hidingRule(name); rule >= 0 {
			return x.listing.describe(rule, denied)
		}
	}
	return ""
}

// admits reports whether a grant matches a topic, and no rule hides it.
func (p *Permissions) admits(name string) bool {
	_, own, _ := p.listing.scope.ForRules(p.listing.client, name)
	for range p.matching(own) {
		rule, _ := p.hidingRule(name)
		return rule < 0
	}
	return false
}

// hidingRule returns the index of the rule that hides a topic or the original that it is a copy of, or -1. denied is the topic that
// the rule matches.
func (p *Permissions) hidingRule(name string) (rule int, denied string) {
	if rule, denied = p.check(name); rule < 0 {
		for _, original := range p.listing.scope.Originals(name) {
			if rule, denied = p.check(original); rule >= 0 {
				break
			}
		}
	}
	return rule, denied
}

// check is hidingRule for one topic. A topic that no rule denies costs one pass over the rules (BenchmarkGatedDelivery in package engine).
func (p *Permissions) check(name string) (rule int, own string) {
	l := p.listing
	_, own, _ = l.scope.ForRules(l.client, name) // the engine keeps out the topics of other tenants
	rule, v := l.firstMatch(p.limit, own, AnyQoS)
	isDenied := v == Deny || v == Ignore && p.deniesRest
	if !isDenied && !p.hasWide {
		return -1, own
	}
	for g, x := range p.matching(own) {
		if x.parts.Excludes(name) || g.lost.matches(name) {
			isDenied = true
		} else if _, v := l.firstMatch(x.before, own, g.qos); v != Deny {
			return -1, own
		}
	}
	switch {
	case !isDenied:
		return -1, own
	case v != Deny:
		return len(l.rules), own
	}
	return rule, own
}

// matching yields the granted filters that match a topic.
func (p *Permissions) matching(own string) iter.Seq2[*grantNode, grantedFilter] {
	return func(yield func(*grantNode, grantedFilter) bool) {
		for g := p.grants; g != nil; g = g.next {
			for _, x := range g.filters {
				if topic.Match(x.filter, own) && p.isCurrent(g) && !yield(g, x) {
					return
				}
			}
		}
	}
}

// isCurrent reports whether no newer node has replaced or ended g.
func (p *Permissions) isCurrent(g *grantNode) bool {
	first := p.grants
	for first.name != g.name {
		first = first.next
	}
	return first == g
}
