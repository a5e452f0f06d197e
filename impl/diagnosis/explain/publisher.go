package explain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/internal/authenticator"
)

// publishQuery is the query to the publisher's node.
type publishQuery struct {
	Question api.Question
	Message  probe
}

// explainPublish explains the steps up to routing for one login of the publisher.
func (x *Explainer) explainPublish(ctx context.Context, msg probe, predictor *engine.Predictor, isLogin bool) (w messagePath) {
	w = messagePath{Sure: true, Message: msg}
	c, _ := predictor.Client()
	e, id := x.o.Engine, c.ClientID
	if delay := topic.DelayLen(w.Message.Topic); c.Tenant != "" { // accept the stored name, as other commands do
		w.Message.Topic = w.Message.Topic[:delay] + strings.TrimPrefix(w.Message.Topic[delay:], c.Mountpoint)
	}
	x.explainLogin(ctx, &w, &c, isLogin)
	if w.Ended {
		return w
	}
	z, _ := e.Zone(c.Zone)
	x.explainLimits(&w, &c, &z)
	if w.Ended {
		return w
	}
	w.Message.From = id
	w.Message.Topic = e.MountTopic(c.Mountpoint, w.Message.Topic)
	if c.Mountpoint != "" {
		w.step(x, api.StepStageRewrite, api.StepOutcomeNote, id, "the client's mountpoint is %s, so the topic becomes %s", c.Mountpoint, w.Message.Topic)
	}
	x.explainPublishRules(&w, predictor, w.Message.Topic)
	if w.Ended {
		return w
	}
	x.explainHooks(&w, predictor)
	if w.Ended {
		return w
	}
	w.Reach, _ = x.ownReach(ctx, w.Message)
	switch {
	case w.Reach.StoreFault:
		_, fault := e.StoreStats()
		advice := "free disk space; QoS 0 messages are not affected"
		if errors.Is(fault, engine.ErrNoQuorum) {
			advice = quorumAdvice
		}
		w.step(x, api.StepStageQueue, api.StepOutcomeEnds, id, "the message must be persisted, but the store is rejecting writes: %v", fault).Advice = &advice
	case w.Reach.Held:
		w.step(x, api.StepStageQueue, api.StepOutcomeUnsure, id, "the node has no quorum, so it does not acknowledge the message; unless the quorum returns soon, the publisher is disconnected").Advice =
			new(quorumAdvice)
	case w.Reach.LinkFull:
		w.step(x, api.StepStageQueue, api.StepOutcomeEnds, id, "the queue for a node that needs the message is full (cluster.link.max_queue_bytes)")
	case w.Reach.NotRetained != "" && w.Message.QoS > 0:
		w.step(x, api.StepStageRetain, api.StepOutcomeEnds, id, "the message is rejected, because it cannot be retained: %s", w.Reach.NotRetained)
	case w.Reach.NotRetained != "":
		w.step(x, api.StepStageRetain, api.StepOutcomeNote, "", "the message is not retained: %s", w.Reach.NotRetained)
	case w.Reach.Retained && w.Message.Size == 0:
		w.step(x, api.StepStageRetain, api.StepOutcomeNote, "", "the payload is empty, so the retained message of %s is deleted", w.Message.Topic)
	case w.Reach.Retained:
		w.step(x, api.StepStageRetain, api.StepOutcomeNote, "", "the message is retained for future subscribers of %s", w.Message.Topic)
	case w.Message.Retain:
		w.step(x, api.StepStageRetain, api.StepOutcomeNote, "", "the message is not retained, because the retainer plugin is not loaded")
	}
	if !w.Ended {
		x.explainRules(&w)
	}
	return w
}

const quorumAdvice = "start the nodes that are down, or repair the network between them: lacewing ctl cluster status"

// explainLogin explains whether the publisher is connected, or could connect.
func (x *Explainer) explainLogin(ctx context.Context, w *messagePath, c *engine.ClientInfo, isLogin bool) {
	e, id := x.o.Engine, c.ClientID
	if now, connected := e.Client(id); connected {
		w.step(x, api.StepStageLogin, api.StepOutcomePasses, id, "the client has been connected since %s", now.ConnectedAt.UTC().Format(timeLayout))
		return
	}
	if z, _ := e.Zone(c.Zone); z.EnableBan && e.Banned(id, c.Username, c.Peer.Addr()) {
		w.step(x, api.StepStageLogin, api.StepOutcomeEnds, id, "the client is not connected and is banned").Advice = new("list the bans with: lacewing ctl banned list")
		return
	}
	const what = "the client is not connected; the following steps apply once it connects"
	if isLogin {
		who := "without a username"
		if c.HasUsername {
			who = fmt.Sprintf("as user %q", c.Username)
		}
		if c.Peer.Addr().IsValid() {
			who += " from " + c.Peer.Addr().Unmap().String()
		}
		w.step(x, api.StepStageLogin, api.StepOutcomeNote, id, "%s as it last did, %s, in zone %s", what, who, c.Zone)
		return
	}
	isExternal := func(w engine.AuthWait) bool { return !authenticator.IsBuiltIn(w.Name) }
	if slices.ContainsFunc(e.AuthWaits(), isExternal) { // an external service might count the attempt as a failed login
		w.step(x, api.StepStageLogin, api.StepOutcomeUnsure, id, what).Advice = new("test its login with: lacewing ctl auth test")
		return
	}
	d, steps := e.ExplainLogin(ctx, &engine.ConnectRequest{ClientID: id, Username: c.Username, HasUsername: c.HasUsername, Peer: c.Peer, Zone: c.Zone, CleanStart: true})
	if d.Result == engine.Allow {
		w.step(x, api.StepStageLogin, api.StepOutcomeNote, id, what)
		return
	}
	if z, _ := e.Zone(c.Zone); z.Newcomers == engine.LocalNewcomers && !e.HasLogins() && !c.Peer.IsValid() {
		s := w.step(x, api.StepStageLogin, api.StepOutcomeNote, id, "%s; %s", what, d.Why)
		s.Rule, s.Advice = new("mqtt.allow_anonymous"), new("for a device on another machine, run: lacewing ctl users add NAME")
		return
	}
	s := w.step(x, api.StepStageLogin, api.StepOutcomeUnsure, id, "%s; a login without a password is rejected: %s", what, cmp.Or(x.o.Config().Hide(d.Why), "the authenticator gave no reason"))
	s.Rule, s.Advice = new(cmp.Or(steps[len(steps)-1].Name, "mqtt.allow_anonymous")), new("test the login with its password: lacewing ctl auth test")
}

