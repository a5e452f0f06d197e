package explain

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// ownReceive explains the delivery to a receiver whose session is on this node.
func (x *Explainer) ownReceive(ctx context.Context, c probe) (w messagePath, err error) {
	w = messagePath{Sure: true, Message: c}
	e, id := x.o.Engine, c.Receiver
	s, ok := e.Session(id)
	if !ok {
		w.step(x, api.StepStageSession, api.StepOutcomeEnds, id, "the client's session has just ended")
		return w, nil
	}
	w.Offline = !s.Connected
	w.Reach, err = x.ownReach(ctx, c)
	r := &w.Reach
	subs := e.SubscriptionsOf(id)
	var matches []string
	for _, u := range subs {
		if filter, _ := topic.CutLocal(u.Filter); !u.Suspended && topic.Match(filter, c.Topic) {
			matches = append(matches, u.Name())
		}
	}
	if len(matches) == 0 && x.explainReplay(&w, s.Connected, subs) {
		return w, err
	}
	if len(matches) == 0 {
		x.explainUnmatched(ctx, &w, subs)
		return w, err
	}
	if r.Fate == engine.FateNone && len(r.Groups) == 0 {
		if c.Crossed {
			w.step(x, api.StepStageRoutes, api.StepOutcomeEnds, id, "%s only matches messages published on the client's own node, and this message comes from another node", matches[0]).Advice = new("subscribe without $local/")
		} else {
			w.step(x, api.StepStageSession, api.StepOutcomeEnds, id, "the client's session is about to end")
		}
		return w, err
	}
	w.step(x, api.StepStageRoutes, api.StepOutcomePasses, id, "the client's subscriptions match: %s", joinFew(matches))
	if !r.Fate.Gets() && len(r.Groups) > 0 {
		x.explainShare(&w, s.Connected)
		if w.Ended || !w.Sure {
			return w, err
		}
	}
	if x.explainDelivery(&w, s); w.Offline && !w.Ended {
		x.explainReturn(&w)
	}
	return w, err
}

// explainReplay reports whether one of the receiver's subscriptions replays the message, and adds a step if so.
func (x *Explainer) explainReplay(w *messagePath, connected bool, subs []engine.SubscriptionInfo) bool {
	stream, recorded := x.o.Engine.Streams().Covering(w.Message.Topic)
	i := slices.IndexFunc(subs, func(u engine.SubscriptionInfo) bool {
		_, filter, isReplay := topic.CutReplay(u.Filter)
		return isReplay && !u.Suspended && topic.ValidFilter(filter) && topic.Match(filter, w.Message.Topic) && !u.Parts.Excludes(w.Message.Topic)
	})
	if !recorded || i < 0 || !x.o.Engine.Streams().AllowsReplay(stream) {
		return false
	}
	w.Later = w.Later || !connected
	w.step(x, api.StepStageRoutes, api.StepOutcomePasses, w.Message.Receiver, "the client's subscription %s gets the message from stream %s, after the earlier ones", subs[i].Name(), stream)
	return true
}

// explainReturn adds a step if the check at the receiver's next login may take the queued message away.
func (x *Explainer) explainReturn(w *messagePath) {
	id := w.Message.Receiver
	p := x.o.Engine.PredictSession(id)
	if p == nil {
		return
	}
	switch out := p.Resume(w.Message.Topic); out.Verdict {
	case engine.Deny:
		s := w.step(x, api.StepStageReceiveRules, api.StepOutcomeEnds, id, "the access rules now deny the client this topic, so the message is not delivered when the client returns")
		s.Rule, s.Advice = ruleOf(out.Steps), adviceFor(out.Steps, "to have the queued messages delivered, change the rule before the client returns")
	case engine.Ignore:
		w.skip(x, api.StepStageReceiveRules, id, out.Missing, "whether the client may receive the message when it returns depends on %s", out.Missing).Advice = new(testLoginAdvice)
	}
}

