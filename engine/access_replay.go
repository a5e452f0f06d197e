package engine

import (
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// ReplayName returns the name under which a replay subscription is checked for [ActionReplay]. filter includes the mountpoint.
func ReplayName(start, filter string) string { return permission.ReplayName(start, filter) }

// replayName is ReplayName for the whole filter of a replay subscription.
func replayName(subscription string) string {
	start, filter, _ := topic.CutReplay(subscription)
	return ReplayName(start, filter)
}

// request returns the first of u.requests.
func (u *sub) request() permission.Request {
	return permission.Request{Name: u.bare(), Action: ActionSubscribe, Options: permission.OptionsOf(u.QoS, false)}
}

// replayRequest returns the second of u.requests, if u is a replay subscription.
func (u *sub) replayRequest() permission.Request {
	return permission.Request{Name: replayName(u.Filter), Action: ActionReplay}
}

// requests yields what the access rules must allow for u.
func (u *sub) requests(yield func(permission.Request) bool) {
	r := u.request()
	if !yield(r) || u.reader != nil && !yield(u.replayRequest()) {
		return
	}
	for _, r.Name = range u.s.e.impliedFilters(u.bare()) {
		if !yield(r) {
			return
		}
	}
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
