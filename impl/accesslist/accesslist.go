// Package accesslist enforces the access rules of users: one list for each username, the groups that it is a member of, and one list for
// all clients. Lists and groups are rows of the replicated metadata. A [Chain] reads them from there, so a write has nothing to rebuild, and
// compiles each when a client first needs it. A [Follower] and a [GroupFollower] apply changes to the clients that already have access.
package accesslist

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// NoRetain is the suffix of the action of a rule that excludes retained messages, in the Lacewing API. It is not a field of its own, because
// a program that does not know the field would drop it when it stores a list again.
const NoRetain = "_no_retain"

// NewRule returns a rule from its fields in the Lacewing API.
func NewRule(permission, action, topic string) raftstore.AccessRule {
	action, noRetain := strings.CutSuffix(action, NoRetain)
	return raftstore.AccessRule{Permission: permission, Action: action, Topic: topic, NoRetain: noRetain}
}

// Compile checks and compiles the rules of a list.
func Compile(rules []raftstore.AccessRule) (*acl.Rules, error) {
	out := &acl.Rules{}
	for i, r := range rules {
		u := acl.Rule{Deny: r.Permission == "deny", Publish: r.Action == "publish" || r.Action == "all", Subscribe: r.Action == "subscribe" || r.Action == "all"}
		u.Topic, u.Equal = strings.CutPrefix(r.Topic, "eq ")
		u.ExceptRetained = r.NoRetain
		var err error
		switch {
		case !u.Deny && r.Permission != "allow":
			err = fmt.Errorf("the permission must be allow or deny, not %.40q", r.Permission)
		case !u.Publish && !u.Subscribe:
			err = fmt.Errorf("the action must be publish, subscribe or all, not %.40q", r.Action)
		case r.NoRetain && (u.Deny || !u.Publish):
			err = errors.New("only an allow rule with the action publish or all can exclude retained messages")
		case u.Topic == "": // it would match every topic
			err = errors.New("the topic is empty")
		default:
			err = out.Add(u)
		}
		if err != nil {
			return nil, fmt.Errorf("rule %d: %w", i+1, err)
		}
	}
	return out, nil
}

// compiled returns the compiled rules of a stored list. A list that this release cannot compile denies everything.
func compiled(l *raftstore.AccessList) *acl.Rules {
	if rules, ok := l.Compiled.Load().(*acl.Rules); ok {
		return rules
	}
	rules, err := Compile(l.Rules)
	if err != nil {
		rules = &acl.Rules{}
		_ = rules.Add(acl.Rule{Deny: true, Publish: true, Subscribe: true}) // a rule without a topic is valid
	}
	if l.Username != raftstore.AllClients {
		rules.TieToUsername(nil)
	}
	if l.Confined {
		rules.SetHasAllowRule(true)
	}
	l.Compiled.Store(rules)
	return rules
}

// Describe names a list in a message.
func Describe(username string) string {
	if username == raftstore.AllClients {
		return "the list for all clients"
	}
	return fmt.Sprintf("the list of user %.100q", username)
}

// Chain is an authorizer that checks a client's own list, its groups, the list for all clients, and then Next.
type Chain struct {
	View     raftstore.View
	Disabled bool // the lists and the groups are skipped
	Now      Clock
	Trial    *raftstore.AccessList // if not nil, it takes the place of the stored list with its username
	Next     *acl.Rules
	Style    Style
	Index    *GroupIndex // may be nil

	skipsGroups, ignoresExpiry bool // see SplitGroups
}

// Style says how a [Chain] differs on a node that runs with the configuration of EMQ or EMQX.
type Style struct {
	NoDollar    bool   // see acl.Rule
	NextCanDeny bool   // a denial of Next takes precedence over the lists
	BuiltIn     string // the text of the rules that apply without an ACL file
}

// StyleOf returns the style of a node. Only NoDollar changes while the node runs.
func StyleOf(cfg *config.Config) Style {
	t := cfg.Translation()
	s := Style{NoDollar: t.Applies() || !cfg.Bool(config.MatchDollarKey), NextCanDeny: t.Lists == config.DatabaseAfterFile, BuiltIn: acl.DefaultText}
	if cfg.StatesEMQXRelease() {
		s.BuiltIn = acl.DefaultTextOfEMQX5
	} else if cfg.HasOriginalDefaults() {
		s.BuiltIn = acl.DefaultTextOfEMQ
	}
	return s
}

// excludesWildcards reports whether the leading wildcards of allow rules do not match a topic. They match a delayed message, because
// its real topic is checked too, and EMQX checks only that.
func (s Style) excludesWildcards(topic string) bool {
	return s.NoDollar && strings.HasPrefix(topic, "$") && !strings.HasPrefix(topic, "$delayed/")
}

// forTopic returns rules as they apply to a topic.
func (s Style) forTopic(rules *acl.Rules, topic string) *acl.Rules {
	if s.excludesWildcards(topic) {
		return rules.WithoutDollar()
	}
	return rules
}