// explainUnmatched explains why no subscription of the client matches. The usual causes are an access rule or a misspelled
// filter.
func (x *Explainer) explainUnmatched(ctx context.Context, w *messagePath, subs []engine.SubscriptionInfo) {
	id, name := w.Message.Receiver, w.Message.Topic
	c, connected := x.o.Engine.Client(id)
	denial := func(filter string) []engine.AccessStep {
		if p := x.o.Engine.PredictSession(id); p != nil {
			if out := p.Access(engine.ActionSubscribe, filter); out.Verdict == engine.Deny {
				return out.Steps
			}
		}
		return nil
	}
	for _, u := range subs {
		filter, _ := topic.CutLocal(u.Filter)
		if _, replayed, isReplay := topic.CutReplay(filter); isReplay {
			filter = replayed
		}
		if u.Suspended && topic.Match(filter, name) {
			s := w.step(x, api.StepStageReceiveRules, api.StepOutcomeEnds, id, "the client's subscription to %s is suspended, because the access rules deny it", u.Name())
			s.Advice = new("it works again when the rules allow it")
			if steps := denial(filter); steps != nil {
				s.Rule = ruleOf(steps)
			}
			return
		}
	}
	if steps := denial(name); connected && steps != nil {
		s := w.step(x, api.StepStageReceiveRules, api.StepOutcomeEnds, id, "the client has not subscribed to %s and is not allowed to", name)
		s.Rule, s.Advice = ruleOf(steps), adviceFor(steps, "change the rule, then have the client subscribe again")
		return
	}
	if refused, matches := x.refusedSubscription(ctx, id, name); matches || refused != nil && len(subs) == 0 {
		w.step(x, api.StepStageReceiveRules, api.StepOutcomeEnds, id, "the client's subscription to %s was rejected at %s", conv.Deref(refused.Topic), refused.At.UTC().Format(timeLayout)).Advice =
			new("find the cause with lacewing ctl auth test, then have the client subscribe again")
		return
	}
	if len(subs) == 0 {
		w.step(x, api.StepStageRoutes, api.StepOutcomeEnds, id, "the client has no subscriptions").Advice = new("a client that connects with clean start must subscribe again")
		return
	}
	var names []string
	for _, u := range subs {
		names = append(names, u.Name())
		if almostMatches(u.Filter, name) {
			w.step(x, api.StepStageRoutes, api.StepOutcomeEnds, id, "none of the client's subscriptions matches %s", name).Advice =
				sprintfPtr("%s almost matches: check the spelling, in which letter case and slashes are significant", u.Name())
			return
		}
	}
	s := w.step(x, api.StepStageRoutes, api.StepOutcomeEnds, id, "none of the client's subscriptions matches %s: %s", name, joinFew(names))
	if c.Mountpoint != "" && !strings.HasPrefix(name, c.Mountpoint) {
		s.Advice = sprintfPtr("the client only receives topics under its mountpoint %s", c.Mountpoint)
	}
}

// explainShare explains whether the client can be the member of a shared subscription that gets the message.
func (x *Explainer) explainShare(w *messagePath, connected bool) {
	id := w.Message.Receiver
	for _, g := range w.Reach.Groups {
		if !g.Chosen {
			continue
		}
		if g.Candidates > 1 {
			w.step(x, api.StepStageShare, api.StepOutcomeUnsure, id, "one of the %d members of %s gets the message, not necessarily this client", g.Candidates, g.Name)
			return
		}
		w.step(x, api.StepStageShare, api.StepOutcomePasses, id, "the client is the only member of %s that can receive the message", g.Name)
		w.Reach.Fate = g.Fate
		return
	}
	why := "the group has other members"
	if !connected {
		why = "this client is offline and other members are connected"
	}
	w.step(x, api.StepStageShare, api.StepOutcomeEnds, id, "another member of %s gets the message: %s", w.Reach.Groups[0].Name, why).Advice =
		new("a client that needs every message must subscribe without $share/")
}

// queueDetails describes a long queue in parentheses: its size, its age and when it will be empty. It returns "" for a
// queue of less than 1 MB.
func (x *Explainer) queueDetails(id string) string {
	c, _ := x.o.Row(id)
	if conv.Deref(c.QueueBytes) < 1<<20 {
		return ""
	}
	seconds := func(s float64) time.Duration { return time.Duration(s * float64(time.Second)).Round(time.Second) }
	text := fmt.Sprintf("%d MB, the oldest queued %s ago", *c.QueueBytes>>20, seconds(conv.Deref(c.Age)))
	if c.QueueEmptyIn != nil {
		text += fmt.Sprintf(", empty in about %s", max(seconds(*c.QueueEmptyIn), time.Second))
	}
	return " (" + text + ")"
}

// isLimited reports whether a client is among this node's largest holders, and has reached its fair share.
func (x *Explainer) isLimited(id string) bool {
	u := x.o.Engine.Usage()
	return slices.ContainsFunc(slices.Concat(u.Disk.Holders, u.Memory.Holders), func(h engine.Holder) bool {
		return h.Limited && h.Kind == engine.HolderClient && h.Name == id
	})
}

// fullQueueAdvice names the limit that a full queue has probably reached.
func (x *Explainer) fullQueueAdvice(id string) *string {
	if x.isLimited(id) {
		return new("check why the client is not consuming its messages, or give the node more disk or memory; lacewing ctl top shows the largest space holders")
	}
	limit := "max_mqueue_len or mqtt.session.max_queue_bytes"
	if slices.ContainsFunc(x.o.Engine.Alarms().List(), func(a engine.Alarm) bool { return a.ID == alarm.StoreNearlyFull.ID() }) {
		limit = "store.max_bytes: the store is nearly full"
	}
	return sprintfPtr("check why the client is not consuming its messages, or raise %s", limit)
}

