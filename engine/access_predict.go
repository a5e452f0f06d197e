package engine

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/backend"
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Types for predictions; see [Predictor].
type (
	// Facts is a set of facts about a client.
	Facts = permission.Facts
	// A FactDependent Authorizer can tell whether missing facts matter to a request. Any other Authorizer is assumed to need all facts.
	FactDependent = permission.FactDependent
	// A FilterLister is a TopicRule that can name its topics.
	FilterLister = permission.FilterLister
	// A Withholding is a part of a subscription whose messages a rule hides.
	Withholding = permission.Withholding
)

// The values of Facts.
const (
	FactUsername = permission.FactUsername
	FactAddress  = permission.FactAddress
	FactLogin    = permission.FactLogin // the superuser flag, the attributes and the certificate
)

// A Predictor runs the decisions of real requests for one client, and changes nothing. It is not safe for concurrent use.
type Predictor struct {
	x       *subject
	missing Facts
	direct  *backend.Direct // nil if only stored answers are used
}

// A Prediction is the result of a [Predictor].
type Prediction struct {
	Verdict Verdict // Ignore means unknown
	Missing string  // what an unknown verdict depends on
	Steps   []AccessStep

	Parts    Parts         // of a subscription that is allowed as a wide filter
	Withheld []Withholding // of an allowed subscription
	// NeedsWideFilters means that Zone.ACLWideFilters would grant parts of a denied subscription.
	NeedsWideFilters bool
}

// PredictSession returns a Predictor for the present or the last login of a session on this node, or nil. It queries no source.
func (e *Engine) PredictSession(clientID string) *Predictor {
	if s := e.sessionOf(clientID); s != nil {
		return e.sessions.subjectOf(s).predictor()
	}
	return nil
}

func (x *subject) predictor() *Predictor {
	if x.isComplete {
		return &Predictor{x: x}
	}
	return &Predictor{x: x, missing: FactAddress | FactLogin}
}

// PredictClient returns a Predictor for a client without a session, of which some facts are missing. It queries no source.
func (e *Engine) PredictClient(c ClientInfo, missing Facts) *Predictor {
	x := &subject{s: e.newSession(&StoredSession{}, nil), info: c, policy: e.policy(), scrutiny: e.scrutinyFor(0), answers: new(backend.Cache)}
	x.who = e.principalOf(&x.info, nil)
	return &Predictor{x: x, missing: missing}
}

// PredictLogin returns a Predictor for a new login with the given rules, which may be nil. It queries the sources until ctx is done.
func (e *Engine) PredictLogin(ctx context.Context, c ClientInfo, loginRules Authorizer) *Predictor {
	p := e.PredictClient(c, 0)
	p.x.who.Rules, p.direct = loginRules, backend.NewDirect(ctx)
	return p
}

// Client returns what is known about the client, and the facts that are missing.
func (p *Predictor) Client() (ClientInfo, Facts) { return p.x.info, p.missing }

// RecentTopics returns some of the topics to which the client was recently allowed to publish, sorted.
func (p *Predictor) RecentTopics() (names []string) {
	for _, r := range p.x.listRecentTopics() {
		names = append(names, r.Name)
	}
	return slices.Compact(names)
}

func (p *Predictor) answers() permission.Answers {
	if p.direct != nil {
		return p.direct
	}
	return p.x.answers
}

// Publish predicts the access decision for a message. name includes the mountpoint.
func (p *Predictor) Publish(name string, qos packet.QoS, retain bool) Prediction {
	return p.decide(permission.Request{Name: name, Action: ActionPublish, Options: permission.OptionsOf(qos, retain)})
}

// Access predicts the access decision for a topic or filter, whatever the QoS and the retain flag are. name includes the mountpoint.
func (p *Predictor) Access(action Action, name string) Prediction {
	return predictAnyOptions(func(qos packet.QoS, retain bool) Prediction {
		return p.decide(permission.Request{Name: name, Action: action, Options: permission.OptionsOf(qos, retain && action == ActionPublish)})
	})
}

