package engine

import (
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// A replay subscription is checked twice: its filter like that of any subscription, and then its whole name for ActionReplay. The
// second check can only take access away, and involves only the authorizers that know it. Rules that do not mention replay
// therefore mean the same with and without it.

// ReplayAware is an Authorizer that is also asked about [ActionReplay], if DecidesReplay returns true.
type ReplayAware interface{ DecidesReplay() bool }

// verdictOf returns the verdict of a, or Ignore if a does not decide the action.
func verdictOf(a Authorizer, c *ClientInfo, action Action, name string) Verdict {
	if action == ActionReplay {
		if r, ok := a.(ReplayAware); !ok || !r.DecidesReplay() {
			return Ignore
		}
	}
	return a.Authorize(c, action, name)
}

// ReplayName returns the name under which a replay subscription is checked for [ActionReplay]. filter includes the mountpoint.
func ReplayName(start, filter string) string {
	return topic.ReplayPrefix + strings.ToLower(start) + "/" + filter
}

// replayName is ReplayName for the whole filter of a replay subscription.
func replayName(subscription string) string {
	start, filter, _ := topic.CutReplay(subscription)
	return ReplayName(start, filter)
}

// forAction is forRules for the name with which an action is checked.
func (e *Engine) forAction(c *ClientInfo, action Action, name string) (_ *ClientInfo, _ string, ok bool) {
	if action != ActionReplay {
		return e.forRules(c, name)
	}
	start, filter, _ := topic.CutReplay(name)
	c, filter, ok = e.forRules(c, filter)
	return c, ReplayName(start, filter), ok
}

// accessCheck is one question to the access rules.
type accessCheck struct {
	action Action
	name   string
}

// checks yields what the access rules must allow for u.
func (u *sub) checks(yield func(accessCheck) bool) {
	if !yield(accessCheck{ActionSubscribe, u.bare()}) || u.reader != nil && !yield(accessCheck{ActionReplay, replayName(u.Filter)}) {
		return
	}
	for _, filter := range u.s.e.impliedFilters(u.bare()) {
		if !yield(accessCheck{ActionSubscribe, filter}) {
			return
		}
	}
}

// isAllowed reports whether allowed returns true for all checks of u.
func (u *sub) isAllowed(allowed func(accessCheck) bool) bool {
	for k := range u.checks {
		if !allowed(k) {
			return false
		}
	}
	return true
}

// replayedBy returns a screen with the filters of the replay subscriptions among subs. Once those have been removed, their queued
// messages are no longer allowed by their topic alone.
func replayedBy(subs []*sub) *screen {
	x := &screen{}
	for _, u := range subs {
		if u.reader != nil {
			x.filters = append(x.filters, u.bare())
		}
	}
	return x
}