func (c Chain) list(username string) *raftstore.AccessList {
	if c.Trial != nil && c.Trial.Username == username {
		return c.Trial
	}
	return c.View.AccessList(username)
}

// hasRules reports whether any list or group is checked.
func (c Chain) hasRules() bool {
	return !c.Disabled && (c.Trial != nil || c.View.HasAccessLists() || c.View.HasGroups())
}

// An origin is the list or the group that has decided a request. It is zero for Next.
type origin struct {
	list  *raftstore.AccessList
	group *raftstore.Group
}

// decide returns the first verdict that check gives for a list or a group of the client, and where that is from. check is about the
// given topic or filter.
func (c Chain) decide(client *engine.ClientInfo, name string, check func(*acl.Rules) engine.Verdict) (engine.Verdict, origin) {
	if !c.hasRules() {
		return engine.Ignore, origin{}
	}
	verdictOf := func(l *raftstore.AccessList) engine.Verdict {
		if l == nil {
			return engine.Ignore
		}
		return check(compiled(l))
	}
	if client.Username != "" {
		own := c.list(client.Username)
		if v := verdictOf(own); v != engine.Ignore {
			return v, origin{list: own}
		}
		// An authenticator that ignores case must not let a client escape its deny rules by another spelling.
		if client.FoldUsername {
			for _, l := range c.View.AccessListsFolded(client.Username) {
				if verdictOf(c.list(l.Username)) == engine.Deny {
					return engine.Deny, origin{list: c.list(l.Username)}
				}
			}
		}
		if v, g := c.askGroups(client.Username, name, check); v != engine.Ignore {
			return v, origin{group: g}
		}
	}
	common := c.list(raftstore.AllClients)
	return verdictOf(common), origin{list: common}
}

// check returns the verdict, and where it is from.
func (c Chain) check(client *engine.ClientInfo, q engine.AccessRequest) (engine.Verdict, origin) {
	verdictOf := func(r *acl.Rules) engine.Verdict {
		if r = c.Style.forTopic(r, q.Name); q.Options == 0 {
			return r.Authorize(client, q.Action, q.Name)
		}
		qos, retain := q.Options.Unpack()
		return r.AuthorizeWith(client, q.Action, q.Name, qos, retain)
	}
	return c.decideWithNext(client, q.Name, verdictOf, func() engine.Verdict { return verdictOf(c.Next) })
}

// decideWithNext is decide, followed by next. Next never allows what a list denies, although EMQX lets a file that comes first do that: a
// file that ends with {allow, all} would end the restrictions of all users.
func (c Chain) decideWithNext(client *engine.ClientInfo, name string, check func(*acl.Rules) engine.Verdict, next func() engine.Verdict) (engine.Verdict, origin) {
	if c.Style.NextCanDeny && next() == engine.Deny {
		return engine.Deny, origin{}
	}
	if v, from := c.decide(client, name, check); v != engine.Ignore {
		return v, from
	}
	return next(), origin{}
}

// Authorize implements engine.Authorizer.
func (c Chain) Authorize(client *engine.ClientInfo, action engine.Action, topic string) engine.Verdict {
	v, _ := c.check(client, engine.AccessRequest{Name: topic, Action: action})
	return v
}

// OptionDependent implements engine.OptionAware.
func (c Chain) OptionDependent() bool {
	return c.Next.OptionDependent() || c.View.HasRuleConditions() || c.Trial != nil && compiled(c.Trial).OptionDependent()
}

// IsCheap implements engine.Cheap. A list is short, so it does not count.
func (c Chain) IsCheap() bool { return c.Next.IsCheap() && !c.View.HasUserInManyGroups() }

// AuthorizeWith implements engine.OptionAware.
func (c Chain) AuthorizeWith(client *engine.ClientInfo, action engine.Action, topic string, qos packet.QoS, retain bool) engine.Verdict {
	v, _ := c.check(client, engine.NewAccessRequest(action, topic, qos, retain))
	return v
}

// AppendRules implements engine.RuleLister, in the order of decideWithNext.
func (c Chain) AppendRules(rules []engine.TopicRule, client *engine.ClientInfo) []engine.TopicRule {
	styled := func(r *acl.Rules) *acl.Rules { return c.Style.forTopic(r, "$") } // the style changes nothing for other topics
	listed := func(username string) *acl.Rules {
		if l := c.list(username); l != nil {
			return styled(compiled(l))
		}
		return nil
	}
	if c.Style.NextCanDeny {
		rules = styled(c.Next).AppendDenials(rules, client)
	}
	if c.hasRules() {
		if client.Username != "" {
			rules = listed(client.Username).AppendRules(rules, client)
			if client.FoldUsername {
				for _, l := range c.View.AccessListsFolded(client.Username) {
					rules = listed(l.Username).AppendDenials(rules, client)
				}
			}
			rules = groupRules{c}.AppendRules(rules, client)
		}
		rules = listed(raftstore.AllClients).AppendRules(rules, client)
	}
	return styled(c.Next).AppendRules(rules, client)
}

