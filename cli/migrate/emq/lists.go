package emq

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The database rules of a username become that user's access list, so that the programs that wrote them can go on reading,
// replacing and deleting them. A node checks the lists before all rules in text form. A rule can therefore move into a list
// only if every rule that EMQX checks before it for the same client moves too.

// listRule is a database rule for a username or for all clients.
type listRule struct {
	source   string
	username string // or raftstore.AllClients
	raftstore.AccessRule
	exact bool // AccessRule has the same meaning as the original
}

// moveToLists adds the lists whose rules can all be moved, and returns their usernames. No other rule may precede the given
// ones, which are in EMQX's order.
func (r *reader) moveToLists(rules []listRule) (moved map[string]bool) {
	if r.anySource(func(o *reader) bool { return len(o.lostACL) > 0 }) { // {deny, all} will come first
		return nil
	}
	lists, moved := map[string]*raftstore.AccessList{}, map[string]bool{}
	for _, u := range rules {
		if lists[u.username] == nil {
			lists[u.username], moved[u.username] = &raftstore.AccessList{Username: u.username}, true
		}
		lists[u.username].Rules = append(lists[u.username].Rules, u.AccessRule)
		moved[u.username] = moved[u.username] && u.exact
	}
	for name, l := range lists {
		if _, err := accesslist.Compile(l.Rules); err != nil || !moved[name] || raftstore.CheckAccessList(l) != nil {
			moved[name], moved[raftstore.AllClients] = false, false
		}
	}
	for _, u := range rules {
		if !moved[u.username] {
			continue
		}
		summary := ruleSummary{allow: u.Permission == "allow", filters: []string{u.Topic}}
		r.listSummaries = append(r.listSummaries, summary)
		if l := lists[u.username]; l != nil {
			r.AccessLists, lists[u.username] = append(r.AccessLists, l), nil
			r.count(inventory.UserRules, u.source, 1, whole)
		}
	}
	return moved
}

// noteTextRules points out the rules for usernames that the REST API will not show.
func (r *reader) noteTextRules(source string) {
	r.count(inventory.Rules, source+": rules for usernames", 0, changed(
		"they become part of acl.conf, because other rules precede them or a list cannot express them; the REST API cannot list or delete them",
		"remove them from acl.conf when your program has written them again"))
}

// listRules4 converts the sorted rules of EMQX 4. It returns nil if rules for client IDs precede the others.
func listRules4(rules []dbRule) (out []listRule) {
	for _, g := range rules {
		u := listRule{g.source, g.who, raftstore.AccessRule{Permission: g.access, Action: strings.Replace(actions[g.action], "pubsub", "all", 1), Topic: g.topic}, true}
		switch {
		case g.as == "all":
			u.username = raftstore.AllClients
		case g.as != "username" || g.who == "":
			return nil
		}
		// A list also has placeholders within a level, and gives "eq " a meaning.
		u.exact = !strings.HasPrefix(g.topic, "eq ") && !slices.ContainsFunc(strings.Split(g.topic, "/"), func(level string) bool {
			return level != "%u" && level != "%c" && strings.Contains(level, "%")
		})
		out = append(out, u)
	}
	return out
}

// listRule converts a database rule of EMQX 5 for a username or for all clients.
func (r rule5) listRule() listRule {
	u, who := listRule{source: "built_in_database"}, r.who
	if conditions, _ := term.At(who, 1).(term.List); field(who, 0) == "and" && len(conditions) > 0 {
		who = conditions[0] // the owner of the rule; the other conditions cannot be expressed
	} else {
		u.exact = true
	}
	u.username, _ = term.At(who, 1).(string)
	action, unconditional := action5(r.action)
	if name, _, hasConditions := strings.Cut(strings.TrimPrefix(action, "{"), ","); hasConditions { // a list cannot have them
		action, unconditional = name, false
	}
	u.Permission, u.Action = term.Text(r.permission), strings.Replace(action, "pubsub", "all", 1)
	topics, _ := r.topics.(term.List)
	if len(topics) != 1 {
		return listRule{source: u.source, username: u.username}
	}
	_, expressible := topic5(topics[0])
	u.Topic, _ = topics[0].(string)
	if term.At(topics[0], 0) == term.Atom("eq") {
		u.Topic = "eq " + term.Text(term.At(topics[0], 1))
	} else if !strings.HasPrefix(u.Topic, "eq ") {
		u.Topic = strings.ReplaceAll(u.Topic, "%", "${%}")
	}
	u.exact = u.exact && unconditional && expressible && (u.username != "" || who == atomAll)
	return u
}
