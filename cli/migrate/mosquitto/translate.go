package mosquitto

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// bridgeState matches the only $SYS topics to which mosquitto lets clients publish.
const bridgeState = "$SYS/broker/connection/+/state"

// translator converts one user's rule lists into lists that grant the same or fewer permissions in acl.conf.
type translator struct {
	*reader
	roots []string
	user  string // empty if the lists apply to several users
}

func (t translator) publish(u rights) []entry {
	var list []entry
	for _, e := range t.translatePlaceholders(u.write) {
		ok := true
		if e.allow && topic.IsSys(e.filter) {
			e.filter, ok = intersect(e.filter, bridgeState)
		}
		if ok {
			list = append(list, e)
		}
	}
	return t.dollarsFirst(list)
}

// subscribe returns the rules for a user's subscriptions. For dynamic security, they allow the filters which mosquitto both let the user
// subscribe to and delivered in full.
func (t translator) subscribe(u rights) []entry {
	read := t.translatePlaceholders(u.read)
	if !u.dynamic {
		return t.dollarsFirst(read)
	}
	var list []entry
	for _, s := range t.translatePlaceholders(u.subscribe) {
		switch {
		case !s.allow:
			list = append(list, s)
		case s.noWildcards && topic.HasWildcard(s.filter):
			t.reportStricter(s, "allowwildcardsubs is false, and acl.conf cannot allow the topics under a wildcard filter without allowing the filter itself")
		case strings.HasPrefix(s.filter, topic.SharePrefix):
			t.reportStricter(s, "acl.conf checks a shared subscription without its $share/GROUP prefix")
		case s.literal:
			if delivers(read, s.filter) {
				list = append(list, s)
			}
		default:
			list = append(list, t.readable(within(read, s.filter))...)
		}
	}
	return t.dollarsFirst(list)
}

// delivers reports whether a list allows every topic of a filter, for any values of %c and %u.
func delivers(read []entry, filter string) bool {
	for _, e := range read {
		if !e.allow && intersectLevels(filter, e.filter, true) != nil {
			return false
		}
		if e.allow && covers(e.filter, filter) {
			return true
		}
	}
	return false
}

// within restricts the allow rules of a list to the topics of a filter.
func within(list []entry, filter string) (out []entry) {
	for _, e := range list {
		ok := true
		if e.allow {
			e.filter, ok = intersect(e.filter, filter)
		}
		if ok {
			out = append(out, e)
		}
	}
	return out
}

// readable converts the delivery rules of dynamic security into rules for subscriptions. Allow rules that overlap no deny rule come
// first.
func (t translator) readable(read []entry) []entry {
	var denials, free, restricted []entry
	for _, e := range read {
		if !e.allow {
			denials = append(denials, e)
			continue
		}
		if slices.ContainsFunc(denials, func(d entry) bool { return covers(d.filter, e.filter) }) {
			continue
		}
		var overlapping []entry
		for _, d := range denials {
			if intersectLevels(e.filter, d.filter, true) != nil {
				overlapping = append(overlapping, entry{filter: d.filter, overlap: true})
			}
		}
		if overlapping == nil {
			free = append(free, e)
			continue
		}
		t.reportStricter(e, "a deny rule overlaps it, and a subscription that includes denied topics is refused")
		restricted = append(append(restricted, overlapping...), e)
	}
	return append(free, restricted...)
}

// dollarsFirst moves the rules for $ topics to the front, and denies the remaining topics under the known $ roots. A
// leading wildcard matches $ topics in acl.conf, but not in mosquitto.
func (t translator) dollarsFirst(list []entry) []entry {
	dollars, others := split(list, func(e entry) bool { return isDollar(e.filter) })
	if slices.ContainsFunc(others, func(e entry) bool { return e.allow && startsWithWildcard(e.filter) }) {
		for _, root := range t.roots {
			dollars = append(dollars, entry{filter: root + "/#"})
		}
		t.changed(inventory.Rules, "rules that start with # or +", 0, "these rules also allow topics that start with $, if no rule mentions the topic's first level", "")
	}
	return append(dollars, others...)
}

// translatePlaceholders rewrites filters for acl.conf, where %c and %u are placeholders exactly when they form a whole
// level. If a filter cannot be expressed, an allow rule is dropped and a deny rule is widened.
func (t translator) translatePlaceholders(list []entry) (out []entry) {
	for _, e := range list {
		levels, exact := strings.Split(e.filter, "/"), true
		for i, level := range levels {
			var ok bool
			if levels[i], ok = t.level(level, e.pattern); !ok {
				levels[i], exact = "+", false
			}
		}
		filter := strings.Join(levels, "/")
		if !validFilter(filter) {
			filter, exact = "#", false
		}
		if !exact {
			t.reportStricter(e, "acl.conf treats %c and %u as placeholders exactly when they form a whole topic level; a %u inside a level is migrated only for known users")
			e.literal = false
		}
		e.filter = filter
		if exact || !e.allow {
			out = append(out, e)
		}
	}
	return out
}

func (t translator) level(level string, pattern bool) (string, bool) {
	switch {
	case !pattern:
		return level, !isPlaceholder(level)
	case level == "%c", level == "%u" && t.user == "":
		return level, true
	case strings.Contains(level, "%c"):
		return "", false
	case !strings.Contains(level, "%u"):
		return level, true
	}
	level = strings.ReplaceAll(level, "%u", t.user)
	return level, t.user != "" && !strings.ContainsAny(level, "+#") && !slices.ContainsFunc(strings.Split(level, "/"), isPlaceholder)
}

// reportStricter reports that a rule grants less than it did in mosquitto.
func (t translator) reportStricter(e entry, why string) {
	broker := "mosquitto"
	isWithinLevel := func(level string) bool {
		return !isPlaceholder(level) && (strings.Contains(level, "%u") || strings.Contains(level, "%c"))
	}
	if e.pattern && slices.ContainsFunc(strings.Split(e.filter, "/"), isWithinLevel) {
		broker = "mosquitto 2.0 (2.1 takes a placeholder inside a level as text)"
	}
	t.changed(inventory.Rules, t.rowName("rule for "+e.filter), 1, "is stricter than in "+broker+": "+why, "add explicit rules for the topics that these clients need at the top of acl.conf")
}