// predictAnyOptions returns the prediction for QoS 0, or an unknown one if other options change its verdict.
func predictAnyOptions(predict func(qos packet.QoS, retain bool) Prediction) Prediction {
	first := predict(0, false)
	for qos, retain := range allOptions {
		if (qos > 0 || retain) && first.Verdict != Ignore && predict(qos, retain).Verdict != first.Verdict {
			first.Verdict, first.Missing = Ignore, "the QoS or the retain flag"
		}
	}
	return first
}

// Subscribe predicts the result of a SUBSCRIBE with a filter as the client sends it. It is unknown if the hook of a plugin has a say.
func (p *Predictor) Subscribe(sent string) Prediction {
	e, c := p.x.s.e, &p.x.info
	z, _ := e.Zone(c.Zone)
	if code := z.ForeseeSubscribe(sent); code.Failed() {
		return refusedBy(nil, "limits", code.String()+": check the topic's wildcards, and the limits of the zone")
	}
	_, filter, shared, _ := topic.ParseShare(sent)
	replay, filter, _ := cutReplay(filter, shared) // ForeseeSubscribe has checked it
	bare, _ := topic.CutLocal(topic.MountFilter(c.Mountpoint, filter))
	out := predictAnyOptions(func(qos packet.QoS, _ bool) Prediction {
		var requests []permission.Request
		for _, name := range e.withOriginals(bare) {
			requests = append(requests, permission.Request{Name: name, Action: ActionSubscribe, Options: permission.OptionsOf(qos, false)})
		}
		if replay != nil {
			requests = append(requests, permission.Request{Name: replayName(replay.prefix + bare), Action: ActionReplay})
		}
		return p.decideSub(slices.Values(requests))
	})
	if out.Verdict == Deny {
		return out
	}
	if name := e.findSubscribeHook(c, bare); name != "" && out.Verdict == Allow {
		out.Verdict, out.Missing = Ignore, name+", which may change or reject the subscription"
	}
	if _, code, reason := e.streamToReplay(bare); replay != nil && code.Failed() {
		return refusedBy(out.Steps, "streams", reason)
	}
	if quota := e.reachedSubscriptionQuota(c.ClientID); quota != "" {
		return refusedBy(out.Steps, "quota", quota)
	}
	if u := (grantedSub{newSub(p.x.s, Subscription{Filter: bare}), out.Parts}); out.Verdict == Allow {
		granted, _ := p.grant([]grantedSub{u})
		out.Withheld = u.listWithheld(granted, nil)
	}
	return out
}

// A grantedSub is a subscription with the parts that a prediction has granted it.
type grantedSub struct {
	*sub
	parts Parts
}

// listWithheld returns the first topics of u that after hides and before, which may be nil, does not.
func (u grantedSub) listWithheld(after, before *permission.Permissions) (found []Withholding) {
	if u.parts == "" {
		return after.Withheld(u.bare(), before)
	}
	for part := range u.parts.All() {
		if found = append(found, after.Withheld(part, before)...); len(found) >= permission.MaxWithholdings {
			return found[:permission.MaxWithholdings]
		}
	}
	return found
}

// decideSub is decideFilter with the limits of a replay.
func (p *Predictor) decideSub(requests iter.Seq[permission.Request]) Prediction {
	all := slices.Collect(requests)
	out, replay := p.decideFilter(all), slices.IndexFunc(all, isReplayRequest)
	if out.Verdict != Allow || replay < 0 {
		return out
	}
	var refusal string
	switch out.Parts, refusal = p.x.limitReplay(all[0], all[replay], out.Parts, p.answers()); {
	case refusal == "":
		return out
	case p.missing&FactLogin != 0 && p.x.s.e.HasLogins(): // it may be a superuser, or have rules of its own
		return Prediction{Missing: "the client's " + FactLogin.String(), Steps: out.Steps}
	}
	return refusedBy(out.Steps, "groups", refusal)
}

func isReplayRequest(r permission.Request) bool { return r.Action == ActionReplay }

