package permission

import (
	"iter"
	"math"
	"slices"
	"sort"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Parts are what the allow rules grant of a wide filter, which is a filter that the rules deny as a whole. They are sorted topic filters,
// separated by U+0000, which no filter contains. The zero value stands for a filter that is not wide.
type Parts string

const partSeparator = "\x00"

// NewParts returns the Parts with the given filters, which it sorts.
func NewParts(filters []string) Parts {
	slices.Sort(filters)
	return Parts(strings.Join(slices.Compact(filters), partSeparator))
}

// All yields the filters.
func (p Parts) All() iter.Seq[string] {
	return func(yield func(string) bool) {
		for rest, filter := string(p), ""; rest != ""; {
			if filter, rest, _ = strings.Cut(rest, partSeparator); !yield(filter) {
				return
			}
		}
	}
}

// List returns the filters, or nil.
func (p Parts) List() []string {
	if p == "" {
		return nil
	}
	return strings.Split(string(p), partSeparator)
}

// IsValid reports whether each part is a valid filter.
func (p Parts) IsValid() bool {
	return !slices.ContainsFunc(p.List(), func(filter string) bool { return !topic.ValidFilter(filter) })
}

// Excludes reports whether p belongs to a wide filter, and no part matches a topic.
func (p Parts) Excludes(name string) bool { return p != "" && !p.matches(name) }

// matches reports whether a part matches a topic.
func (p Parts) matches(name string) bool { return p != "" && p.search(name, 0, name, topic.Match) }

// Covers reports whether one part matches all topics of a filter.
func (p Parts) Covers(filter string) bool { return p.search(filter, 0, filter, topic.Covers) }

// Includes is like Covers, but a wildcard matches no topic that a subscription with it would not get.
func (p Parts) Includes(filter string) bool {
	return p.search(filter, 0, filter, func(part, filter string) bool { return topic.Includes(part, filter) && !topic.Hidden(part, filter) })
}

// fewPartBytes is the size up to which comparing all parts is faster than a binary search (BenchmarkExcludes).
const fewPartBytes = 1024

// search reports whether a part matches name. It follows name level by level through the sorted parts, so its cost hardly depends on
// their number. All parts of p share their first at bytes, which match the levels of name before rest.
func (p Parts) search(name string, at int, rest string, matches func(filter, name string) bool) bool {
	if len(p) <= fewPartBytes {
		for filter := range p.All() {
			if matches(filter, name) {
				return true
			}
		}
		return false
	}
	level, rest, _ := strings.Cut(rest, "/")
	for i, piece := range [...]string{level, "+", "#"} {
		if i > 0 && piece == level {
			continue
		}
		some, end := p.narrow(at, piece), at+len(piece)
		// A part that ends with this level sorts before those that continue.
		if some != "" && (matches(some.partAt(0), name) || some.narrow(end, "/").search(name, end+1, rest, matches)) {
			return true
		}
	}
	return false
}

// narrow returns the parts that continue with piece after their first at bytes, which all parts of p share.
func (p Parts) narrow(at int, piece string) Parts {
	p = p[sort.Search(len(p), func(i int) bool { return p.partAt(i)[at:] >= piece }):]
	if p == "" || !strings.HasPrefix(p.partAt(0)[at:], piece) {
		return ""
	}
	end := sort.Search(len(p), func(i int) bool { return !strings.HasPrefix(p.partAt(i)[at:], piece) })
	return Parts(strings.TrimSuffix(string(p[:end]), partSeparator))
}

// partAt returns the part that has the byte with index i, or that ends there.
func (p Parts) partAt(i int) string {
	part, _, _ := strings.Cut(string(p[strings.LastIndexByte(string(p[:i]), partSeparator[0])+1:]), partSeparator)
	return part
}

// Union returns the parts that p or other grants.
func (p Parts) Union(other Parts) Parts {
	switch {
	case p == other:
		return p
	case p == "" || other == "":
		return ""
	}
	return NewParts(append(p.List(), other.List()...))
}

// Parts returns what the rules grant of a filter that [Policy.Decide] has denied, or "" if they grant nothing. It uses only answers
// that the decision has needed.
func (p *Policy) Parts(who Principal, r Request, answers Answers) Parts {
	return NewParts(p.findParts(who, r, answers, math.MaxInt))
}

// HasParts reports whether [Policy.Parts] would grant anything. It stops at the first part, because each is compared with all deny rules.
func (p *Policy) HasParts(who Principal, r Request, answers Answers) bool {
	return len(p.findParts(who, r, answers, 1)) > 0
}

// findParts returns up to limit filters for [Policy.Parts].
func (p *Policy) findParts(who Principal, r Request, answers Answers, limit int) []string {
	if !who.WideFilters || !topic.HasWildcard(r.Name) {
		return nil
	}
	qos := AnyQoS
	if r.Options != 0 {
		qos, _ = r.Options.Unpack()
	}
	l := p.List(who, answers)
	_, own, ok := l.scope.ForRules(l.client, r.Name)
	prefix, isSuffix := strings.CutSuffix(r.Name, own)
	if !ok || !isSuffix {
		return nil
	}
	usable := l.countRulesForParts(own, qos)
	var denials []TopicRule
	var parts []string

	// A sample stands for all topics of its depth, except those that an earlier allow rule names, and that rule has its own part.
	grantsTopic := func(rule TopicRule, part string) bool {
		return slices.ContainsFunc(samplesOf(part), func(name string) bool {
			isDenied := slices.ContainsFunc(denials, func(d TopicRule) bool { return d.Decide(l.client, name, qos) == Deny })
			return !isDenied && topic.Match(r.Name, prefix+name) && rule.Decide(l.client, name, qos) == Allow
		})
	}
	deniesOriginal := func(original string) bool {
		_, own, ok := l.scope.ForRules(l.client, original)
		_, v := l.firstMatch(usable, own, qos)
		return !ok || v != Allow
	}
	for _, rule := range l.rules[:usable] {
		if rule.MayDeny(l.client, own, qos) {
			denials = append(denials, rule)
			continue
		}
		for _, filter := range filtersOf(rule, l.client) {
			if !topic.Overlap(own, filter) {
				continue
			}
			part := intersect(own, filter)
			isAllowed := topic.ValidFilter(prefix+part) && rule.Decide(l.client, part, qos) == Allow && grantsTopic(rule, part)
			if isAllowed && !slices.ContainsFunc(l.scope.Originals(prefix+part), deniesOriginal) {
				parts = append(parts, prefix+part)
			}
			if len(parts) == limit {
				return parts
			}
		}
	}
	return parts
}

// countRulesForParts returns the number of rules that can grant parts of a filter. They end at an entry whose rules are not known, because
// it may deny any topic. They also end at a deny rule that names the filter itself, as {eq, "#"} does.
func (l *Listing) countRulesForParts(filter string, qos packet.QoS) (n int) {
	isDenied := false
	for _, part := range l.parts {
		if part.isOpaque || part.isSource && isDenied { // the decision has not asked that source
			break
		}
		for ; n < part.end; n++ {
			if rule := l.rules[n]; rule.Decide(l.client, filter, qos) == Deny {
				if isDenied = true; slices.Contains(filtersOf(rule, l.client), filter) {
					return n
				}
			}
		}
	}
	return n
}

func filtersOf(rule TopicRule, c *ClientInfo) []string {
	if lister, ok := rule.(FilterLister); ok {
		return lister.Filters(c)
	}
	return nil
}

// mayOverlap returns false only if a rule matches no topic of a filter.
func mayOverlap(rule TopicRule, c *ClientInfo, filter string) bool {
	lister, ok := rule.(FilterLister)
	return !ok || slices.ContainsFunc(lister.Filters(c), func(other string) bool { return topic.Overlap(filter, other) })
}

// grantParts is Grant for a wide filter. An allow rule covers each part, so only the deny rules above the last such rule matter.
func (l *Listing) grantParts(u Subscription) (g Grant, missing []Question) {
	_, filter, _ := l.scope.ForRules(l.client, u.Filter)
	granted := grantedFilter{filter: filter, parts: u.Parts}
	if !u.Whole {
		listed, unlisted := l.firstUnlisted()
		if _, v := l.firstMatch(listed, filter, u.QoS); v == Ignore && unlisted != nil && unlisted.Source.ListsRules() {
			missing = []Question{{unlisted, l.client, Request{Action: ActionSubscribe}}}
		}
		denials := 0
		for i, rule := range l.rules {
			if rule.MayDeny(l.client, filter, u.QoS) {
				denials = i + 1
			} else if denials > granted.before && mayOverlap(rule, l.client, filter) {
				granted.before = denials
			}
		}
		if len(l.scope.Originals(u.Filter)) > 0 { // other rules may deny those
			granted.before = len(l.rules)
		}
	}
	return Grant{Partial: true, name: u.Name, filter: u.Filter, parts: u.Parts, qos: u.QoS, filters: []grantedFilter{granted}}, missing
}

// WithoutRules returns permissions without grants for a session whose client is not known. Only the parts of its grants hide topics.
func WithoutRules() *Permissions { return New(&Listing{scope: plainScope{}}) }

// plainScope is the Scope that translates nothing.
type plainScope struct{}

func (plainScope) ForRules(c *ClientInfo, name string) (*ClientInfo, string, bool) {
	return c, name, true
}

func (plainScope) Originals(string) []string { return nil }
