package mosquitto

import (
	"fmt"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
)

// aclFile adds an ACL file to a policy.
func (r *reader) aclFile(p *policy, file, text string) {
	owner, count := &p.anonymous, 0
	for n, line := range lines(text) {
		place := fmt.Sprintf("%s:%d: %.200s", file, n, line)
		switch word, rest := cutWord(line); {
		case word == "user" && rest != "":
			if p.users[rest] == nil {
				p.users[rest] = &rights{}
			}
			owner = p.users[rest]
		case word == "topic" && owner.addLine(rest, false, place), word == "pattern" && p.patterns.addLine(rest, true, place):
			count++
		default: // the line may have been meant to deny a topic, or to start another user's rules
			p.partial = true
			r.missing(inventory.Rules, r.rowName(fmt.Sprintf("%s:%d", file, n)), 1, "not a valid ACL line", "fix the line and run the plan again")
		}
	}
	p.anonymous.denialsFirst()
	p.patterns.denialsFirst()
	for _, u := range p.users {
		u.denialsFirst()
	}
	p.sources = append(p.sources, source{file, count})
}

// addLine parses "[ACCESS] FILTER", and reports whether it is valid.
func (u *rights) addLine(s string, pattern bool, place string) bool {
	access, filter := cutWord(s)
	if filter == "" {
		access, filter = "readwrite", access
	}
	if !validFilter(filter) {
		return false
	}
	e := entry{allow: access != "deny", filter: filter, pattern: pattern, origin: origin{place, place}}
	switch access {
	case "read":
		u.read = append(u.read, e)
	case "write":
		u.write = append(u.write, e)
	case "readwrite", "deny":
		u.read, u.write = append(u.read, e), append(u.write, e)
	default:
		return false
	}
	return true
}

// denialsFirst sorts the rules into the order in which mosquitto checks them: deny rules first.
func (u *rights) denialsFirst() {
	for _, list := range []*[]entry{&u.read, &u.write} {
		allows, denials := split(*list, func(e entry) bool { return e.allow })
		*list = append(denials, allows...)
	}
}