// explainLimits explains whether the message is within the limits of the publisher's zone.
func (x *Explainer) explainLimits(w *messagePath, c *engine.ClientInfo, z *engine.Zone) {
	msg := w.Message
	say := func(key, format string, args ...any) {
		s := w.step(x, api.StepStageLimits, api.StepOutcomeEnds, c.ClientID, format, args...)
		s.Rule = sprintfPtr("zone.%s.%s", c.Zone, key)
	}
	if z.RejectsCharacters(msg.Topic) {
		say("strict_topics", "the topic has a control character or a noncharacter, which the zone rejects")
		return
	}
	switch code := z.ForeseePublish(msg.Topic, msg.QoS, msg.Retain, msg.Size); code {
	case packet.Success:
		w.step(x, api.StepStageLimits, api.StepOutcomePasses, c.ClientID, "the message is within the limits of zone %s", c.Zone)
	case packet.QoSNotSupported:
		say("max_qos_allowed", "the zone allows at most QoS %d, and disconnects a client that publishes with QoS %d", z.MaxQoS, msg.QoS)
	case packet.RetainNotSupported:
		say("retain_available", "the zone does not allow retained messages, and disconnects a client that publishes one")
	case packet.TopicNameInvalid:
		say("max_topic_levels", "the topic has %d levels and %d bytes, which exceeds the zone's limit", topic.Levels(msg.Topic), len(msg.Topic))
	case packet.PacketTooLarge:
		say("max_packet_size", "the packet is larger than %d bytes, so the client is disconnected", z.MaxPacketSize)
	default:
		say("", "the zone rejects the message: %v", code)
	}
}

// explainPublishRules checks a topic against the access rules.
func (x *Explainer) explainPublishRules(w *messagePath, p *engine.Predictor, name string) {
	c, _ := p.Client()
	say := func(outcome api.StepOutcome, format string, args ...any) *api.Step {
		return w.step(x, api.StepStagePublishRules, outcome, c.ClientID, format, args...)
	}
	out := p.Publish(name, w.Message.QoS, w.Message.Retain)
	if out.Verdict == engine.Deny && w.Message.Retain {
		if plain := p.Publish(name, w.Message.QoS, false); plain.Verdict == engine.Allow {
			s := say(api.StepOutcomeEnds, "the client may not publish to %s with the retain flag", name)
			s.Rule, s.Advice = ruleOf(out.Steps), sprintfPtr("publish without the retain flag, which is allowed by %s", *ruleOf(plain.Steps))
			return
		}
	}
	switch out.Verdict {
	case engine.Allow:
		say(api.StepOutcomePasses, "the client may publish to %s", name).Rule = ruleOf(out.Steps)
	case engine.Deny:
		s := say(api.StepOutcomeEnds, "the client may not publish to %s", name)
		s.Rule, s.Advice = ruleOf(out.Steps), adviceFor(out.Steps, "change the rule; a change in an external backend reaches a connected client within acl_cache_ttl")
	default:
		s := say(api.StepOutcomeUnsure, "whether the client may publish to %s depends on %s", name, out.Missing)
		s.Advice = new(testLoginAdvice)
		if len(out.Steps) > 0 && out.Steps[len(out.Steps)-1].Verdict == engine.Deny {
			s.Message, s.Rule = s.Message+"; with what is known, the rules deny it", ruleOf(out.Steps)
		}
	}
}

// explainHooks explains what the plugins' publish hooks do with the message. p is nil if it has no publisher.
func (x *Explainer) explainHooks(w *messagePath, p *engine.Predictor) {
	msg := w.Message.message(x.o.Engine)
	if msg.Inside = p == nil; p != nil {
		c, _ := p.Client()
		msg.Username, msg.HasUsername = c.Username, c.HasUsername
	}
	for _, h := range x.o.Engine.ForeseeHooks(&msg) {
		switch {
		case h.Unknown:
			w.step(x, api.StepStageRewrite, api.StepOutcomeUnsure, "", "%s processes the message and may change or reject it", h.Name).Rule = &h.Name
			continue
		case h.Code.Failed():
			w.step(x, api.StepStageRewrite, api.StepOutcomeEnds, w.Message.From, "%s rejects the message: %s", h.Name, cmp.Or(h.Why, h.Code.String())).Rule = &h.Name
			return
		}
		if h.Topic != "" {
			w.step(x, api.StepStageRewrite, api.StepOutcomePasses, "", "%s rewrites the topic to %s", h.Name, h.Topic).Rule = &h.Name
			if p != nil {
				x.explainPublishRules(w, p, h.Topic)
			}
			if w.Ended {
				return
			}
			w.Message.Topic = h.Topic
		}
		if h.Handled {
			w.step(x, api.StepStageRewrite, api.StepOutcomePasses, "", "%s takes over the message: %s", h.Name, cmp.Or(h.Why, "it is not delivered now")).Rule = &h.Name
			w.Later = true
		}
	}
}