// decideFilter is decideAll for the requests of a subscription, whose filter may be granted in parts.
func (p *Predictor) decideFilter(all []permission.Request) Prediction {
	x := p.x
	out := p.decideAll(slices.Values(all))
	if out.Verdict == Allow || !x.who.WideFilters {
		out.NeedsWideFilters = out.Verdict == Deny && len(all) == 1 && x.needsWideFilters(all[0], p.answers())
		return out
	}
	d, steps := p.trace(x.who, all[0])
	if d.Verdict != Deny || slices.ContainsFunc(steps, func(s AccessStep) bool { return s.Err != nil && s.Verdict == Deny }) {
		return out
	}
	parts := x.policy.Parts(x.who, all[0], p.answers())
	if parts == "" {
		return out
	}
	if i := slices.IndexFunc(all, isReplayRequest); i >= 0 {
		if replay := p.decide(all[i]); replay.Verdict != Allow {
			return replay
		}
	}
	return Prediction{Verdict: Allow, Steps: steps, Parts: parts}
}

func refusedBy(steps []AccessStep, by, why string) Prediction {
	return Prediction{Verdict: Deny, Steps: append(steps, AccessStep{Name: by, Verdict: Deny, Rule: why})}
}

// reachedSubscriptionQuota describes the quota that would refuse the first subscription after a clean start, or returns "".
func (e *Engine) reachedSubscriptionQuota(clientID string) string {
	if s := e.sessionOf(clientID); s != nil && s.subCount() > 0 { // a clean start frees those
		return ""
	}
	if e.hasMaxSubscriptions() {
		return "the node has reached its maximum number of subscriptions"
	}
	if t := e.tenants.of(clientID); t != nil && !e.sessions.admitsSubscription(t) {
		return "the tenant " + t.name + " has reached max_subscriptions"
	}
	return ""
}

// predictLogin yields the active subscriptions of an offline session, each with what the check at its next login would make of it.
func (p *Predictor) predictLogin(yield func(*sub, Prediction) bool) {
	subs, isExcused := p.x.s.listExcused()
	for _, u := range subs {
		out := Prediction{Verdict: Allow}
		if isExcused[u] {
			out.Parts = u.parts()
		} else if !p.x.isExempt(u) {
			out = p.decideSub(u.requests)
		}
		if !yield(u, out) {
			return
		}
	}
}

// listExcused returns the active subscriptions, and which of them the next check would not judge.
func (s *Session) listExcused() (subs []*sub, isExcused map[*sub]bool) {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	subs, isExcused = s.activeSubs(), map[*sub]bool{}
	for _, u := range subs {
		isExcused[u] = u.assigned && !s.e.scrutinyFor(causes(s.outdated.Load())).endsExcuses
	}
	return subs, isExcused
}

// DeniedSubscriptions returns the names of the subscriptions that the last login of an offline client may no longer make. They still
// queue messages.
func (p *Predictor) DeniedSubscriptions() map[string]bool {
	denied := map[string]bool{}
	for u, out := range p.predictLogin {
		if out.Verdict == Deny {
			denied[u.name] = true
		}
	}
	return denied
}

// Resume predicts whether an offline session delivers a message that it queues now, once the next login has checked the session.
func (p *Predictor) Resume(name string) Prediction {
	s := p.x.s
	var allowed []grantedSub
	isCovered := false
	for u, out := range p.predictLogin {
		if out.Verdict == Allow {
			allowed = append(allowed, grantedSub{u, out.Parts})
			isCovered = isCovered || topic.Match(u.bare(), name)
		} else if out.Verdict == Ignore && topic.Match(u.bare(), name) {
			return out
		}
	}
	ofTopic := p.decideAll(s.e.topicRequests(name))
	if !isCovered || p.missing != 0 && ofTopic.Verdict == Ignore {
		return ofTopic
	}
	switch granted, missing := p.grant(allowed); {
	case len(missing) > 0:
		return Prediction{Missing: unansweredText(missing[0].Entry)}
	case granted.Hides(name):
		return refusedBy(nil, "withheld", granted.HidingRule(name))
	}
	return Prediction{Verdict: Allow}
}

