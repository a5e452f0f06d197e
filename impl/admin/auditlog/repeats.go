package auditlog

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/caller"
)

// Limits on the entries of [Log.Observe], each per node and window. Denied requests have their own limit, so that
// unauthenticated callers cannot hide the logins and reads of others.
const (
	repeatWindow    = time.Minute
	maxDenied       = 120 // different denied requests
	maxDeniedSource = 30  // of those, from one address and one user or key
	maxAllowed      = 600 // different other requests
	maxOverflow     = 30  // sources whose requests beyond these limits are counted separately
)

// suppressedAction is the action of an entry that counts requests beyond the limits.
const suppressedAction = "suppressed"

type repeatKey struct{ kind, actor, address, action, target, result string }

// repeats counts the requests of one window that get no entry of their own.
type repeats struct {
	seen                      map[repeatKey]*Entry // Count is the number of repeats
	order                     []*Entry
	bySource                  map[repeatKey]int
	denied, allowed, overflow int
}

// add counts a request, and reports whether it gets an entry of its own.
func (r *repeats) add(e Entry) bool {
	key := repeatKey{e.ActorKind, e.Actor, e.Address, e.Action, e.Target, e.Result}
	if first := r.seen[key]; first != nil {
		first.Count++
		return false
	}
	if r.seen == nil {
		r.seen, r.bySource = map[repeatKey]*Entry{}, map[repeatKey]int{}
	}
	refused := e.Result == Denied || e.ActorKind == string(caller.Anonymous)
	switch source := sourceOf(e); {
	case refused && r.denied < maxDenied && r.bySource[source] < maxDeniedSource:
		r.denied++
		r.bySource[source]++
	case !refused && r.allowed < maxAllowed:
		r.allowed++
	default:
		r.suppress(e)
		return false
	}
	r.track(key, e)
	return true
}

// sourceOf returns the address and the actor of a request. It omits the name of an anonymous caller, who can invent any number of them.
func sourceOf(e Entry) repeatKey {
	if e.ActorKind == string(caller.Anonymous) {
		e.Actor = ""
	}
	return repeatKey{kind: e.ActorKind, actor: e.Actor, address: e.Address}
}

func (r *repeats) suppress(e Entry) {
	key := sourceOf(e)
	key.action, key.result = suppressedAction, e.Result
	if r.seen[key] == nil && r.overflow >= maxOverflow {
		key.kind, key.actor, key.address = string(caller.Anonymous), "", ""
	}
	if r.seen[key] == nil {
		r.overflow++
		r.track(key, Entry{ActorKind: key.kind, Actor: key.actor, Address: key.address, Action: suppressedAction, Result: e.Result, Minor: true})
	}
	r.seen[key].Count++
}

func (r *repeats) track(key repeatKey, e Entry) {
	r.seen[key], r.order = &e, append(r.order, &e)
}

// summaries returns an entry for each request that was repeated or suppressed, and begins a new window.
func (r *repeats) summaries() (out []Entry) {
	for _, e := range r.order {
		if e.Count > 0 {
			out = append(out, *e)
		}
	}
	*r = repeats{}
	return out
}
