package engine

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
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
		x := e.sessions.subjectOf(s)
		j := x.newJudge()
		isDeniedNow := func(r permission.Request) bool {
			f := j.decidePublish(r)
			return !f.allowed && f.isKnown()
		}
		will, isWillAllowed := x.willRequest()
		isWillAllowed = isWillAllowed && !isDeniedNow(will)
		published := slices.DeleteFunc(x.listRecentTopics(), isDeniedNow) // the rules may have changed since
		present := *x
		working := x.listWorking()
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
				loss.Rule = namer.RuleFor(c, r)
			}
			add(loss, f)
		}
		var allowed []grantedSub
		for _, granted := range working {
			u := granted.sub
			f := j.decideSub(u)
			if check(AccessLoss{Action: ActionSubscribe, Topic: u.name}, f); f.allowed {
				allowed = append(allowed, grantedSub{u, f.parts})
			}
		}
		for u, parts := range x.listNewlyWithheld(allowed, &present, working) {
			loss := AccessLoss{Action: ActionSubscribe, Topic: u.name, Rule: parts[0].Rule}
			for _, part := range parts {
				loss.Withheld = append(loss.Withheld, part.Filter)
			}
			add(loss, j.decideSub(u))
		}
		lost := ""
		for _, r := range published {
			if f := j.decidePublish(r); !f.allowed && r.Name != lost { // a topic may appear with several options
				lost = r.Name
				check(AccessLoss{Action: ActionPublish, Topic: r.Name}, f)
			}
		}
		if isWillAllowed {
			check(AccessLoss{Action: ActionPublish, Will: true, Topic: will.Name}, j.decidePublish(will))
		}
	})
	return sessions, ctx.Err()
}

// listWorking returns the subscriptions that a change of the rules can take from the client. An offline client has already lost what its next
// login would suspend.
func (x *subject) listWorking() (working []grantedSub) {
	if x.conn != nil {
		x.s.subMu.Lock()
		defer x.s.subMu.Unlock()
		for _, u := range x.s.activeSubs() {
			working = append(working, grantedSub{u, u.parts()})
		}
		return working
	}
	// The draft is judged with the facts that are known, so the present rules must be too.
	for u, out := range (&Predictor{x: x}).predictLogin {
		switch out.Verdict {
		case Allow:
			working = append(working, grantedSub{u, out.Parts})
		case Ignore:
			working = append(working, grantedSub{u, u.parts()})
		}
	}
	return working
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

// decidePublish returns the finding for a message. A denial is uncertain if the options are unknown, and some would be allowed.
func (j *judge) decidePublish(r permission.Request) finding {
	f := j.decide(slices.Values([]permission.Request{r}))
	if !f.allowed && r.Options == 0 {
		for qos, retain := range allOptions {
			f.missing = f.missing || j.decidePublish(NewAccessRequest(r.Action, r.Name, qos, retain)).allowed
		}
	}
	return f
}

// allOptions yields each combination of a QoS and a retain flag.
func allOptions(yield func(packet.QoS, bool) bool) {
	for i := range 6 {
		if !yield(packet.QoS(i%3), i >= 3) {
			return
		}
	}
}

// willRequest returns the request for the will of a connected client, if it has one.
func (x *subject) willRequest() (r permission.Request, exists bool) {
	if x.conn == nil {
		return r, false
	}
	w := x.conn.currentWill()
	if w == nil {
		return r, false
	}
	return w.request(), true
}

// listRecentTopics returns what a connected client was recently allowed to publish, sorted by topic.
func (x *subject) listRecentTopics() []permission.Request {
	published := x.answers.Published()
	slices.SortStableFunc(published, func(a, b permission.Request) int { return strings.Compare(a.Name, b.Name) })
	return published
}
