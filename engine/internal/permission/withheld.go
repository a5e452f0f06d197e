package permission

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// The rules only suggest where to look for hidden topics. Permissions.Hides, which judges real deliveries, decides with sample topics.

// A FilterLister is a TopicRule that can name its topics.
type FilterLister interface {
	// Filters returns the topic filters of the rule, with the values of c in their placeholders. Only an allow rule with this
	// method grants parts of a wide filter.
	Filters(c *ClientInfo) []string
}

// A Withholding is a part of a subscription whose messages are not delivered.
type Withholding struct {
	Filter string // an earlier rule may still allow some of its topics
	Rule   string
}

// MaxWithholdings limits the length of a list of Withholdings.
const MaxWithholdings = 10

const (
	sampleLevel = "\uFFFD" // stands for a level that no rule names
	sampleDepth = 8        // the most levels that are tried for #
)

// Withheld returns the first parts of a granted filter that p hides and before does not. before may be nil.
func (p *Permissions) Withheld(filter string, before *Permissions) (found []Withholding) {
	l := p.listing
	_, own, _ := l.scope.ForRules(l.client, filter)
	prefix := strings.TrimSuffix(filter, own)
	check := func(part string) bool {
		for _, name := range samplesOf(prefix + part) {
			if topic.Match(filter, name) && p.Hides(name) && !before.Hides(name) {
				if w := (Withholding{prefix + part, p.HidingRule(name)}); !slices.Contains(found, w) {
					found = append(found, w)
				}
				return true
			}
		}
		return false
	}
	if p.hasWide {
		check(own) // no rule has to name what is outside the parts
	}
	for _, denied := range p.partsOf(own, true) {
		if !check(denied) && before.Listing() != nil {
			for _, exception := range before.partsOf(denied, false) { // the denial is old, but an exception to it may have gone
				check(exception)
			}
		}
		if len(found) >= MaxWithholdings {
			return found[:MaxWithholdings]
		}
	}
	return found
}

// partsOf returns what a filter has in common with each rule that p applies, or with each such deny rule.
func (p *Permissions) partsOf(filter string, onlyDenied bool) (parts []string) {
	l := p.listing
	for _, rule := range l.rules[:p.limit] {
		if onlyDenied && !rule.MayDeny(l.client, filter, AnyQoS) {
			continue
		}
		filters := []string{"#"}
		if lister, ok := rule.(FilterLister); ok {
			filters = lister.Filters(l.client)
		}
		for _, other := range filters {
			if topic.Overlap(filter, other) {
				parts = append(parts, intersect(filter, other))
			}
		}
	}
	return parts
}

// intersect returns the filter for the topics that two overlapping filters have in common.
func intersect(a, b string) string {
	x, y := strings.Split(a, "/"), strings.Split(b, "/")
	for i := range min(len(x), len(y)) {
		switch {
		case x[i] == "#":
			return strings.Join(append(x[:i], y[i:]...), "/")
		case y[i] == "#":
			return strings.Join(x, "/")
		case x[i] == "+":
			x[i] = y[i]
		}
	}
	return strings.Join(x[:min(len(x), len(y))], "/")
}

// samplesOf returns a topic for each depth that a filter matches.
func samplesOf(filter string) (names []string) {
	name, isOpen := strings.CutSuffix(strings.ReplaceAll(filter, "+", sampleLevel), "#")
	if parent := strings.TrimSuffix(name, "/"); !isOpen {
		return []string{name}
	} else if parent != "" {
		names = append(names, parent)
	}
	for depth := range sampleDepth {
		names = append(names, name+strings.Repeat(sampleLevel+"/", depth)+sampleLevel)
	}
	return names
}
