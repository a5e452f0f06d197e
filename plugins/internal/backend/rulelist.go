package backend

import (
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/grant"
)

// MaxRules is the maximum number of access rules that a server may return for one client.
const MaxRules = 10_000

// RuleList collects the access rules of one client. An unreadable entry that can only grant access is skipped. One
// that may deny access fails the whole list, because the remaining rules could allow what it denies.
type RuleList struct {
	policy   *Policy
	clientID string
	rules    acl.Rules
	entries  int // including the skipped ones
	err      error
}

// NewRules returns an empty list for a client.
func (p *Policy) NewRules(c *engine.ClientInfo) *RuleList {
	return &RuleList{policy: p, clientID: c.ClientID}
}

// Add appends a rule. The first rule that matches decides.
func (l *RuleList) Add(rule acl.Rule) {
	if l.err != nil {
		return
	}
	switch err := l.rules.Add(rule); {
	case err == nil:
		l.countEntry()
	case rule.Deny:
		l.Unreadable(err)
	default:
		l.SkipAllow(err)
	}
}

// AddEMQX5 appends a rule in the format of EMQX 5; see [grant.Rule5]. check, unless nil, can reject it.
func (l *RuleList) AddEMQX5(fields map[string]any, check func(acl.Rule) error) {
	rules, err := grant.Rule5(fields)
	if err == nil && check != nil {
		for _, rule := range rules {
			err = errors.Join(err, check(rule))
		}
	}
	switch {
	case err == nil:
		for _, rule := range rules {
			l.Add(rule)
		}
	case fields["permission"] == "allow":
		l.SkipAllow(err)
	default:
		l.Unreadable(err)
	}
}

// SkipAllow records an unreadable entry that could only have granted access.
func (l *RuleList) SkipAllow(err error) {
	l.rules.SetHasAllowRule(true) // a mistake in a client's only rule must not lift its restriction
	l.countEntry()
	l.policy.log.Error("invalid allow rule skipped", "clientid", l.clientID, "err", err)
	l.policy.count(rulesFailure, fmt.Errorf("invalid allow rule skipped: %w", err))
}

// Unreadable records an unreadable entry that may be a deny rule.
func (l *RuleList) Unreadable(err error) {
	if l.err == nil {
		l.err = fmt.Errorf("an access rule that may deny cannot be read: %v", err) // not wrapped: it is never an outage
	}
}

func (l *RuleList) countEntry() {
	if l.entries++; l.entries > MaxRules && l.err == nil {
		l.err = fmt.Errorf("the client has more than %d access rules", MaxRules)
	}
}

// Finish returns the result of FetchRules. known reports whether the server has a record of the client; a list with
// any entry, even a skipped one, counts as known.
func (l *RuleList) Finish(nomatch Nomatch, known bool) (engine.Authorizer, error) {
	if l.err != nil {
		return nil, InvalidRules(l.err)
	}
	return nomatch.Close(&l.rules, known || l.entries > 0), nil
}

// InvalidRules returns an error with the text of err that matches [engine.ErrInvalidRules].
func InvalidRules(err error) error { return invalidRules{err} }

type invalidRules struct{ error }

func (invalidRules) Is(target error) bool { return target == engine.ErrInvalidRules }
