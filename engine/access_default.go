package engine

import (
	"fmt"
	"slices"
	"sync/atomic"
)

// An AllowList is an Authorizer whose allow rules name all that a client may do. With Settings.ACLAllowLists, a request of that client
// is denied unless some entry of the chain allows it.
type AllowList interface {
	// Confines reports whether there is such an allow rule for c.
	Confines(c *ClientInfo) bool
}

func confines(a Authorizer, c *ClientInfo) bool {
	list, ok := a.(AllowList)
	return ok && list.Confines(c)
}

// noMatch returns the verdict for a request that no entry of the chain has decided. It returns Ignore for a request that is denied
// only because isConfined reports an AllowList.
func (e *Engine) noMatch(action Action, isConfined func() bool) Verdict {
	s := e.settings.Load()
	switch {
	case action == ActionReplay:
		return Allow
	case s.ACLNoMatch == Allow && s.ACLAllowLists && isConfined():
		return Ignore
	}
	return s.ACLNoMatch
}

// hasAllowList reports whether client c, whose cache is in p, has an AllowList among entries, or from its login or a source.
func hasAllowList(entries []chainEntry[accessEntry], p *atomic.Pointer[aclCache], c *ClientInfo) bool {
	return slices.ContainsFunc(entries, func(l chainEntry[accessEntry]) bool { return confines(l.value.Authorizer, c) }) || hasOwnAllowList(p, c)
}

// hasOwnAllowList is hasAllowList for the rules from the login and from sources.
func hasOwnAllowList(p *atomic.Pointer[aclCache], c *ClientInfo) bool {
	a, h := accessOf(p)
	if h == nil {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return confines(h.loginRules, c) ||
		slices.ContainsFunc(h.rules, func(r fetchedRules) bool { return !r.source.removed.Load() && confines(r.rules, c) })
}

// noteUnmatched raises the alarm for a message that only an AllowList has denied, because MQTT 3 cannot tell its client.
func (e *Engine) noteUnmatched(c *ClientInfo, topic string) {
	e.unmatched.note(e, func() string {
		return fmt.Sprintf("The client %q has published to %q", clipName(c.ClientID), clipName(topic))
	})
}

// ExplainNoMatch returns the last step of [Engine.ExplainAccess] for a client that has the given rules, which may be nil.
func (e *Engine) ExplainNoMatch(c *ClientInfo, action Action, rules ...Authorizer) AccessStep {
	v := e.noMatch(action, func() bool { return slices.ContainsFunc(rules, func(a Authorizer) bool { return confines(a, c) }) })
	if v == Ignore {
		return AccessStep{Verdict: Deny, Rule: "the client has allow rules, and none of them matches (mqtt.acl_nomatch = auto)"}
	}
	return AccessStep{Verdict: v}
}
