package accesslist

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file answers questions about the rules of all users. It decides no request.

const (
	// maxOverrides limits the warnings about overridden deny rules, and about members that keep access.
	maxOverrides = 3
	// maxComparisons bounds the search for those rules, whose cost is the product of the deny rules and the lists.
	maxComparisons = 2_000_000
)

// A Source is a kind of place that has rules.
type Source string

// The sources, in the order in which a [Chain] checks them.
const (
	UserList   Source = "list"
	Group      Source = "group"
	CommonList Source = "all_clients"
	NextRules  Source = "rules"
)

// A Grant is an allow rule that gives access to a topic.
type Grant struct {
	Source Source
	Rule   string
	// Membership has the username of a list, the name of a group, or both for a member of that group.
	raftstore.Membership
	// SoleUsername is the only user to whom a common rule gives the topic, or "" if there may be several.
	SoleUsername string
}

// EachGrant calls visit for the allow rules that may give a client an action on some topic of a valid filter: once for each user whose list
// or group has the rule, and once for the group itself. A tenant's topic has the tenant's prefix. isClosed means that a deny rule takes the
// rest of the filter from all clients.
//
// It skips the users' lists and the groups' rows that precede those of from, which may be zero, and ends when visit returns false.
func (c Chain) EachGrant(action engine.Action, filter string, from Grant, visit func(Grant) bool) (isClosed bool) {
	tenant, _ := topic.TenantOf(filter)
	if own, hasPrefix := strings.CutPrefix(filter, topic.TenantPrefix+tenant+"/"); hasPrefix && own != "" && c.isTenant(tenant) {
		filter = own
	} else {
		tenant = ""
	}
	grants := func(rules *acl.Rules, client *engine.ClientInfo) ([]int, bool) {
		return c.Style.forTopic(rules, filter).Grants(client, action, filter)
	}
	anyone := &engine.ClientInfo{}
	ofNext, isClosed := grants(c.Next, anyone)
	if c.Style.NextCanDeny && isClosed && len(ofNext) == 0 {
		return true
	}
	goesOn := true
	// reportRule visits one rule. For a common rule that fits only one user, it names that user, unless the user's list denies the topic.
	reportRule := func(g Grant, rules *acl.Rules, index int) {
		if g.Source == CommonList || g.Source == NextRules {
			g.SoleUsername = c.Style.forTopic(rules, filter).SoleUsername(index, tenant, filter)
		}
		if g.SoleUsername != "" && c.hasRules() {
			if _, isDenied := grants(c.ownRules(g.SoleUsername), c.userClient(g.SoleUsername)); isDenied {
				return
			}
		}
		goesOn = goesOn && visit(g)
	}
	// report visits the rules that grant the filter to client, and reports whether they deny the rest.
	report := func(g Grant, stored []raftstore.AccessRule, rules *acl.Rules, client *engine.ClientInfo) bool {
		indexes, isClosed := grants(rules, client)
		for _, i := range indexes {
			g.Rule = stored[i].String()
			reportRule(g, rules, i)
		}
		return isClosed
	}
	reportList := func(l *raftstore.AccessList) bool {
		if !mayAllow(l.Rules, filter) {
			return true
		}
		if client := c.userClient(l.Username); client.Tenant == tenant {
			rules, _ := Compile(l.Rules) // not cached, because the list may never be used on this node
			report(Grant{Source: UserList, Username: l.Username}, l.Rules, rules, client)
		}
		return goesOn
	}
	now := c.Now.Unix()
	reportGroup := func(g *raftstore.Group) bool {
		if !mayAllow(g.Rules, filter) {
			return true
		}
		if g.Name != from.Group || from.Username == "" {
			report(Grant{Source: Group, Group: g.Name}, g.Rules, compiledGroup(g), anyone)
		}
		c.View.EachMembership(g.Name, from.Membership, func(m raftstore.Membership) bool {
			client := c.userClient(m.Username)
			if _, isDenied := grants(c.ownRules(m.Username), client); !isDenied && client.Tenant == tenant && !m.HasExpired(now) {
				report(Grant{Source: Group, Membership: m}, g.Rules, compiledGroup(g), client)
			}
			return goesOn
		})
		return goesOn
	}
	if c.hasRules() {
		if from.Source == "" || from.Source == UserList {
			c.View.EachAccessList(c.View.CountAccessListsBefore(from.Username), reportList)
			from = Grant{Source: Group}
		}
		if from.Source == Group && goesOn {
			c.View.EachGroupFrom(from.Group, reportGroup)
		}
		if l := c.list(raftstore.AllClients); l != nil && report(Grant{Source: CommonList}, l.Rules, compiled(l), anyone) {
			return true
		}
	}
	if len(ofNext) > 0 {
		sources := c.Next.Sources()
		for _, i := range ofNext {
			reportRule(Grant{Source: NextRules, Rule: fmt.Sprintf("line %d: %.500s", sources[i].Line, sources[i].Text)}, c.Next, i)
		}
	}
	return isClosed
}

func (c Chain) isTenant(name string) bool {
	_, exists := c.View.Tenant(name)
	return exists
}

// userClient returns a client of which only the username is known.
func (c Chain) userClient(username string) *engine.ClientInfo {
	client := &engine.ClientInfo{Username: username, HasUsername: true}
	if prefix := tenantname.Prefix(username); c.isTenant(prefix) {
		client.Tenant = prefix
	}
	return client
}

// ownRules returns the compiled list of a user, or nil if it has no rules.
func (c Chain) ownRules(username string) *acl.Rules {
	if l := c.list(username); l != nil && len(l.Rules) > 0 {
		return compiled(l)
	}
	return nil
}

