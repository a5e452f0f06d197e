// Package accesslist enforces the access rules of users: one list for each username, and one for all clients. The lists are
// rows of the replicated metadata. A [Chain] reads them from there, so a write has nothing to rebuild, and compiles each
// list when a client first needs it. A [Follower] applies changes to the clients that already have access.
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

// Compile checks and compiles the rules of a list.
func Compile(rules []raftstore.AccessRule) (*acl.Rules, error) {
	out := &acl.Rules{}
	for i, r := range rules {
		u := acl.Rule{Deny: r.Permission == "deny", Publish: r.Action == "publish" || r.Action == "all", Subscribe: r.Action == "subscribe" || r.Action == "all"}
		u.Topic, u.Equal = strings.CutPrefix(r.Topic, "eq ")
		var err error
		switch {
		case !u.Deny && r.Permission != "allow":
			err = fmt.Errorf("the permission must be allow or deny, not %.40q", r.Permission)
		case !u.Publish && !u.Subscribe:
			err = fmt.Errorf("the action must be publish, subscribe or all, not %.40q", r.Action)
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

// Chain is an authorizer that checks a client's own list, the list for all clients, and then Next.
type Chain struct {
	View     raftstore.View
	Disabled bool                  // the lists are skipped
	Trial    *raftstore.AccessList // if not nil, it takes the place of the stored list with its username
	Next     *acl.Rules
	Style    Style
}

// Style says how a [Chain] differs on a node that runs with the configuration of EMQ or EMQX.
type Style struct {
	NoDollar    bool   // see acl.Rule
	NextCanDeny bool   // a denial of Next takes precedence over the lists
	BuiltIn     string // the text of the rules that apply without an ACL file
}

// StyleOf returns the style of a node. It does not change while the node runs.
func StyleOf(cfg *config.Config) Style {
	t := cfg.Translation()
	s := Style{NoDollar: t.Applies() || t.Mosquitto != nil, NextCanDeny: t.Lists == config.DatabaseAfterFile, BuiltIn: acl.DefaultText}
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

// decide returns the first verdict that check gives for a list of the client, and that list.
func (c Chain) decide(client *engine.ClientInfo, check func(*acl.Rules) engine.Verdict) (engine.Verdict, *raftstore.AccessList) {
	if c.Disabled || c.Trial == nil && !c.View.HasAccessLists() {
		return engine.Ignore, nil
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
			return v, own
		}
		// An authenticator that ignores case must not let a client escape its deny rules by another spelling.
		if client.FoldUsername {
			for _, l := range c.View.AccessListsFolded(client.Username) {
				if verdictOf(c.list(l.Username)) == engine.Deny {
					return engine.Deny, c.list(l.Username)
				}
			}
		}
	}
	common := c.list(raftstore.AllClients)
	return verdictOf(common), common
}

// check returns the verdict, and the list that has decided, or nil.
func (c Chain) check(client *engine.ClientInfo, q engine.AccessRequest) (engine.Verdict, *raftstore.AccessList) {
	verdictOf := func(r *acl.Rules) engine.Verdict {
		if r = c.Style.forTopic(r, q.Name); q.Options == 0 {
			return r.Authorize(client, q.Action, q.Name)
		}
		qos, retain := q.Options.Unpack()
		return r.AuthorizeWith(client, q.Action, q.Name, qos, retain)
	}
	return c.decideWithNext(client, verdictOf, func() engine.Verdict { return verdictOf(c.Next) })
}

// decideWithNext is decide, followed by next. Next never allows what a list denies, although EMQX lets a file that comes first do that: a
// file that ends with {allow, all} would end the restrictions of all users.
func (c Chain) decideWithNext(client *engine.ClientInfo, check func(*acl.Rules) engine.Verdict, next func() engine.Verdict) (engine.Verdict, *raftstore.AccessList) {
	if c.Style.NextCanDeny && next() == engine.Deny {
		return engine.Deny, nil
	}
	if v, l := c.decide(client, check); v != engine.Ignore {
		return v, l
	}
	return next(), nil
}

// Authorize implements engine.Authorizer.
func (c Chain) Authorize(client *engine.ClientInfo, action engine.Action, topic string) engine.Verdict {
	v, _ := c.check(client, engine.AccessRequest{Name: topic, Action: action})
	return v
}

// OptionDependent implements engine.OptionAware. Only Next can have such conditions.
func (c Chain) OptionDependent() bool { return c.Next.OptionDependent() }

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
	if !c.Disabled && (c.Trial != nil || c.View.HasAccessLists()) {
		if client.Username != "" {
			rules = listed(client.Username).AppendRules(rules, client)
			if client.FoldUsername {
				for _, l := range c.View.AccessListsFolded(client.Username) {
					rules = listed(l.Username).AppendDenials(rules, client)
				}
			}
		}
		rules = listed(raftstore.AllClients).AppendRules(rules, client)
	}
	return styled(c.Next).AppendRules(rules, client)
}

// DecidesReplay implements engine.ReplayAware.
func (c Chain) DecidesReplay() bool { return true }

// Confines implements engine.AllowList. As with deny rules, another spelling of a username does not escape its list.
func (c Chain) Confines(client *engine.ClientInfo) bool {
	if c.Next.HasAllowRule() {
		return true
	}
	v, _ := c.decide(client, func(r *acl.Rules) engine.Verdict {
		if r.HasAllowRule() {
			return engine.Deny
		}
		return engine.Ignore
	})
	return v == engine.Deny
}

// RuleFor implements engine.RuleNamer.
func (c Chain) RuleFor(client *engine.ClientInfo, q engine.AccessRequest) string {
	_, l := c.check(client, q)
	if l == nil {
		return c.Style.forTopic(c.Next, q.Name).RuleFor(client, q)
	}
	if _, err := Compile(l.Rules); err != nil {
		return fmt.Sprintf("%s, which this release cannot read: %v", Describe(l.Username), err)
	}
	i := c.Style.forTopic(compiled(l), q.Name).First(client, q.Action, q.Name)
	r := l.Rules[i]
	return fmt.Sprintf("%s, rule %d: %s %s %.200s", Describe(l.Username), i+1, r.Permission, r.Action, r.Topic)
}

// Needs implements engine.FactDependent.
func (c Chain) Needs(client *engine.ClientInfo, action engine.Action, topic string, missing engine.Facts, verdict engine.Verdict) (needed engine.Facts) {
	if !c.Disabled && c.View.HasAccessLists() {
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
	c.decideWithNext(client, check, func() engine.Verdict { return check(c.Next) })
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
	return found
}

// AllowedFilters is [acl.AllowedFilters] for all rules of the chain.
func (c Chain) AllowedFilters(client *engine.ClientInfo) (own, shared []string) {
	own, shared = acl.AllowedFilters(c.Next, client)
	for _, name := range []string{client.Username, raftstore.AllClients} {
		if l := c.list(name); l != nil && !c.Disabled {
			moreOwn, moreShared := acl.AllowedFilters(compiled(l), client)
			own, shared = append(own, moreOwn...), append(shared, moreShared...)
		}
	}
	return own, shared
}

var (
	_ engine.RuleNamer = Chain{}
	_ engine.AllowList = Chain{}
)
