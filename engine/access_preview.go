package engine

import (
	"context"
	"iter"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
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
	// Withheld has the filters of the topics that a subscription would lose, if it would not be suspended as a whole.
	Withheld []string
	Queued   int // for ActionSubscribe, the client's undelivered messages, from whichever subscription
}

// PreviewAccess reports what clients would lose if candidate replaced the named Authorizer, in the order of their
// client IDs. It checks all subscriptions with their topics, the wills of connected clients, and the topics that those have
// recently published to. It changes nothing and queries no ACL source. It returns the number of sessions checked, and
// the error of ctx.
func (e *Engine) PreviewAccess(ctx context.Context, name string, candidate Authorizer, report func(AccessLoss)) (sessions int, err error) {
	draft := slices.Clone(e.authorizers.values())
	for i := range draft {
		if draft[i].Name == name {
			draft[i] = permission.Entry{Name: name, Rules: candidate}
		}
	}
	namer, _ := candidate.(RuleNamer)
	e.eachClientSession(ctx, func(s *Session) {
		sessions++
		x := e.subjectOf(s)
		j := x.newJudge()
		isDeniedNow := func(name string) bool {
			f := j.decidePublish(name)
			return !f.allowed && f.isKnown()
		}
		isWillAllowed := x.info.WillTopic != "" && !isDeniedNow(x.info.WillTopic)
		published := slices.DeleteFunc(x.listRecentTopics(), isDeniedNow) // the rules may have changed since
		present := *x
		x.policy.Entries = draft
		add := func(loss AccessLoss, f finding) {
			loss.Client = ClientName{s.clientID, x.info.Username, x.info.HasUsername}
			loss.Connected, loss.Certain = x.conn != nil, f.isKnown() && x.isComplete
			if loss.Action == ActionSubscribe {
				st := s.status()
				loss.Queued = st.queued + st.inflight
			}
			report(loss)
		}
		check := func(loss AccessLoss, f finding) {
			if f.allowed {
				return
			}
			if c, r, ok := x.policy.Translate(&x.info, f.denied); ok && namer != nil {
				loss.Rule = namer.RuleFor(c, r.Action, r.Name)
			}
			add(loss, f)
		}
		s.subMu.Lock()
		subs := s.activeSubs()
		s.subMu.Unlock()
		var allowed, active []grantedSub
		for _, u := range subs {
			f := j.decideSub(u)
			active = append(active, grantedSub{u, u.parts()})
			if check(AccessLoss{Action: ActionSubscribe, Topic: u.name}, f); f.allowed {
				allowed = append(allowed, grantedSub{u, f.parts})
			}
		}
		for u, parts := range x.listNewlyWithheld(allowed, &present, active) {
			loss := AccessLoss{Action: ActionSubscribe, Topic: u.name, Rule: parts[0].Rule}
			for _, part := range parts {
				loss.Withheld = append(loss.Withheld, part.Filter)
			}
			add(loss, j.decideSub(u))
		}
		for _, name := range published {
			check(AccessLoss{Action: ActionPublish, Topic: name}, j.decidePublish(name))
		}
		if isWillAllowed {
			check(AccessLoss{Action: ActionPublish, Will: true, Topic: x.info.WillTopic}, j.decidePublish(x.info.WillTopic))
		}
	})
	return sessions, ctx.Err()
}

// listNewlyWithheld yields the allowed subscriptions of which x would lose topics that present gets through its active ones.
func (x *subject) listNewlyWithheld(allowed []grantedSub, present *subject, active []grantedSub) iter.Seq2[*sub, []Withholding] {
	return func(yield func(*sub, []Withholding) bool) {
		if !x.mayHideTopics() || !slices.ContainsFunc(allowed, grantedSub.hasWildcard) {
			return
		}
		after, _ := x.predictor().grant(allowed)
		before, _ := present.predictor().grant(active)
		for _, u := range allowed {
			if lost := (grantedSub{u.sub, u.sub.parts()}).listWithheld(after, before); len(lost) > 0 && !yield(u.sub, lost) {
				return
			}
		}
	}
}

func (j *judge) decidePublish(name string) finding {
	return j.decide(slices.Values([]permission.Request{{Name: name, Action: ActionPublish}}))
}

// listRecentTopics returns the sorted topics that a connected client was recently allowed to publish to.
func (x *subject) listRecentTopics() (published []string) {
	a := x.answers.cache.Load()
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	published = a.published.list()
	for _, en := range a.list {
		if en.allow && en.action == ActionPublish {
			published = append(published, en.topic)
		}
	}
	slices.Sort(published)
	return slices.Compact(published)
}
