package engine

import (
	"context"
	"slices"
)

// AccessLoss is something that a client would no longer be allowed to do; see [Engine.PreviewAccess].
type AccessLoss struct {
	Client    ClientName
	Connected bool
	Action    Action
	Will      bool   // Topic is that of the client's will
	Topic     string // for ActionSubscribe, the name of the subscription
	Rule      string // the rule that denies it, if the candidate is a RuleNamer and a rule matches
	// Certain is false if the result depends on an ACL source that has not been queried for the client, or on the next
	// login of an offline client.
	Certain bool
}

// PreviewAccess reports what clients would lose if candidate replaced the named Authorizer, in the order of their
// client IDs. It checks all subscriptions, the wills of connected clients, and the topics for which their decision
// caches allow publishing. It changes nothing and queries no ACL source. It returns the number of sessions checked, and
// the error of ctx.
func (e *Engine) PreviewAccess(ctx context.Context, name string, candidate Authorizer, report func(AccessLoss)) (sessions int, err error) {
	entries := slices.Clone(e.authorizers.get())
	for i := range entries {
		if entries[i].name == name {
			entries[i].value = accessEntry{Authorizer: candidate}
		}
	}
	namer, _ := candidate.(RuleNamer)
	e.eachClientSession(ctx, func(s *Session) {
		sessions++
		x := e.subjectOf(s)
		if x.bypassesRules() {
			return
		}
		check := func(loss AccessLoss, k accessCheck) bool {
			v, _, q := e.evaluateChain(entries, &x.acl, &x.info, newACLKey(k.name, k.action), e.time())
			if v == Allow {
				return true
			}
			loss.Client = ClientName{s.clientID, x.info.Username, x.info.HasUsername}
			loss.Connected = x.conn != nil
			loss.Certain = q == nil && x.complete
			if c, name, ok := e.forAction(&x.info, k.action, k.name); ok && namer != nil {
				loss.Rule = namer.RuleFor(c, k.action, name)
			}
			report(loss)
			return false
		}
		published := x.copyConnectionCache()
		for _, u := range x.suspects(s, candidate) {
			u.isAllowed(func(k accessCheck) bool { return check(AccessLoss{Action: ActionSubscribe, Topic: u.name}, k) })
		}
		for _, name := range published {
			if !x.allowedBy(candidate, ActionPublish, name) {
				check(AccessLoss{Action: ActionPublish, Topic: name}, accessCheck{ActionPublish, name})
			}
		}
		if will := x.info.WillTopic; will != "" && !x.allowedBy(candidate, ActionPublish, will) {
			if allow, q := e.permitted(&x.info, &x.acl, ActionPublish, will, e.time()); allow || q != nil {
				check(AccessLoss{Action: ActionPublish, Will: true, Topic: will}, accessCheck{ActionPublish, will})
			}
		}
	})
	return sessions, ctx.Err()
}

// copyConnectionCache gives the subject the rules that ACL sources have returned for its connection, even if they have
// expired. It returns the sorted topics that the connection was recently allowed to publish to.
func (x *subject) copyConnectionCache() (published []string) {
	if x.conn == nil {
		return nil
	}
	a, h := accessOf(&x.conn.acl)
	if a == nil {
		return nil
	}
	var fetched []fetchedRules
	a.mu.Lock()
	if h != nil {
		fetched = slices.Clone(h.rules)
	}
	for _, en := range a.list {
		if en.allow && en.action == ActionPublish {
			published = append(published, en.topic)
		}
	}
	a.mu.Unlock()
	for _, r := range fetched {
		r.current = true
		cacheOf(&x.acl).ensureAccess().storeRules(r)
	}
	slices.Sort(published)
	return published
}
