// Package permission decides what a client may do. It has no state, takes no lock and queries no server, so the same code judges a
// connected client, an imaginary one and a draft of the rules.
//
// A [Policy] decides single requests. [Permissions] are what a policy has granted to the subscriptions of one session, and decide its
// deliveries. engine/design/ACCESS.md says how the engine keeps them up to date.
package permission

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// A Principal is a client with the result of its login.
type Principal struct {
	Client *ClientInfo
	Rules  Authorizer // from the login; may be nil
	Exempt bool       // no rules apply, because it is a superuser or its zone has none
	// WideFilters means that a denied filter may be granted in parts; see [Policy.Parts].
	WideFilters bool
}

// A Policy is the authorization chain with the settings that complete it.
type Policy struct {
	Entries    []Entry
	NoMatch    Verdict // for a request that no entry decides
	AllowLists bool    // NoMatch is Deny for a client that has an AllowList
	Scope      Scope
}

// An Entry of the chain has either local rules or a source.
type Entry struct {
	Name   string
	Rules  Authorizer
	Source Source
}

// A Source is an external server. Its results come from [Answers].
type Source interface {
	// Concerns reports whether the source has a say in an action of c.
	Concerns(c *ClientInfo, action Action) bool
	// ListsRules reports whether it returns all rules of a client, and not a verdict for each topic.
	ListsRules() bool
	// DependsOnOptions reports whether its verdicts may depend on the options of a request.
	DependsOnOptions() bool
}

// An Answer is the result of a Source.
type Answer struct {
	IsList  bool
	Rules   Authorizer // if IsList; nil if the source has no rules for the client
	Verdict Verdict    // otherwise
	// Confines means that the source of Verdict is an AllowList for the client. A source that was skipped is none.
	Confines bool
}

// Answers provides the results of the sources for one client.
type Answers interface {
	// Answer returns the result of the source of e. c and r are as the rules see them. If r has no name, only a list can answer it.
	Answer(e *Entry, c *ClientInfo, r Request) (a Answer, known bool)
}

// A Scope translates the names of the broker into those that rules use.
type Scope interface {
	// ForRules returns a client and a topic or filter as the rules see them. ok is false if the client cannot reach the topic at all.
	ForRules(c *ClientInfo, name string) (_ *ClientInfo, own string, ok bool)
	// Originals returns the topics or filters that a plugin has copied to name. The rules must allow those too.
	Originals(name string) []string
}

// A Decision is the result of [Policy.Decide].
type Decision struct {
	Verdict Verdict // Allow or Deny, unless Stage is Unanswered
	Stage   Stage
}

// A Stage says where a request was decided.
type Stage uint8

// The stages, in the order in which a request passes them.
const (
	Exempt     Stage = iota // see Principal.Exempt
	OutOfScope              // see Scope.ForRules
	ByLogin
	ByEntry
	Unanswered // a source has to be queried first
	Unlisted   // the client has an AllowList, and no entry allows the request
	ByDefault
)

// Decide evaluates the rules of the login and then the chain, until one allows or denies r. trace, unless nil, gets the verdict of each
// entry that is reached.
func (p *Policy) Decide(who Principal, r Request, answers Answers, trace func(*Entry, Verdict)) Decision {
	if who.Exempt {
		return Decision{Allow, Exempt}
	}
	c, r, ok := p.Translate(who.Client, r)
	if !ok {
		return Decision{Deny, OutOfScope}
	}
	if v := verdictOf(who.Rules, c, r); v != Ignore {
		return Decision{v, ByLogin}
	}
	hasOwnAllowList := Confines(who.Rules, c)
	for i := range p.Entries {
		e, v := &p.Entries[i], Ignore
		switch {
		case e.Source == nil:
			v = verdictOf(e.Rules, c, r)
		case e.Source.Concerns(c, r.Action):
			a, known := answers.Answer(e, c, r)
			if !known {
				return Decision{Ignore, Unanswered}
			}
			if v = a.Verdict; a.IsList {
				v = verdictOf(a.Rules, c, r)
			}
			hasOwnAllowList = hasOwnAllowList || a.Confines || Confines(a.Rules, c)
		}
		if trace != nil {
			trace(e, v)
		}
		if v != Ignore {
			return Decision{v, ByEntry}
		}
	}
	return p.DecideUnmatched(r.Action, func() bool {
		return hasOwnAllowList || slices.ContainsFunc(p.Entries, func(e Entry) bool { return Confines(e.Rules, c) })
	})
}

// DecideUnmatched decides a request that no entry has decided. hasAllowList is called only if it matters.
func (p *Policy) DecideUnmatched(action Action, hasAllowList func() bool) Decision {
	switch {
	case action == ActionReplay:
		return Decision{Allow, ByDefault}
	case p.NoMatch == Allow && p.AllowLists && hasAllowList():
		return Decision{Deny, Unlisted}
	}
	return Decision{p.NoMatch, ByDefault}
}

// HasCheapRules reports whether the local rules of the chain and those of a login, which may be nil, are all [Cheap].
func (p *Policy) HasCheapRules(ofLogin Authorizer) bool {
	return isCheap(ofLogin) && !slices.ContainsFunc(p.Entries, func(e Entry) bool { return !isCheap(e.Rules) })
}

// Evaluate returns the verdict of rules alone, which may be nil.
func (p *Policy) Evaluate(rules Authorizer, c *ClientInfo, r Request) Verdict {
	c, r, ok := p.Translate(c, r)
	if !ok {
		return Deny
	}
	return verdictOf(rules, c, r)
}

// Translate is Scope.ForRules for a request.
func (p *Policy) Translate(c *ClientInfo, r Request) (_ *ClientInfo, _ Request, ok bool) {
	if r.Action != ActionReplay {
		c, r.Name, ok = p.Scope.ForRules(c, r.Name)
		return c, r, ok
	}
	start, filter, _ := topic.CutReplay(r.Name)
	c, filter, ok = p.Scope.ForRules(c, filter)
	r.Name = ReplayName(start, filter)
	return c, r, ok
}

// DependsOnOptions reports whether a verdict of any entry may depend on the options of a request.
func (p *Policy) DependsOnOptions() bool {
	return slices.ContainsFunc(p.Entries, func(e Entry) bool { return HasOptionRules(e.Rules) || e.Source != nil && e.Source.DependsOnOptions() })
}
