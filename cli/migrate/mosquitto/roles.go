package mosquitto

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
)

// roleSet holds the roles of a dynamic security file.
type roleSet struct {
	*reader
	byName   map[string]role
	defaults role
	roots    []string
	modern   bool // written by 2.1: %c and %u are placeholders, and # in a subscribePattern excludes $ topics
}

type role struct {
	rights
	noWildcards bool // allowwildcardsubs is false, which also affects the roles after this one
}

func (r *reader) roles(file string, f *dynsecFile) roleSet {
	s := roleSet{reader: r, byName: map[string]role{}}
	s.modern = f.ChangeIndex != nil || slices.ContainsFunc(f.Clients, func(c dynsecClient) bool { return c.Encoded != "" })
	var all []entry
	for _, d := range f.Roles {
		if _, seen := s.byName[d.Rolename]; !seen {
			o := r.role(file, d, s.modern)
			s.byName[d.Rolename] = o
			all = append(all, slices.Concat(o.read, o.write, o.subscribe)...)
		}
	}
	r.policy.sources = append(r.policy.sources, source{file, len(all)})
	s.roots = slices.DeleteFunc(roots(all), func(root string) bool { return root == "$share" || strings.HasPrefix(root, "$CONTROL") })
	everything := entry{allow: true, filter: "#"}
	if f.DefaultACLAccess.PublishClientSend {
		s.defaults.write = s.withDollars(everything)
	}
	if f.DefaultACLAccess.PublishClientReceive {
		s.defaults.read = s.withDollars(everything)
	}
	if f.DefaultACLAccess.Subscribe {
		s.defaults.subscribe = s.withDollars(everything)
	}
	return s
}

func (r *reader) role(file string, d dynsecRole, patterns bool) role {
	o := role{noWildcards: d.AllowWildcardSubs != nil && !*d.AllowWildcardSubs}
	var literals []entry
	slices.SortStableFunc(d.ACLs, func(a, b dynsecACL) int { return cmp.Compare(b.Priority, a.Priority) })
	for _, a := range d.ACLs {
		e := entry{allow: a.Allow, filter: a.Topic, pattern: patterns && slices.ContainsFunc(strings.Split(a.Topic, "/"), isPlaceholder)}
		if !patterns && slices.ContainsFunc(strings.Split(a.Topic, "/"), isPlaceholder) {
			r.changed(inventory.Rules, file, 1, "%c and %u are no placeholders, because the file looks like one of mosquitto 2.0; "+
				`if it is for 2.1, add the field "changeIndex": 1`, "")
		}
		switch kind := strings.ToLower(a.ACLType); {
		case !validFilter(a.Topic):
			r.policy.partial = r.policy.partial || !a.Allow
			r.missing(inventory.Rules, r.rowName(file+": role "+quote(d.Rolename)), 1, "invalid topic filter", "fix the rule and run the plan again")
		case kind == "publishclientsend":
			o.write = append(o.write, e)
		case kind == "publishclientreceive":
			o.read = append(o.read, e)
		case kind == "subscribepattern":
			o.subscribe = append(o.subscribe, e)
		case kind == "subscribeliteral":
			literals = append(literals, entry{allow: a.Allow, filter: a.Topic, literal: true})
		case strings.HasPrefix(kind, "unsubscribe"):
			r.left(inventory.Rules, file, 1, "a rule for unsubscribing, which Lacewing always allows", "")
		default:
			r.left(inventory.Rules, file, 1, "a rule with an unknown acltype, which mosquitto also ignores", "")
		}
	}
	o.subscribe = append(literals, o.subscribe...)
	return o
}

// rights concatenates the rules of the linked roles in order, followed by the default access.
func (s roleSet) rights(links []dynsecLink) rights {
	u, noWildcards := rights{dynamic: true}, false
	add := func(o role) {
		noWildcards = noWildcards || o.noWildcards
		u.read, u.write = append(u.read, o.read...), append(u.write, o.write...)
		for _, e := range o.subscribe {
			e.noWildcards = noWildcards
			if s.modern {
				u.subscribe = append(u.subscribe, e)
			} else {
				u.subscribe = append(u.subscribe, s.withDollars(e)...)
			}
		}
	}
	for _, l := range links {
		o, ok := s.byName[l.Rolename]
		if !ok {
			s.left(inventory.Rules, s.rowName("role "+quote(l.Rolename)), 1, "assigned to a client but not defined, so it granted nothing in mosquitto either", "")
		}
		add(o)
	}
	add(s.defaults)
	return u
}

// withDollars expands a rule whose leading wildcard also matches $ topics, by adding a copy for each $ root.
func (s roleSet) withDollars(e entry) []entry {
	list := []entry{e}
	if e.literal || !startsWithWildcard(e.filter) {
		return list
	}
	rest := e.filter[1:]
	if e.filter == "#" {
		rest = "/#"
	}
	for _, root := range s.roots {
		e.filter = root + rest
		list = append(list, e)
	}
	return list
}
