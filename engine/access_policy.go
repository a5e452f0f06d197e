package engine

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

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
	z := e.zoneRef(c.Zone)
	return permission.Principal{Client: c, Rules: loginRules, Exempt: c.Superuser || z != nil && !z.load().EnableACL}
}

// Evaluate returns the verdict of rules alone on a full topic or filter. As in the authorization chain, the rules see a tenant's
// topic without the prefix, and cannot allow a topic of another tenant.
func (e *Engine) Evaluate(rules Authorizer, c *ClientInfo, action Action, name string) Verdict {
	policy := e.policy()
	return policy.Evaluate(rules, c, permission.Request{Name: name, Action: action})
}

// permitted is like Conn.allowed, but for a client that need not be connected. It does not cache decisions, and uses p
// only for the login's rules and the results of ACL sources.
func (e *Engine) permitted(c *ClientInfo, p *atomic.Pointer[aclCache], r permission.Request, now int64) (allow bool, q *aclLookup) {
	answers := &packetAnswers{cache: p, now: now}
	allow = e.decide(e.principalOf(c, loginRulesOf(p)), r, answers).Verdict == Allow
	return allow, answers.lookup
}

// decide decides a request of a packet or a will. If answers.lookup is set afterward, that has to complete first.
func (e *Engine) decide(who permission.Principal, r permission.Request, answers *packetAnswers) permission.Decision {
	policy := e.policy()
	d := policy.Decide(who, r, answers, nil)
	if d.Verdict == Deny && who.Client.UnverifiedUsername {
		e.noteUnverifiedDenial(who, r, packetAnswers{cache: answers.cache, now: answers.now})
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
}

// ExplainAccess evaluates the authorization chain as for a packet from c, bypassing all caches. It returns one step for
// each entry up to the one that decides. There are no steps for a superuser or in a zone with access rules disabled. It
// may block until ctx is done.
func (e *Engine) ExplainAccess(ctx context.Context, c *ClientInfo, action Action, topic string) (allowed bool, steps []AccessStep) {
	if action == ActionSubscribe {
		topic = bareFilter(topic)
	}
	r := permission.Request{Name: topic, Action: action}
	var loginRules Authorizer
	if conn := e.connOf(c.ClientID); conn != nil && conn.username == c.Username {
		loginRules = conn.loginRules()
	}
	if allowed, steps = e.traceDecision(ctx, e.principalOf(c, loginRules), r); allowed || !c.UnverifiedUsername {
		return allowed, steps
	}
	trusted := *c
	trusted.UnverifiedUsername = false
	if wouldAllow, _ := e.traceDecision(ctx, e.principalOf(&trusted, loginRules), r); wouldAllow {
		last := &steps[len(steps)-1]
		last.Rule = strings.TrimPrefix(last.Rule+"; the username has this right, but the login has not verified it", "; ")
	}
	return false, steps
}

// traceDecision decides r with new answers of the sources, and records the steps.
func (e *Engine) traceDecision(ctx context.Context, who permission.Principal, r permission.Request) (allowed bool, steps []AccessStep) {
	policy, answers, began := e.policy(), &directAnswers{ctx: ctx}, e.now()
	d := policy.Decide(who, r, answers, func(entry *permission.Entry, v Verdict) {
		step := AccessStep{Name: entry.Name, Verdict: v, Took: e.now().Sub(began), Err: answers.err}
		if namer, ok := entry.Rules.(RuleNamer); ok && v != Ignore {
			c, own, _ := policy.Translate(who.Client, r)
			step.Rule = namer.RuleFor(c, r.Action, own.Name)
		}
		steps, began, answers.err = append(steps, step), e.now(), nil
	})
	isUnmatched := d.Stage == permission.Unlisted || d.Stage == permission.ByDefault
	switch {
	case d.Stage == permission.OutOfScope:
		steps = append(steps, AccessStep{Name: "tenants", Verdict: Deny, Rule: "the topic is outside the client's tenant"})
	case d.Stage == permission.ByLogin, isUnmatched && r.Action != ActionReplay: // ACLNoMatch does not apply to a replay
		steps = append(steps, stepWithoutEntry(d))
	}
	return d.Verdict == Allow, steps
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

// directAnswers queries each source, without its auth pool or a cache.
type directAnswers struct {
	ctx context.Context
	err error // of the last query
}

// Answer implements permission.Answers.
func (d *directAnswers) Answer(entry *permission.Entry, c *ClientInfo, r permission.Request) (permission.Answer, bool) {
	s := sourceOf(entry)
	ctx, cancel := context.WithTimeout(d.ctx, s.pool.limits().Timeout)
	defer cancel()
	result := (&aclLookup{source: s, client: *c, request: r}).call(ctx)
	switch d.err = result.err; {
	case d.err == nil:
		return s.answerOf(result), true
	case s.failsOpen(d.err), ctx.Err() == context.DeadlineExceeded && s.failsOpen(errTimedOut):
		return permission.Answer{Verdict: Ignore}, true
	}
	return permission.Answer{Verdict: Deny}, true
}