// DecidesReplay implements engine.ReplayAware.
func (c Chain) DecidesReplay() bool { return true }

// Confines implements engine.AllowList. As with deny rules, another spelling of a username does not escape its list.
func (c Chain) Confines(client *engine.ClientInfo) bool {
	if c.IsMember(client.Username) || c.Next.HasAllowRule() {
		return true
	}
	v, _ := c.decide(client, "", func(r *acl.Rules) engine.Verdict {
		if r.HasAllowRule() {
			return engine.Deny
		}
		return engine.Ignore
	})
	return v == engine.Deny
}

// RuleFor implements engine.RuleNamer.
func (c Chain) RuleFor(client *engine.ClientInfo, q engine.AccessRequest) string {
	_, from := c.check(client, q)
	first := func(rules *acl.Rules) int { return c.Style.forTopic(rules, q.Name).FirstFor(client, q) }
	if g := from.group; g != nil {
		return fmt.Sprintf("%s: %.200s", DescribeGroup(g.Name), g.Rules[first(compiledGroup(g))])
	}
	l := from.list
	if l == nil {
		return c.Style.forTopic(c.Next, q.Name).RuleFor(client, q)
	}
	if _, err := Compile(l.Rules); err != nil {
		return fmt.Sprintf("%s, which this release cannot read: %v", Describe(l.Username), err)
	}
	i := first(compiled(l))
	return fmt.Sprintf("%s, rule %d: %.220s", Describe(l.Username), i+1, l.Rules[i])
}

// GroupFor returns the name of the group that allows a request, or "".
func (c Chain) GroupFor(client *engine.ClientInfo, q engine.AccessRequest) string {
	if _, from := c.check(client, q); from.group != nil {
		return from.group.Name
	}
	return ""
}

// Needs implements engine.FactDependent.
func (c Chain) Needs(client *engine.ClientInfo, action engine.Action, topic string, missing engine.Facts, verdict engine.Verdict) (needed engine.Facts) {
	if c.hasRules() {
		needed = missing & engine.FactUsername
	}
	check := func(r *acl.Rules) engine.Verdict {
		r = c.Style.forTopic(r, topic)
		needed |= r.Needs(client, action, topic, missing, verdict)
		if needed != 0 {
			return engine.Ignore
		}
		return r.Authorize(client, action, topic)
	}
	c.decideWithNext(client, topic, check, func() engine.Verdict { return check(c.Next) })
	return needed
}

// GrantsByName implements engine.NameDependent.
func (c Chain) GrantsByName(chosen engine.Names) bool {
	found := c.Next.GrantsByName(chosen)
	if found || c.Disabled {
		return found
	}
	harmless := map[string]bool{} // topics with placeholders, which the lists of a fleet mostly share
	grants := func(l *raftstore.AccessList) bool {
		return l != nil && slices.ContainsFunc(l.Rules, func(r raftstore.AccessRule) bool {
			switch {
			case r.Permission != "allow":
				return false
			case l.Username != raftstore.AllClients && chosen&engine.NameUsername != 0:
				return true
			case harmless[r.Topic] || !strings.ContainsAny(r.Topic, "%{"):
				return false
			}
			rules, _ := Compile([]raftstore.AccessRule{r}) // an invalid rule grants nothing
			harmless[r.Topic] = !rules.GrantsByName(chosen)
			return !harmless[r.Topic]
		})
	}
	if grants(c.View.AccessList(raftstore.AllClients)) {
		return true
	}
	c.View.EachAccessList(0, func(l *raftstore.AccessList) bool {
		found = grants(l)
		return !found
	})
	c.View.EachGroup(func(g *raftstore.Group) bool {
		found = found || grants(&raftstore.AccessList{Username: g.Name, Rules: g.Rules}) // like a list, it applies by username
		return !found
	})
	return found
}

// AllowedFilters is [acl.AllowedFilters] for all rules of the chain.
func (c Chain) AllowedFilters(client *engine.ClientInfo) (own, shared []string) {
	own, shared = acl.AllowedFilters(c.Next, client)
	add := func(rules *acl.Rules) {
		moreOwn, moreShared := acl.AllowedFilters(rules, client)
		own, shared = append(own, moreOwn...), append(shared, moreShared...)
	}
	if !c.Disabled {
		add(c.ownRules(client.Username))
		c.eachGroupOf(client.Username, func(g *raftstore.Group) bool {
			add(compiledGroup(g))
			return true
		})
		add(c.ownRules(raftstore.AllClients))
	}
	return own, shared
}

var (
	_ engine.RuleNamer  = Chain{}
	_ engine.AllowList  = Chain{}
	_ engine.GroupAware = Chain{}
)
