package explain

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// publishQuery is the query to the publisher's node.
type publishQuery struct {
	Question api.Question
	Message  probe
	// IsAnyClient says that only a username was given. The publisher is then the user's latest client, or unnamedClient.
	IsAnyClient bool
	Payload     []byte
	HasPayload  bool
}

func (q publishQuery) newPath() messagePath {
	return messagePath{Steps: []api.Step{}, Sure: true, Message: q.Message, payload: q.Payload, hasPayload: q.HasPayload}
}

// explainPublish explains the steps from the limits to the publish hooks, for one login of the publisher.
func (x *Explainer) explainPublish(w *messagePath, predictor *engine.Predictor) {
	c, _ := predictor.Client()
	e, id := x.o.Engine, c.ClientID
	if delay := topic.DelayLen(w.Message.Topic); c.Tenant != "" { // accept the stored name, as other commands do
		w.Message.Topic = w.Message.Topic[:delay] + strings.TrimPrefix(w.Message.Topic[delay:], c.Mountpoint)
	}
	z, _ := e.Zone(c.Zone)
	if x.explainLimits(w, &c, &z); w.Ended {
		return
	}
	w.Message.From, w.publisher = id, &c
	w.Message.Topic = e.MountTopic(c.Mountpoint, w.Message.Topic)
	if c.Mountpoint != "" {
		w.step(x, api.StepStageRewrite, api.StepOutcomeNote, id, "the client's mountpoint is %s, so the topic becomes %s", c.Mountpoint, w.Message.Topic)
	}
	x.explainSimilarTopics(w, predictor)
	if x.explainPublishRules(w, predictor, w.Message.Topic); !w.Ended {
		x.explainHooks(w, predictor)
	}
}

// fullMessage returns the message with its publisher, and with its payload if that is known.
func (w *messagePath) fullMessage(e *engine.Engine) *engine.Message {
	m := w.Message.message(e)
	if m.Payload, m.Inside = w.payload, w.publisher == nil; !m.Inside {
		m.Username, m.HasUsername = w.publisher.Username, w.publisher.HasUsername
	}
	return &m
}

// explainAcceptance explains the steps between the publish hooks and routing, and finds the connectors that the message enters.
func (x *Explainer) explainAcceptance(ctx context.Context, w *messagePath) {
	e, id, m := x.o.Engine, w.Message.From, w.fullMessage(x.o.Engine)
	if x.explainValidations(w, m); w.Ended {
		return
	}
	w.Reach, _ = x.ownReach(ctx, w.Message)
	if w.Reach.MemoryShort {
		w.skip(x, api.StepStageQueue, "", "the memory limit", "the node is near its memory limit, where it may reject or drop the message").Advice =
			new("find the largest space holders: lacewing ctl top")
	}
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
		w.HasTargets = true
		x.findTargets(w, w.Message, w.Reach)
		x.explainRules(ctx, w, m, nil)
	}
}

const quorumAdvice = "start the nodes that are down, or repair the network between them: lacewing ctl cluster status"

// explainSize checks the size of a message without a publisher against the zones of the listeners. It adds no step if all of them allow it.
func (x *Explainer) explainSize(w *messagePath) {
	var zones, rejecting []string
	rule := ""
	for _, l := range x.o.Engine.Listeners() {
		z, _ := x.o.Engine.Zone(l.Zone)
		zones = addOnce(zones, l.Zone)
		key := map[packet.ReasonCode]string{packet.PacketTooLarge: "max_packet_size", packet.ImplementationSpecificError: "max_payload_size"}[z.ForeseePublish(w.Message.Topic, min(w.Message.QoS, z.MaxQoS), false, w.Message.Size)]
		if key != "" {
			rejecting, rule = addOnce(rejecting, l.Zone), cmp.Or(rule, "zone."+l.Zone+"."+key)
		}
	}
	switch len(rejecting) {
	case 0:
	case len(zones):
		w.step(x, api.StepStageLimits, api.StepOutcomeEnds, "", "no client may publish a payload of %d bytes", w.Message.Size).Rule = &rule
	default:
		w.skip(x, api.StepStageLimits, "", "the publisher's zone", "a payload of %d bytes is too large in these zones: %s", w.Message.Size, joinFew(rejecting)).Rule = &rule
	}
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
	case packet.ImplementationSpecificError:
		say("max_payload_size", "the payload is larger than %d bytes, so the message is rejected", z.MaxPayloadSize)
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
		s := w.skip(x, api.StepStagePublishRules, c.ClientID, out.Missing, "whether the client may publish to %s depends on %s", name, out.Missing)
		s.Advice = new(testLoginAdvice)
		if len(out.Steps) > 0 && out.Steps[len(out.Steps)-1].Verdict == engine.Deny {
			s.Message, s.Rule = s.Message+"; with what is known, the rules deny it", ruleOf(out.Steps)
		}
	}
}

// explainHooks explains what the plugins' publish hooks do with the message. p is nil if it has no publisher.
func (x *Explainer) explainHooks(w *messagePath, p *engine.Predictor) {
	for _, h := range x.o.Engine.ForeseeHooks(w.fullMessage(x.o.Engine)) {
		switch {
		case h.Unknown:
			w.skip(x, api.StepStageRewrite, "", "what "+h.Name+" does", "%s processes the message and may change or reject it", h.Name).Rule = &h.Name
			w.HasUnknownRoutes = true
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