// grant returns the permissions that allowed subscriptions would get, and the answers that those still depend on.
func (p *Predictor) grant(allowed []grantedSub) (granted *permission.Permissions, missing []permission.Question) {
	x := p.x
	listing := x.policy.List(x.who, p.answers())
	granted = permission.New(listing)
	for _, u := range allowed {
		g, needed := listing.Grant(x.describeGranted(u), p.answers())
		granted, missing = granted.With(g), append(missing, needed...)
	}
	return granted, missing
}

// describeGranted is describeSub with the parts that a prediction has granted.
func (x *subject) describeGranted(u grantedSub) permission.Subscription {
	x.s.subMu.Lock()
	defer x.s.subMu.Unlock()
	described := x.describeSub(u.sub)
	described.Parts = u.parts
	return described
}

// decideAll returns the prediction for the first request that is not allowed, or else for the first one.
func (p *Predictor) decideAll(requests iter.Seq[permission.Request]) (first Prediction) {
	for r := range requests {
		out := p.decide(r)
		if out.Verdict != Allow {
			return out
		}
		if first.Verdict != Allow {
			first = out
		}
	}
	return first
}

// decide traces the decision of r, and checks whether a missing fact could change it.
func (p *Predictor) decide(r permission.Request) Prediction {
	x := p.x
	d, steps := p.trace(x.who, r)
	out := Prediction{Verdict: d.Verdict, Steps: steps}
	if d.Stage == permission.Unanswered {
		out.Missing = unansweredText(&x.policy.Entries[len(steps)])
		return out
	}
	needed := x.policy.Needs(x.who, r, p.answers(), p.missing)
	if needed == 0 && d.Verdict == Deny && d.Stage != permission.OutOfScope && x.s.e.HasLogins() {
		needed = p.missing & FactLogin // it may be a superuser, or have rules of its own
	}
	if needed != 0 {
		out.Verdict, out.Missing = Ignore, "the client's "+needed.String()
	}
	if out.Verdict == Deny && x.info.UnverifiedUsername {
		trusted := x.info
		trusted.UnverifiedUsername = false
		if d, _ := p.trace(x.s.e.principalOf(&trusted, x.who.Rules), r); d.Verdict == Allow {
			last := &steps[len(steps)-1]
			last.Rule = strings.TrimPrefix(last.Rule+"; the username has this right, but the login has not verified it", "; ")
		}
	}
	return out
}

func unansweredText(source *permission.Entry) string {
	return "the answer of " + source.Name + ", which is not stored for this client"
}

// trace decides r, and records a step for each entry of the chain that is reached.
func (p *Predictor) trace(who permission.Principal, r permission.Request) (d permission.Decision, steps []AccessStep) {
	e, policy := p.x.s.e, &p.x.policy
	began := e.now()
	d = policy.Decide(who, r, p.answers(), func(entry *permission.Entry, v Verdict) {
		step := AccessStep{Name: entry.Name, Verdict: v, Took: e.now().Sub(began)}
		if p.direct != nil {
			step.Err = p.direct.TakeError()
		}
		if namer, ok := entry.Rules.(RuleNamer); ok && v != Ignore {
			c, own, _ := policy.Translate(who.Client, r)
			step.Rule = namer.RuleFor(c, own)
		}
		steps, began = append(steps, step), e.now()
	})
	isUnmatched := d.Stage == permission.Unlisted || d.Stage == permission.ByDefault
	switch {
	case d.Stage == permission.OutOfScope:
		steps = append(steps, AccessStep{Name: "tenants", Verdict: Deny, Rule: "the topic is outside the client's tenant"})
	case d.Stage == permission.ByLogin:
		steps = append(steps, AccessStep{Verdict: d.Verdict, ByLogin: true})
	case isUnmatched && r.Action != ActionReplay: // ACLNoMatch does not apply to a replay
		steps = append(steps, stepWithoutEntry(d))
	}
	return d, steps
}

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
