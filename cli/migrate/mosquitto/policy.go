package mosquitto

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// entry is one mosquitto access rule. In a list, the first matching rule decides. If none matches, access is denied.
type entry struct {
	allow       bool
	filter      string
	pattern     bool // %c and %u are placeholders
	literal     bool // matches only a subscription with exactly this filter
	overlap     bool // denies every subscription that overlaps the filter
	noWildcards bool // does not allow subscriptions with wildcards
	origin      origin
}

// rights holds the access rules of one user.
type rights struct {
	write, read []entry

	// These fields are for dynamic security. The pattern rules of an ACL file do not apply to its users.
	dynamic   bool
	subscribe []entry
	clientID  string // the only client ID that the user may use; empty for any
}

// source is a rule file and the number of rules in it.
type source struct {
	name  string
	rules int
}

// policy holds all of mosquitto's access rules.
type policy struct {
	hasControl bool // mosquitto serves commands below $CONTROL
	users      map[string]*rights
	anonymous  rights
	patterns   rights // apply to all clients, after their own rules
	sources    []source
	partial    bool // some rules are unknown, so nothing can safely be allowed
}

func newPolicy() *policy { return &policy{users: map[string]*rights{}} }

// of returns all rules that apply to a user. The empty name means an anonymous client.
func (p *policy) of(user string) (u rights) {
	if user == "" {
		u = p.anonymous
	} else if own := p.users[user]; own != nil {
		u = *own
	}
	if !u.dynamic && !strings.ContainsAny(user, "+#") {
		u.read, u.write = slices.Concat(u.read, p.patterns.read), slices.Concat(u.write, p.patterns.write)
	}
	return u
}

// resolve substitutes a client's username and client ID into the pattern rules of a list.
func resolve(list []entry, user, clientID string) (out []entry) {
	for _, e := range list {
		if e.pattern {
			if strings.ContainsAny(user+clientID, "+#") {
				break
			}
			if user == "" && strings.Contains(e.filter, "%u") {
				continue
			}
			parts := strings.Split(e.filter, "%u")
			for i := range parts {
				parts[i] = strings.ReplaceAll(parts[i], "%c", clientID)
			}
			e.filter = strings.Join(parts, user)
		}
		out = append(out, e)
	}
	return out
}

// allows reports whether a resolved list allows a topic.
func allows(list []entry, name string) bool {
	i := slices.IndexFunc(list, func(e entry) bool { return topic.Match(e.filter, name) })
	return i >= 0 && list[i].allow
}

// narrow returns the subfilters of filter for which a resolved list allows every topic. With withholds, a subfilter may
// include denied topics, which the node then does not deliver.
func narrow(list []entry, filter string, withholds bool) (parts []string) {
	var denials []entry
	for _, e := range list {
		part, ok := intersect(filter, e.filter)
		switch {
		case !ok:
		case !e.allow:
			denials = append(denials, e)
		case slices.ContainsFunc(denials, func(d entry) bool {
			_, ok := intersect(part, d.filter)
			return ok && (!withholds || covers(d.filter, part))
		}):
		case !slices.ContainsFunc(parts, func(p string) bool { return topic.Covers(p, part) }):
			parts = append(slices.DeleteFunc(parts, func(p string) bool { return topic.Covers(part, p) }), part)
		}
	}
	return parts
}

// roots returns $SYS and every other first level that starts with $ in the lists.
func roots(lists ...[]entry) []string {
	all := []string{"$SYS"}
	for _, list := range lists {
		for _, e := range list {
			if first, _, _ := strings.Cut(e.filter, "/"); isDollar(first) {
				all = append(all, first)
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func split(list []entry, test func(entry) bool) (yes, no []entry) {
	for _, e := range list {
		if test(e) {
			yes = append(yes, e)
		} else {
			no = append(no, e)
		}
	}
	return yes, no
}
