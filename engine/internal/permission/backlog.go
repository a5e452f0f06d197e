package permission

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// A Fate is what the permissions say about an undelivered message.
type Fate uint8

// The values of Fate.
const (
	Send     Fate = iota
	Withhold      // a rule hides its topic from an active subscription, so it is discarded
	Keep          // it is denied and has no active subscription, so it stays in case the denial is a mistake
)

// suspendedFilter is an element of a list that versions of Permissions share. An element may outlast its suspension, because an active
// subscription takes precedence.
type suspendedFilter struct {
	filter string
	next   *suspendedFilter
}

// WithSuspended returns p, which has a Listing, with the filter of a suspended subscription.
func (p *Permissions) WithSuspended(filter string) *Permissions {
	next := *p
	next.suspended = &suspendedFilter{filter, p.suspended}
	return &next
}

// HasSuspended reports whether p, which may be nil, knows of a suspended subscription.
func (p *Permissions) HasSuspended() bool { return p != nil && p.suspended != nil }

// Judge returns the fate of an undelivered message. p may be nil. While p.Waits, it knows only the suspensions.
func (p *Permissions) Judge(name string) Fate {
	if p.Listing() == nil {
		return Send
	}
	isHidden := p.Hides(name)
	switch {
	case !isHidden && !p.isSuspended(name):
		return Send
	case !p.Covers(name):
		return Keep
	case isHidden:
		return Withhold
	}
	return Send
}

// Keeps reports whether Judge returns Keep.
func (p *Permissions) Keeps(name string) bool { return p.Judge(name) == Keep }

// HasOwnDenial reports whether a rule denies a topic of a suspended subscription, and is not the rule that denies that subscription. Such
// a message stays hidden when the subscription is allowed again. p has a Listing.
func (p *Permissions) HasOwnDenial(name string) (has bool) {
	l := p.listing
	firstMatch := func(text string) (int, Verdict) {
		_, own, _ := l.scope.ForRules(l.client, text)
		return l.firstMatch(p.limit, own, AnyQoS)
	}
	ofTopic, v := firstMatch(name)
	for x := p.suspended; x != nil && v == Deny; x = x.next {
		if topic.Match(x.filter, name) {
			ofFilter, _ := firstMatch(x.filter)
			if has = ofTopic < ofFilter; !has {
				break
			}
		}
	}
	return has
}

// isSuspended reports whether a suspended subscription matches a topic that is not allowed by itself.
func (p *Permissions) isSuspended(name string) bool {
	for x := p.suspended; x != nil; x = x.next {
		if topic.Match(x.filter, name) {
			return !p.Spared[name]
		}
	}
	return false
}

// Covers reports whether an active subscription matches a topic within its parts. p has a Listing.
func (p *Permissions) Covers(name string) bool {
	for g := p.grants; g != nil; g = g.next {
		if g.filter != "" && topic.Match(g.filter, name) && !g.parts.Excludes(name) && p.isCurrent(g) {
			return true
		}
	}
	return p.earlier != nil && p.earlier.Covers(name)
}

// Coverage returns the filters and parts that Covers matches. p has a Listing.
func (p *Permissions) Coverage() (filters []string) {
	seen := map[string]bool{}
	for g := p.grants; g != nil; g = g.next {
		if !seen[g.name] && g.filter != "" {
			filters = g.parts.AppendOr(filters, g.filter)
		}
		seen[g.name] = true
	}
	if p.earlier != nil {
		filters = append(filters, p.earlier.Coverage()...)
	}
	return filters
}

// AppendOr appends the parts to filters, or the whole filter if it is not wide.
func (p Parts) AppendOr(filters []string, whole string) []string {
	if p == "" {
		return append(filters, whole)
	}
	return slices.AppendSeq(filters, p.All())
}