// explainDelivery adds the last step: what happens to the message at the receiver.
func (x *Explainer) explainDelivery(w *messagePath, s engine.SessionInfo) {
	r, id := &w.Reach, w.Message.Receiver
	say := func(stage api.StepStage, outcome api.StepOutcome, format string, args ...any) *api.Step {
		return w.step(x, stage, outcome, id, format, args...)
	}
	switch r.Fate {
	case engine.FateSent:
		say(api.StepStageDelivery, api.StepOutcomePasses, "the message is sent immediately with QoS %d", r.QoS)
	case engine.FateQueued:
		w.Later = true
		if x.isLimited(id) {
			say(api.StepStageQueue, api.StepOutcomeUnsure, "the queue (%d messages) has reached its fair share of the store or of memory, so the message may be rejected, or queued and dropped later", r.Waiting).Advice =
				x.fullQueueAdvice(id)
			return
		}
		if !s.Connected {
			say(api.StepStageSession, api.StepOutcomePasses, "the client is offline, so the message is queued behind %d others%s", r.Waiting, x.queueDetails(id))
			return
		}
		if _, isKept := x.o.Engine.KeptBacklogOf(id); isKept && s.AwaitsAccess {
			say(api.StepStageQueue, api.StepOutcomePasses, "the message is queued behind %d others%s: the access rules deny some of those, and they block the queue", r.Waiting, x.queueDetails(id)).Advice =
				sprintfPtr("they are dropped once they have blocked an allowed message for %.0f seconds, unless the rules allow them again", engine.BacklogWait.Seconds())
			return
		}
		if s.AwaitsAccess {
			say(api.StepStageQueue, api.StepOutcomePasses, "the message is queued behind %d others%s: deliveries wait until a backend has provided the client's access rules", r.Waiting, x.queueDetails(id)).Advice =
				new("if the wait lasts, check the backend with lacewing ctl alerts")
			return
		}
		say(api.StepStageQueue, api.StepOutcomePasses, "the message is queued behind %d others%s: the client has %d unacknowledged messages, and the limit is %d", r.Waiting, x.queueDetails(id), s.Inflight, s.MaxInflight).Advice =
			new("if the queue does not shrink, check why the client acknowledges messages too slowly")
	case engine.FateReplaces:
		w.Later = true
		say(api.StepStageQueue, api.StepOutcomeUnsure, "the queue is full (%d messages): each new message evicts the oldest, QoS 0 first, so this message may be evicted too", r.Waiting).Advice =
			x.fullQueueAdvice(id)
	case engine.FateQueueFull:
		say(api.StepStageQueue, api.StepOutcomeEnds, "the queue is full (%d messages), and every queued message has a higher priority or QoS", r.Waiting).Advice =
			new("check why the client is not consuming its messages, or change mqueue_priorities")
	case engine.FateRefused:
		say(api.StepStageQueue, api.StepOutcomeEnds, "the queue is full (%d messages), and mqueue_when_full is refuse: the message is rejected for all subscribers", r.Waiting).Advice =
			x.fullQueueAdvice(id)
	case engine.FateWithheld:
		step := say(api.StepStageReceiveRules, api.StepOutcomeEnds, "the message is withheld, because the access rules deny the client its topic")
		step.Rule = new(x.o.Engine.WithholdingRule(id, w.Message.Topic))
		step.Advice = new("if the client may read the topic, add a rule that allows it, and make sure that no deny rule takes precedence")
	case engine.FateNoLocal:
		say(api.StepStageSession, api.StepOutcomeEnds, "the client does not receive its own messages: its subscription has No Local set, or its zone sets ignore_loop_deliver")
	case engine.FateOffline:
		say(api.StepStageSession, api.StepOutcomeEnds, "the client is offline, and QoS 0 messages are not queued for it").Advice = new("publish and subscribe with QoS 1, or set mqueue_store_qos0")
	case engine.FateTooLarge:
		say(api.StepStageDelivery, api.StepOutcomeEnds, "the packet exceeds the client's Maximum Packet Size")
	case engine.FateOutputFull:
		say(api.StepStageDelivery, api.StepOutcomeEnds, "the client reads too slowly and its queue is full, so QoS 0 messages are dropped").Advice = new("check why the client is slow, or use QoS 1")
	case engine.FateMoving:
		w.Later = true
		say(api.StepStageSession, api.StepOutcomePasses, "the client's session is moving to another node, and the message follows it")
	default:
		say(api.StepStageSession, api.StepOutcomeEnds, "the client's session is about to end")
	}
}
