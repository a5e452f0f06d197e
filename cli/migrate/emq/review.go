package emq

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
)

// ruleSummary is what reviewRules needs to know about an access rule.
type ruleSummary struct {
	allow   bool
	who     any
	filters []string // without the exact matches
}

// summarize returns the rules of a text in acl.conf syntax that name topics. Comments that start with # are not Erlang,
// but a node accepts them.
func summarize(text string) (all []ruleSummary) {
	text = ruleToken().ReplaceAllStringFunc(text, func(token string) string {
		if token[0] == '#' {
			return ""
		}
		return token
	})
	terms, _ := term.Parse(text) // the rules are valid; unusual escapes only cost the advice
	for _, t := range terms {
		rule := ruleSummary{allow: term.At(t, 0) == term.Atom("allow"), who: term.At(t, 1)}
		topics, _ := term.At(t, 3).(term.List)
		for _, filter := range topics {
			if filter, is := filter.(string); is {
				rule.filters = append(rule.filters, filter)
			}
		}
		all = append(all, rule)
	}
	return all
}

func startsWithWildcard(filter string) bool {
	return strings.HasPrefix(filter, "#") || strings.HasPrefix(filter, "+")
}

func hasNonASCII(t any) bool {
	switch t := t.(type) {
	case string:
		return utf8.RuneCountInString(t) != len(t)
	case term.Tuple:
		return slices.ContainsFunc(t, hasNonASCII)
	case term.List:
		return slices.ContainsFunc(t, hasNonASCII)
	}
	return false
}

// reviewRules adds a row for each way in which the same rules decide differently on a node.
func (r *reader) reviewRules() {
	if r.Rules != "" && r.Rules != noRules && r.anySource(func(o *reader) bool { return o.noRuleFile }) {
		r.Rules = noRules
		r.count(inventory.Rules, "acl.conf", 0, changed("not used, because the module emqx_mod_acl_internal is off", ""))
	}
	note := func(name string, f outcome) { r.count(inventory.Rules, name, 0, f) }
	file, database := summarize(r.Rules), append(summarize(r.FirstRules), r.listSummaries...)
	if r.major == 5 { // its file and its database decide alike
		file, database = nil, append(database, file...)
	}
	for _, rule := range file {
		if rule.allow && slices.ContainsFunc(rule.filters, startsWithWildcard) && !slices.Contains(rule.filters, "$SYS/#") {
			note("allow rules that start with # or +", changed("they do not allow $SYS topics here, as they did in EMQ", `add "$SYS/#" for the clients that need it`))
		}
		if r.major < 5 && hasNonASCII(rule.who) {
			f := changed("EMQ never matched such a name, but a node does", "check that these rules are still intended, or delete them")
			f.open = rule.allow
			note("rules for names that are not ASCII", f)
		}
	}
	for _, rule := range database {
		if !r.isAtStart && slices.ContainsFunc(rule.filters, startsWithWildcard) {
			note("rules that start with # or +", changed("in EMQX they matched no topic that starts with $; here an allow rule matches all of them except $SYS, and a deny rule matches all", ""))
		}
		if rule.allow && slices.ContainsFunc(rule.filters, func(f string) bool {
			return strings.Contains(f, "%c") || strings.Contains(f, "%u") || strings.Contains(f, "${")
		}) {
			note("allow rules with placeholders", changed("they allow nothing for a client ID or username that contains /, + or #", ""))
		}
	}
	r.reviewMountpoints(slices.Concat(file, database))
}

// reviewMountpoints reports that a node checks rules against the topic with the mountpoint, whereas EMQ checks them
// against the topic that the client sent. For EMQX 5, it makes the node do the same.
func (r *reader) reviewMountpoints(rules []ruleSummary) {
	if !r.anySource(func(o *reader) bool {
		return slices.ContainsFunc(sorted(o.Settings), func(key string) bool {
			return lastLevel(key) == "mountpoint" && instance().MatchString(key) && o.Settings[key] != ""
		})
	}) {
		return
	}
	if r.major == 5 {
		r.setDefault("mqtt.acl_include_mountpoint", "off")
		return
	}
	for _, rule := range rules {
		if slices.ContainsFunc(rule.filters, func(filter string) bool { return filter != "#" && !strings.HasPrefix(filter, "$SYS") }) {
			f := changed("a node checks rules against the topic with the mountpoint, so these rules do not match for clients that have one",
				"add the mountpoint to the topics of these rules")
			f.open = !rule.allow
			r.count(inventory.Rules, "rules for topics under a mountpoint", 0, f)
		}
	}
}