// mayAllow is a quick test that is false only if no allow rule overlaps filter.
func mayAllow(rules []raftstore.AccessRule, filter string) bool {
	head := func(text string) string {
		if i := strings.IndexAny(text, "+#%$"); i >= 0 {
			return strings.TrimSuffix(text[:i], "/")
		}
		return text
	}
	wanted := head(filter)
	return slices.ContainsFunc(rules, func(r raftstore.AccessRule) bool {
		granted := head(strings.TrimPrefix(r.Topic, "eq "))
		return r.Permission == "allow" && (strings.HasPrefix(granted, wanted) || strings.HasPrefix(wanted, granted))
	})
}

// Shadow describes a deny rule in the list of a user that takes precedence over a rule of a group, or returns "".
func (c Chain) Shadow(username string, g *raftstore.Group) string {
	own, rules := c.ownRules(username), compiledGroup(g)
	for _, denial := range own.Denials() {
		client := c.userClient(username)
		for i := range rules.Len() {
			if l := c.list(username); denial.Conflicts(client, rules, i) && denial.Index < len(l.Rules) {
				return fmt.Sprintf("%s is checked first, so its rule %d (%.200s) takes precedence over the rule %.200q of %s",
					Describe(username), denial.Index+1, l.Rules[denial.Index], g.Rules[i], DescribeGroup(g.Name))
			}
		}
	}
	return ""
}

// KeptAccess describes the first members of a group that can still use the topic of a rule that the group has lost, through their own lists
// or any group. The search ends after maxComparisons, and then says so.
func (c Chain) KeptAccess(group string, lost []raftstore.AccessRule) (warnings []string) {
	now, left := c.Now.Unix(), maxComparisons
	// findSource names what grants a client an action on a part of a filter, or returns "".
	findSource := func(client *engine.ClientInfo, action engine.Action, filter string) (source string) {
		grants := func(rules *acl.Rules) ([]int, bool) {
			left -= 1 + rules.Len()
			return c.Style.forTopic(rules, filter).Grants(client, action, filter)
		}
		if own := c.ownRules(client.Username); own != nil {
			if indexes, isClosed := grants(own); len(indexes) > 0 {
				return "its own list"
			} else if isClosed {
				return ""
			}
		}
		c.eachGroupOf(client.Username, func(g *raftstore.Group) bool {
			if indexes, _ := grants(compiledGroup(g)); len(indexes) > 0 {
				source = DescribeGroup(g.Name)
			}
			return source == ""
		})
		return source
	}
	describe := func(client *engine.ClientInfo) string {
		for _, r := range lost {
			for _, action := range []engine.Action{engine.ActionPublish, engine.ActionSubscribe} {
				if r.Action != "all" && r.Action != action.String() {
					continue
				}
				if source := findSource(client, action, strings.TrimPrefix(r.Topic, "eq ")); source != "" {
					return fmt.Sprintf("user %.100q keeps access to %.200q through %s", client.Username, r.Topic, source)
				}
			}
		}
		return ""
	}
	c.View.EachMembership(group, raftstore.Membership{}, func(m raftstore.Membership) bool {
		if left <= 0 || len(warnings) == maxOverrides {
			warnings = append(warnings, "more members of "+DescribeGroup(group)+" may keep access; to list them, run: lacewing ctl acl who TOPIC")
			return false
		}
		if !m.HasExpired(now) {
			if warning := describe(c.userClient(m.Username)); warning != "" {
				warnings = append(warnings, warning)
			}
		}
		return true
	})
	return warnings
}

// Overrides describes the first deny rules in common that the list of a user or a group overrides, because those are checked first. A rule
// that denies every topic is meant to come last, and does not count. name describes a rule by its index.
func (c Chain) Overrides(common *acl.Rules, name func(index int) string) (warnings []string) {
	open := slices.DeleteFunc(common.Denials(), acl.Denial.IsCatchAll)
	if len(open) == 0 || !c.hasRules() {
		return nil
	}
	left := maxComparisons
	// compare reports whether the search goes on.
	compare := func(what string, stored []raftstore.AccessRule, rules *acl.Rules, client *engine.ClientInfo) bool {
		open = slices.DeleteFunc(open, func(d acl.Denial) bool {
			left -= 1 + rules.Len()
			for i := 0; i < rules.Len() && len(warnings) < maxOverrides; i++ {
				if d.Conflicts(client, rules, i) && d.Selects(client) {
					warnings = append(warnings, fmt.Sprintf("%s does not apply to everybody: %s is checked first, and has the rule %.200q", name(d.Index), what, stored[i]))
					return true
				}
			}
			return false
		})
		return len(open) > 0 && left > 0 && len(warnings) < maxOverrides
	}
	goesOn := true
	c.View.EachGroup(func(g *raftstore.Group) bool {
		what, rules := DescribeGroup(g.Name), compiledGroup(g)
		goesOn = compare(what, g.Rules, rules, &engine.ClientInfo{})
		c.View.EachMembership(g.Name, raftstore.Membership{}, func(m raftstore.Membership) bool { // for the deny rules that select users
			goesOn = goesOn && compare(what, g.Rules, rules, c.userClient(m.Username))
			return goesOn
		})
		return goesOn
	})
	c.View.EachAccessList(0, func(l *raftstore.AccessList) bool {
		if !goesOn || !l.HasAllowRule() {
			return goesOn
		}
		if rules, err := Compile(l.Rules); err == nil {
			left -= 10 * rules.Len() // compiling a rule costs more than comparing it
			goesOn = compare(Describe(l.Username), l.Rules, rules, c.userClient(l.Username))
		}
		return goesOn
	})
	if left <= 0 && len(open) > 0 && len(warnings) == 0 {
		warnings = append(warnings, "lists and groups take precedence over these deny rules, and there are too many to compare them all")
	}
	return warnings
}
