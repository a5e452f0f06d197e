package permission

import "strings"

// Facts is a set of facts about a client. A prediction lacks some of them if the client is not connected.
type Facts uint8

// The facts.
const (
	FactUsername Facts = 1 << iota
	FactAddress
	FactLogin // the superuser flag, the attributes and the certificate
)

// String names the facts, as in "username and IP address".
func (f Facts) String() string {
	var names []string
	for i, name := range []string{"username", "IP address", "login"} {
		if f&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, " and ")
}

// A FactDependent Authorizer can tell whether facts that c lacks matter to a request.
type FactDependent interface {
	// Needs returns those of the missing facts that could turn the verdict, which the whole chain has given without them, into another.
	Needs(c *ClientInfo, action Action, topic string, missing Facts, verdict Verdict) Facts
}

// Needs returns those of the missing facts that could change the verdict of the local rules on r.
func (p *Policy) Needs(who Principal, r Request, answers Answers, missing Facts) (needed Facts) {
	if missing == 0 {
		return 0
	}
	var reached []Authorizer
	d := p.Decide(who, r, answers, func(e *Entry, _ Verdict) { reached = append(reached, e.Rules) })
	c, r, _ := p.Translate(who.Client, r)
	for _, rules := range reached {
		if dependent, ok := rules.(FactDependent); ok {
			needed |= dependent.Needs(c, r.Action, r.Name, missing, d.Verdict)
		} else if rules != nil {
			return missing
		}
	}
	return needed
}
