package engine

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/backend"
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
)

// This file connects the engine to package permission, which makes every decision about access.

// policy returns the present authorization chain.
func (e *Engine) policy() permission.Policy {
	s := e.settings.Load()
	return permission.Policy{Entries: e.authorizers.values(), NoMatch: s.ACLNoMatch, AllowLists: s.ACLAllowLists, Scope: accessScope{e}}
}

// accessScope implements permission.Scope.
type accessScope struct{ e *Engine }

func (x accessScope) ForRules(c *ClientInfo, name string) (*ClientInfo, string, bool) {
	return x.e.forRules(c, name)
}

func (x accessScope) Originals(name string) []string { return x.e.impliedFilters(name) }

// principalOf returns c with the rules from its login, which may be nil.
func (e *Engine) principalOf(c *ClientInfo, loginRules Authorizer) permission.Principal {
	who := permission.Principal{Client: c, Rules: loginRules, Exempt: c.Superuser}
	if ref := e.zones.get(c.Zone); ref != nil {
		z := ref.load()
		who.Exempt, who.WideFilters = who.Exempt || !z.EnableACL, e.grantsWideFilters(z)
	}
	return who
}

// permitted is like Conn.allowed, but for a client that need not be connected. It does not cache decisions, and uses the
// cache only for the results of ACL sources.
func (e *Engine) permitted(c *ClientInfo, loginRules Authorizer, cache *backend.Cache, r permission.Request, now int64) (allow bool, q *backend.Lookup) {
	answers := new(cache.ForPacket(now))
	allow = e.decide(e.principalOf(c, loginRules), r, answers).Verdict == Allow
	return allow, answers.Lookup
}

// decide decides a request of a packet or a will. If answers.Lookup is set afterward, that has to complete first.
func (e *Engine) decide(who permission.Principal, r permission.Request, answers *backend.PacketAnswers) permission.Decision {
	policy := e.policy()
	d := policy.Decide(who, r, answers, nil)
	if d.Verdict == Deny && who.Client.UnverifiedUsername {
		e.noteUnverifiedDenial(who, r, *answers)
	}
	return d
}

// noteUnmatched raises the alarm for a message that only an AllowList has denied, because MQTT 3 cannot tell its client.
func (e *Engine) noteUnmatched(c *ClientInfo, topic string) {
	e.unmatched.note(e, func() string {
		return fmt.Sprintf("The client %q has published to %q", clipName(c.ClientID), clipName(topic))
	})
}

// AccessStep is the result of one entry of the authorization chain, as reported by ExplainAccess.
type AccessStep struct {
	Name    string // name of the entry; empty for the login's rules (first step) and ACLNoMatch (last step)
	Verdict Verdict
	Took    time.Duration
	Err     error  // error from a source; Verdict is then Ignore if the source fails open, and otherwise Deny
	Rule    string // the deciding rule, if the entry is a RuleNamer; or why an AllowList denies
	ByLogin bool   // the login's rules have decided
}

// ExplainAccess evaluates the authorization chain as for a packet from c, bypassing all caches. It returns one step for
// each entry up to the one that decides. There are no steps for a superuser or in a zone with access rules disabled. It
// may block until ctx is done.
func (e *Engine) ExplainAccess(ctx context.Context, c *ClientInfo, action Action, topic string) (allowed bool, steps []AccessStep) {
	if action == ActionSubscribe {
		topic = bareFilter(topic)
	}
	var loginRules Authorizer
	if conn := e.connOf(c.ClientID); conn != nil && conn.username == c.Username {
		loginRules = conn.login().rules
	}
	out := e.PredictLogin(ctx, *c, loginRules).decide(permission.Request{Name: topic, Action: action})
	return out.Verdict == Allow, out.Steps
}

// ExplainNoMatch returns the last step of [Engine.ExplainAccess] for a client that has the given rules, which may be nil.
func (e *Engine) ExplainNoMatch(c *ClientInfo, action Action, rules ...Authorizer) AccessStep {
	policy := e.policy()
	return stepWithoutEntry(policy.DecideUnmatched(action, func() bool {
		return slices.ContainsFunc(rules, func(a Authorizer) bool { return permission.Confines(a, c) })
	}))
}

func stepWithoutEntry(d permission.Decision) AccessStep {
	if d.Stage == permission.Unlisted {
		return AccessStep{Verdict: Deny, Rule: "the client has allow rules, and none of them matches (mqtt.acl_nomatch = auto)"}
	}
	return AccessStep{Verdict: d.Verdict}
}
