package diagnosis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// Each part of a message's path is explained by the node where it happens. The publisher's node explains the steps up
// to routing, the receiver's node explains delivery, and the node that got the request combines them. Every decision
// comes from the engine itself.

const (
	askExplainSeen    admin.Query[api.Question, clientPresence] = "explain/seen"
	askExplainPublish admin.Query[publishQuery, messagePath]    = "explain/publish"
	askExplainReceive admin.Query[probe, messagePath]           = "explain/receive"
	askExplainReach   admin.Query[probe, engine.Reach]          = "explain/reach"
)

// clientPresence says whether a node has the publisher and the receiver.
type clientPresence struct {
	Publisher, Receiver presence
}

// presence says whether a client has a session and a connection on a node.
type presence struct{ Session, Connected bool }

func (m *Monitor) ownSeen(_ context.Context, q api.Question) (s clientPresence, _ error) {
	look := func(id *string) (p presence) {
		if id != nil {
			var info engine.SessionInfo
			info, p.Session = m.o.Engine.Session(*id)
			p.Connected = info.Connected
		}
		return p
	}
	return clientPresence{look(q.Publisher), look(q.Receiver)}, nil
}

// messagePath is the explanation so far.
type messagePath struct {
	Steps []api.Step
	Ended bool
	Sure  bool // false if the outcome cannot be predicted
	Later bool // the message is queued or delayed somewhere

	Offline bool // the receiver has a session, but no connection

	Message probe
	Reach   engine.Reach
}

// probe is the hypothetical message, as it is passed between nodes.
type probe struct {
	Topic    string
	QoS      packet.QoS
	Retain   bool
	Size     int
	From     string // publisher's client ID, or "" for any
	Crossed  bool   // the message was forwarded by another node
	Receiver string // receiver's client ID, or ""
	Peer     string // ID of the receiver's node, or "" for the queried node
}

func (c probe) message(m *Monitor) engine.Message {
	return engine.Message{Topic: c.Topic, QoS: c.QoS, Retain: c.Retain, From: c.From, At: m.o.Now()}
}

// step appends a step. client is the ID of the client that it concerns, or "".
func (w *messagePath) step(m *Monitor, stage api.StepStage, outcome api.StepOutcome, client, format string, args ...any) *api.Step {
	s := api.Step{Stage: stage, Outcome: outcome, Message: fmt.Sprintf(format, args...), Node: &m.o.Node}
	if client != "" {
		s.ClientId = &client
	}
	switch outcome {
	case api.StepOutcomeEnds:
		w.Ended = true
	case api.StepOutcomeUnsure:
		w.Sure = false
	}
	w.Steps = append(w.Steps, s)
	return &w.Steps[len(w.Steps)-1]
}

func sprintfPtr(format string, args ...any) *string {
	s := fmt.Sprintf(format, args...)
	return &s
}

// Explain follows a message from its publisher to its receiver. Nothing is published.
func (m *Monitor) Explain(ctx context.Context, q api.Question) (out api.Explanation, err error) {
	switch {
	case q.Publisher == nil && q.Receiver == nil:
		return out, &admin.Error{Kind: admin.MissingParam, Message: "specify a publisher, a receiver or both"}
	case !topic.ValidName(q.Topic):
		return out, &admin.Error{Kind: admin.BadTopic, Message: "the topic must be a valid topic name without wildcards", Subject: q.Topic}
	}
	places, err := askExplainSeen.Ask(ctx, m.cluster, "", q)
	if err != nil {
		return out, err
	}
	from, to := "", "" // node names
	for _, p := range places {
		if s := p.Value.Publisher; s.Connected || s.Session && from == "" {
			from = p.Node
		}
		if s := p.Value.Receiver; s.Connected || s.Session && to == "" {
			to = p.Node
		}
	}
	silent := m.listSilentNodes(places)
	c := probe{Topic: q.Topic, QoS: packet.QoS(conv.Deref(q.Qos)), Retain: conv.Deref(q.Retain), Size: *cmp.Or(q.Size, new(1)), Receiver: conv.Deref(q.Receiver)}
	w := messagePath{Sure: true, Message: c}
	if q.Publisher != nil {
		query, isFound := publishQuery{Question: q}, from != ""
		if !isFound {
			from = m.nodeOfLastLogin(ctx, *q.Publisher)
		}
		from = cmp.Or(from, to, m.o.Node)
		if to != "" && to != from {
			c.Peer = m.identity(to)
		}
		query.Message = c
		if !isFound && silent != "" {
			m.explainSilence(&w, *q.Publisher, silent)
			return api.Explanation{Arrives: "unsure", Steps: w.Steps}, nil
		}
		if w, err = askExplainPublish.AskOne(ctx, m.cluster, from, query); err != nil {
			return out, err
		}
	} else {
		from = cmp.Or(to, m.o.Node)
		if m.hooks(&w, nil); !w.Ended {
			m.explainRules(&w)
		}
	}
	recorded := !w.Ended && m.explainRecording(&w)
	if !w.Ended { // other clients may get the message even if the receiver does not
		if out.Receivers, err = m.receivers(ctx, w.Message, from); err != nil {
			return out, err
		}
		if silent != "" && to == "" && (q.Receiver != nil || out.Receivers == 0) {
			m.explainSilence(&w, c.Receiver, silent)
		} else if err = m.explainArrival(ctx, &w, from, to); err != nil {
			return out, err
		}
	}
	if q.Receiver == nil && !w.Ended && out.Receivers == 0 && !recorded && silent == "" {
		w.step(m, api.StepStageRoutes, api.StepOutcomeEnds, "", "no subscriber can currently receive %s", w.Message.Topic)
	}
	w.Later = w.Later || q.Receiver == nil && out.Receivers == 0 && recorded
	out.Steps = append([]api.Step{}, w.Steps...) // an empty client ID can leave none
	switch {
	case w.Ended:
		out.Arrives = api.ExplanationArrives("no")
	case !w.Sure:
		out.Arrives = api.ExplanationArrives("unsure")
	case w.Later:
		out.Arrives = api.ExplanationArrives("later")
	default:
		out.Arrives = api.ExplanationArrives("yes")
	}
	return out, nil
}

// listSilentNodes names the nodes that may have sessions and have not answered, or returns "".
func (m *Monitor) listSilentNodes(answered []admin.Of[clientPresence]) string {
	names := conv.Map(m.cluster.Nodes(), admin.Node.Name)
	if m.o.ClusterStatus != nil {
		status, _ := m.o.ClusterStatus() // without a cluster, it has no members
		for _, member := range status.Members {
			names = append(names, member.Name)
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		if slices.ContainsFunc(answered, func(p admin.Of[clientPresence]) bool { return p.Node == name }) {
			return true
		}
		isTiebreaker, _ := m.isTiebreaker(name)
		return isTiebreaker
	})
	slices.Sort(names)
	return joinFew(slices.Compact(names))
}

// explainSilence adds the step for a client that was not found while some nodes do not answer. id is "" for any subscriber.
func (m *Monitor) explainSilence(w *messagePath, id, silent string) {
	who := "the client's session"
	if id == "" {
		who = "a subscriber"
	}
	w.step(m, api.StepStageSession, api.StepOutcomeUnsure, id, "%s may be on a node that does not answer: %s", who, silent).Advice =
		sprintfPtr("check the state of the nodes: lacewing ctl cluster status")
}

// explainReplay reports whether one of the receiver's subscriptions replays the message, and adds a step if so.
func (m *Monitor) explainReplay(w *messagePath, connected bool, subs []engine.SubscriptionInfo) bool {
	stream, recorded := m.o.Engine.Streams().Covering(w.Message.Topic)
	i := slices.IndexFunc(subs, func(u engine.SubscriptionInfo) bool {
		_, filter, isReplay := topic.CutReplay(u.Filter)
		return isReplay && !u.Suspended && topic.ValidFilter(filter) && topic.Match(filter, w.Message.Topic) && !u.Parts.Excludes(w.Message.Topic)
	})
	if !recorded || i < 0 || !m.o.Engine.Streams().AllowsReplay(stream) {
		return false
	}
	w.Later = w.Later || !connected
	w.step(m, api.StepStageRoutes, api.StepOutcomePasses, w.Message.Receiver, "the client's subscription %s gets the message from stream %s, after the earlier ones", subs[i].Name(), stream)
	return true
}

// explainRecording reports whether a stream records the message, and adds a step if so.
func (m *Monitor) explainRecording(w *messagePath) bool {
	name, recorded := m.o.Engine.Streams().Covering(w.Message.Topic)
	if recorded && !m.o.Engine.Streams().AllowsReplay(name) {
		w.step(m, api.StepStageRoutes, api.StepOutcomeNote, "", "stream %s records the message, but its replay is turned off", name)
	} else if recorded {
		w.step(m, api.StepStageRoutes, api.StepOutcomeNote, "", "stream %s records the message, so clients can read it through a $replay/ subscription", name)
	}
	return recorded
}

func (m *Monitor) identity(node string) string {
	for id, name := range m.cluster.Homes() {
		if name == node {
			return id
		}
	}
	return ""
}

// receivers counts the clients on all nodes that would get the message if it were published on node from.
func (m *Monitor) receivers(ctx context.Context, c probe, from string) (n int, err error) {
	c.Receiver, c.Peer = "", ""
	r, err := askExplainReach.AskOne(ctx, m.cluster, from, c)
	if err != nil {
		return 0, err
	}
	n = r.Clients
	members := m.cluster.Homes()
	c.Crossed = true
	for _, other := range r.Nodes {
		if name := members[other.Peer]; name != "" && other.Connected {
			r, err := askExplainReach.AskOne(ctx, m.cluster, name, c)
			if err != nil && admin.KindOf(err) != admin.NodeDown {
				return 0, err
			}
			n += r.Clients
		}
	}
	return n, nil
}

func (m *Monitor) ownReach(_ context.Context, c probe) (engine.Reach, error) {
	msg := c.message(m)
	return m.o.Engine.Foresee(&msg, c.Size, c.Crossed, c.Receiver, c.Peer), nil
}

// explainArrival continues the explanation after the publisher's node has accepted the message.
func (m *Monitor) explainArrival(ctx context.Context, w *messagePath, from, to string) error {
	c := w.Message
	if c.Receiver == "" {
		return nil
	}
	if to == "" {
		m.explainAbsence(ctx, w)
		return nil
	}
	c.Crossed, c.Peer = from != to, ""
	remote, err := askExplainReceive.AskOne(ctx, m.cluster, to, c)
	if err != nil {
		return err
	}
	if c.Crossed && !remote.Ended {
		m.explainForwarding(w, from, to, &remote)
	}
	w.Steps = append(w.Steps, remote.Steps...)
	w.Ended, w.Sure, w.Later = w.Ended || remote.Ended, w.Sure && remote.Sure, w.Later || remote.Later
	if remote.Offline && !w.Ended {
		m.explainRefusedLogins(ctx, w, api.StepOutcomeUnsure)
	}
	return nil
}

// explainForwarding explains whether the message gets from the publisher's node to the receiver's node.
func (m *Monitor) explainForwarding(w *messagePath, from, to string, remote *messagePath) {
	step := func(outcome api.StepOutcome, format string, args ...any) *api.Step {
		s := w.step(m, api.StepStageRoutes, outcome, "", format, args...)
		s.Node = &from
		return s
	}
	peer := m.identity(to)
	if remote.Reach.Fate == engine.FateNone { // delivered through a shared subscription
		return
	}
	i := slices.IndexFunc(w.Reach.Nodes, func(n engine.NodeReach) bool { return n.Peer == peer })
	switch {
	case i < 0:
		step(api.StepOutcomeEnds, "node %s does not know that clients on node %s subscribe to the topic", from, to).Advice =
			sprintfPtr("check that the nodes can reach each other: lacewing ctl cluster status")
	case w.Reach.Nodes[i].Connected:
		step(api.StepOutcomePasses, "the message is forwarded to node %s", to)
	case w.Message.QoS == 0:
		step(api.StepOutcomeEnds, "the link to node %s is down, and QoS 0 messages are not queued for it", to).Advice =
			sprintfPtr("publish with QoS 1, and check why the nodes cannot reach each other: lacewing ctl cluster status")
	default:
		step(api.StepOutcomePasses, "the message is queued until the link to node %s is up", to)
		w.Later = true
	}
}

// publishQuery is the query to the publisher's node.
type publishQuery struct {
	Question api.Question
	Message  probe
}

// explainPublish explains the steps up to routing for one login of the publisher.
func (m *Monitor) explainPublish(ctx context.Context, msg probe, predictor *engine.Predictor, isLogin bool) (w messagePath) {
	w = messagePath{Sure: true, Message: msg}
	c, _ := predictor.Client()
	e, id := m.o.Engine, c.ClientID
	if delay := topic.DelayLen(w.Message.Topic); c.Tenant != "" { // accept the stored name, as other commands do
		w.Message.Topic = w.Message.Topic[:delay] + strings.TrimPrefix(w.Message.Topic[delay:], c.Mountpoint)
	}
	m.login(ctx, &w, &c, isLogin)
	if w.Ended {
		return w
	}
	z, _ := e.Zone(c.Zone)
	m.limits(&w, &c, &z)
	if w.Ended {
		return w
	}
	w.Message.From = id
	w.Message.Topic = e.MountTopic(c.Mountpoint, w.Message.Topic)
	if c.Mountpoint != "" {
		w.step(m, api.StepStageRewrite, api.StepOutcomeNote, id, "the client's mountpoint is %s, so the topic becomes %s", c.Mountpoint, w.Message.Topic)
	}
	m.mayPublish(&w, predictor, w.Message.Topic)
	if w.Ended {
		return w
	}
	m.hooks(&w, predictor)
	if w.Ended {
		return w
	}
	w.Reach, _ = m.ownReach(ctx, w.Message)
	switch {
	case w.Reach.StoreFault:
		_, fault := e.StoreStats()
		advice := "free disk space; QoS 0 messages are not affected"
		if errors.Is(fault, engine.ErrNoQuorum) {
			advice = quorumAdvice
		}
		w.step(m, api.StepStageQueue, api.StepOutcomeEnds, id, "the message must be persisted, but the store is rejecting writes: %v", fault).Advice = &advice
	case w.Reach.Held:
		w.step(m, api.StepStageQueue, api.StepOutcomeUnsure, id, "the node has no quorum, so it does not acknowledge the message; unless the quorum returns soon, the publisher is disconnected").Advice =
			new(quorumAdvice)
	case w.Reach.LinkFull:
		w.step(m, api.StepStageQueue, api.StepOutcomeEnds, id, "the queue for a node that needs the message is full (cluster.link.max_queue_bytes)")
	case w.Reach.NotRetained != "" && w.Message.QoS > 0:
		w.step(m, api.StepStageRetain, api.StepOutcomeEnds, id, "the message is rejected, because it cannot be retained: %s", w.Reach.NotRetained)
	case w.Reach.NotRetained != "":
		w.step(m, api.StepStageRetain, api.StepOutcomeNote, "", "the message is not retained: %s", w.Reach.NotRetained)
	case w.Reach.Retained && w.Message.Size == 0:
		w.step(m, api.StepStageRetain, api.StepOutcomeNote, "", "the payload is empty, so the retained message of %s is deleted", w.Message.Topic)
	case w.Reach.Retained:
		w.step(m, api.StepStageRetain, api.StepOutcomeNote, "", "the message is retained for future subscribers of %s", w.Message.Topic)
	case w.Message.Retain:
		w.step(m, api.StepStageRetain, api.StepOutcomeNote, "", "the message is not retained, because the retainer plugin is not loaded")
	}
	if !w.Ended {
		m.explainRules(&w)
	}
	return w
}

const quorumAdvice = "start the nodes that are down, or repair the network between them: lacewing ctl cluster status"

// login explains whether the publisher is connected, or could connect.
func (m *Monitor) login(ctx context.Context, w *messagePath, c *engine.ClientInfo, isLogin bool) {
	e, id := m.o.Engine, c.ClientID
	if now, connected := e.Client(id); connected {
		w.step(m, api.StepStageLogin, api.StepOutcomePasses, id, "the client has been connected since %s", now.ConnectedAt.UTC().Format(timeLayout))
		return
	}
	if z, _ := e.Zone(c.Zone); z.EnableBan && e.Banned(id, c.Username, c.Peer.Addr()) {
		w.step(m, api.StepStageLogin, api.StepOutcomeEnds, id, "the client is not connected and is banned").Advice = sprintfPtr("list the bans with: lacewing ctl banned list")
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
		w.step(m, api.StepStageLogin, api.StepOutcomeNote, id, "%s as it last did, %s, in zone %s", what, who, c.Zone)
		return
	}
	isExternal := func(w engine.AuthWait) bool { return !isBuiltIn(w.Name) }
	if slices.ContainsFunc(e.AuthWaits(), isExternal) { // an external service might count the attempt as a failed login
		w.step(m, api.StepStageLogin, api.StepOutcomeUnsure, id, what).Advice = sprintfPtr("test its login with: lacewing ctl auth test")
		return
	}
	d, steps := e.ExplainLogin(ctx, &engine.ConnectRequest{ClientID: id, Username: c.Username, HasUsername: c.HasUsername, Peer: c.Peer, Zone: c.Zone, CleanStart: true})
	if d.Result == engine.Allow {
		w.step(m, api.StepStageLogin, api.StepOutcomeNote, id, what)
		return
	}
	if z, _ := e.Zone(c.Zone); z.Newcomers == engine.LocalNewcomers && !e.HasLogins() && !c.Peer.IsValid() {
		s := w.step(m, api.StepStageLogin, api.StepOutcomeNote, id, "%s; %s", what, d.Why)
		s.Rule, s.Advice = sprintfPtr("mqtt.allow_anonymous"), sprintfPtr("for a device on another machine, run: lacewing ctl users add NAME")
		return
	}
	s := w.step(m, api.StepStageLogin, api.StepOutcomeUnsure, id, "%s; a login without a password is rejected: %s", what, cmp.Or(m.o.Config().Hide(d.Why), "the authenticator gave no reason"))
	s.Rule, s.Advice = sprintfPtr("%s", cmp.Or(steps[len(steps)-1].Name, "mqtt.allow_anonymous")), sprintfPtr("test the login with its password: lacewing ctl auth test")
}

// limits explains whether the message is within the limits of the publisher's zone.
func (m *Monitor) limits(w *messagePath, c *engine.ClientInfo, z *engine.Zone) {
	msg := w.Message
	say := func(key, format string, args ...any) {
		s := w.step(m, api.StepStageLimits, api.StepOutcomeEnds, c.ClientID, format, args...)
		s.Rule = sprintfPtr("zone.%s.%s", c.Zone, key)
	}
	switch code := z.ForeseePublish(msg.Topic, msg.QoS, msg.Retain, msg.Size); code {
	case packet.Success:
		w.step(m, api.StepStageLimits, api.StepOutcomePasses, c.ClientID, "the message is within the limits of zone %s", c.Zone)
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

// mayPublish checks a topic against the access rules.
func (m *Monitor) mayPublish(w *messagePath, p *engine.Predictor, name string) {
	c, _ := p.Client()
	say := func(outcome api.StepOutcome, format string, args ...any) *api.Step {
		return w.step(m, api.StepStagePublishRules, outcome, c.ClientID, format, args...)
	}
	switch out := p.Publish(name, w.Message.QoS, w.Message.Retain); out.Verdict {
	case engine.Allow:
		say(api.StepOutcomePasses, "the client may publish to %s", name).Rule = ruleOf(out.Steps)
	case engine.Deny:
		s := say(api.StepOutcomeEnds, "the client may not publish to %s", name)
		s.Rule, s.Advice = ruleOf(out.Steps), adviceFor(out.Steps, "change the rule; the client's cached decision applies until it expires (acl_cache_ttl)")
	default:
		s := say(api.StepOutcomeUnsure, "whether the client may publish to %s depends on %s", name, out.Missing)
		s.Advice = sprintfPtr(testLoginAdvice)
		if len(out.Steps) > 0 && out.Steps[len(out.Steps)-1].Verdict == engine.Deny {
			s.Message, s.Rule = s.Message+"; with what is known, the rules deny it", ruleOf(out.Steps)
		}
	}
}

const testLoginAdvice = "test the topic with the client's credentials and address: lacewing ctl auth test"

// adviceFor returns the advice for a denial, which is ofRules unless no rule could allow the topic.
func adviceFor(steps []engine.AccessStep, ofRules string) *string {
	if len(steps) == 1 && steps[0].Name == "tenants" {
		return sprintfPtr("the topics of a tenant begin with $tenant/NAME/, and no rule opens them to others or lets its clients leave them")
	}
	return &ofRules
}

// ruleOf names the ACL source that decided, or the exact rule if the source reports it.
func ruleOf(steps []engine.AccessStep) *string {
	if len(steps) == 0 {
		return sprintfPtr("the client is a superuser, or its zone does not check access rules")
	}
	s := steps[len(steps)-1]
	switch {
	case s.Rule != "":
		return &s.Rule
	case s.ByLogin:
		return sprintfPtr("the rules returned by the client's login")
	}
	return sprintfPtr("%s", cmp.Or(s.Name, "mqtt.acl_nomatch"))
}

// hooks explains what the plugins' publish hooks do with the message. p is nil if it has no publisher.
func (m *Monitor) hooks(w *messagePath, p *engine.Predictor) {
	msg := w.Message.message(m)
	if msg.Inside = p == nil; p != nil {
		c, _ := p.Client()
		msg.Username, msg.HasUsername = c.Username, c.HasUsername
	}
	for _, h := range m.o.Engine.ForeseeHooks(&msg) {
		switch {
		case h.Unknown:
			w.step(m, api.StepStageRewrite, api.StepOutcomeUnsure, "", "%s processes the message and may change or reject it", h.Name).Rule = &h.Name
			continue
		case h.Code.Failed():
			w.step(m, api.StepStageRewrite, api.StepOutcomeEnds, w.Message.From, "%s rejects the message: %s", h.Name, cmp.Or(h.Why, h.Code.String())).Rule = &h.Name
			return
		}
		if h.Topic != "" {
			w.step(m, api.StepStageRewrite, api.StepOutcomePasses, "", "%s rewrites the topic to %s", h.Name, h.Topic).Rule = &h.Name
			if p != nil {
				m.mayPublish(w, p, h.Topic)
			}
			if w.Ended {
				return
			}
			w.Message.Topic = h.Topic
		}
		if h.Handled {
			w.step(m, api.StepStageRewrite, api.StepOutcomePasses, "", "%s takes over the message: %s", h.Name, cmp.Or(h.Why, "it is not delivered now")).Rule = &h.Name
			w.Later = true
		}
	}
}

// ownReceive explains the delivery to a receiver whose session is on this node.
func (m *Monitor) ownReceive(ctx context.Context, c probe) (w messagePath, err error) {
	w = messagePath{Sure: true, Message: c}
	e, id := m.o.Engine, c.Receiver
	s, ok := e.Session(id)
	if !ok {
		w.step(m, api.StepStageSession, api.StepOutcomeEnds, id, "the client's session has just ended")
		return w, nil
	}
	w.Offline = !s.Connected
	w.Reach, err = m.ownReach(ctx, c)
	r := &w.Reach
	subs := e.SubscriptionsOf(id)
	var matches []string
	for _, u := range subs {
		if filter, _ := topic.CutLocal(u.Filter); !u.Suspended && topic.Match(filter, c.Topic) {
			matches = append(matches, u.Name())
		}
	}
	if len(matches) == 0 && m.explainReplay(&w, s.Connected, subs) {
		return w, err
	}
	if len(matches) == 0 {
		m.unmatched(ctx, &w, subs)
		return w, err
	}
	if r.Fate == engine.FateNone && len(r.Groups) == 0 {
		if c.Crossed {
			w.step(m, api.StepStageRoutes, api.StepOutcomeEnds, id, "%s only matches messages published on the client's own node, and this message comes from another node", matches[0]).Advice = sprintfPtr("subscribe without $local/")
		} else {
			w.step(m, api.StepStageSession, api.StepOutcomeEnds, id, "the client's session is about to end")
		}
		return w, err
	}
	w.step(m, api.StepStageRoutes, api.StepOutcomePasses, id, "the client's subscriptions match: %s", joinFew(matches))
	if !r.Fate.Gets() && len(r.Groups) > 0 {
		m.shared(&w, s.Connected)
		if w.Ended || !w.Sure {
			return w, err
		}
	}
	if m.explainDelivery(&w, s); w.Offline && !w.Ended {
		m.explainReturn(&w)
	}
	return w, err
}

// explainReturn adds a step if the check at the receiver's next login may take the queued message away.
func (m *Monitor) explainReturn(w *messagePath) {
	id := w.Message.Receiver
	p := m.o.Engine.PredictSession(id)
	if p == nil {
		return
	}
	switch out := p.Resume(w.Message.Topic); out.Verdict {
	case engine.Deny:
		s := w.step(m, api.StepStageReceiveRules, api.StepOutcomeEnds, id, "the access rules now deny the client this topic, so the message is not delivered when the client returns")
		s.Rule, s.Advice = ruleOf(out.Steps), adviceFor(out.Steps, "to have the queued messages delivered, change the rule before the client returns")
	case engine.Ignore:
		w.step(m, api.StepStageReceiveRules, api.StepOutcomeUnsure, id, "whether the client may receive the message when it returns depends on %s", out.Missing).Advice = sprintfPtr(testLoginAdvice)
	}
}

// joinFew joins the first three names and counts the rest.
func joinFew(names []string) string {
	if more := len(names) - 3; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:3], ", "), more)
	}
	return strings.Join(names, ", ")
}

// unmatched explains why no subscription of the client matches. The usual causes are an access rule or a misspelled
// filter.
func (m *Monitor) unmatched(ctx context.Context, w *messagePath, subs []engine.SubscriptionInfo) {
	id, name := w.Message.Receiver, w.Message.Topic
	c, connected := m.o.Engine.Client(id)
	denial := func(filter string) []engine.AccessStep {
		if p := m.o.Engine.PredictSession(id); p != nil {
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
			s := w.step(m, api.StepStageReceiveRules, api.StepOutcomeEnds, id, "the client's subscription to %s is suspended, because the access rules deny it", u.Name())
			s.Advice = sprintfPtr("it works again when the rules allow it")
			if steps := denial(filter); steps != nil {
				s.Rule = ruleOf(steps)
			}
			return
		}
	}
	if steps := denial(name); connected && steps != nil {
		s := w.step(m, api.StepStageReceiveRules, api.StepOutcomeEnds, id, "the client has not subscribed to %s and is not allowed to", name)
		s.Rule, s.Advice = ruleOf(steps), adviceFor(steps, "change the rule, then have the client subscribe again")
		return
	}
	if refused, matches := m.refusedSubscription(ctx, id, name); matches || refused != nil && len(subs) == 0 {
		w.step(m, api.StepStageReceiveRules, api.StepOutcomeEnds, id, "the client's subscription to %s was rejected at %s", conv.Deref(refused.Topic), refused.At.UTC().Format(timeLayout)).Advice =
			sprintfPtr("find the cause with lacewing ctl auth test, then have the client subscribe again")
		return
	}
	if len(subs) == 0 {
		w.step(m, api.StepStageRoutes, api.StepOutcomeEnds, id, "the client has no subscriptions").Advice = sprintfPtr("a client that connects with clean start must subscribe again")
		return
	}
	var names []string
	for _, u := range subs {
		names = append(names, u.Name())
		if plain := func(s string) string { return strings.ToLower(strings.Trim(s, "/")) }; topic.Match(plain(u.Filter), plain(name)) {
			w.step(m, api.StepStageRoutes, api.StepOutcomeEnds, id, "none of the client's subscriptions matches %s", name).Advice =
				sprintfPtr("%s almost matches: letter case and slashes are significant", u.Name())
			return
		}
	}
	s := w.step(m, api.StepStageRoutes, api.StepOutcomeEnds, id, "none of the client's subscriptions matches %s: %s", name, joinFew(names))
	if c.Mountpoint != "" && !strings.HasPrefix(name, c.Mountpoint) {
		s.Advice = sprintfPtr("the client only receives topics under its mountpoint %s", c.Mountpoint)
	}
}

// timeLayout is the format of times in step messages.
const timeLayout = "2006-01-02 15:04:05 MST"

// shared explains whether the client can be the member of a shared subscription that gets the message.
func (m *Monitor) shared(w *messagePath, connected bool) {
	id := w.Message.Receiver
	for _, g := range w.Reach.Groups {
		if !g.Chosen {
			continue
		}
		if g.Candidates > 1 {
			w.step(m, api.StepStageShare, api.StepOutcomeUnsure, id, "one of the %d members of %s gets the message, not necessarily this client", g.Candidates, g.Name)
			return
		}
		w.step(m, api.StepStageShare, api.StepOutcomePasses, id, "the client is the only member of %s that can receive the message", g.Name)
		w.Reach.Fate = g.Fate
		return
	}
	why := "the group has other members"
	if !connected {
		why = "this client is offline and other members are connected"
	}
	w.step(m, api.StepStageShare, api.StepOutcomeEnds, id, "another member of %s gets the message: %s", w.Reach.Groups[0].Name, why).Advice =
		sprintfPtr("a client that needs every message must subscribe without $share/")
}

// queueDetails describes a long queue in parentheses: its size, its age and when it will be empty. It returns "" for a
// queue of less than 1 MB.
func (m *Monitor) queueDetails(id string) string {
	c, _ := m.Row(id)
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

// fullQueueAdvice names the limit that a full queue has probably reached.
func (m *Monitor) fullQueueAdvice(id string) *string {
	if m.isLimited(id) {
		return sprintfPtr("check why the client is not consuming its messages, or give the node more disk or memory; lacewing ctl top shows the largest space holders")
	}
	limit := "max_mqueue_len or mqtt.session.max_queue_bytes"
	if slices.ContainsFunc(m.o.Engine.Alarms().List(), func(a engine.Alarm) bool { return a.ID == alarm.StoreNearlyFull.ID() }) {
		limit = "store.max_bytes: the store is nearly full"
	}
	return sprintfPtr("check why the client is not consuming its messages, or raise %s", limit)
}

// explainDelivery adds the last step: what happens to the message at the receiver.
func (m *Monitor) explainDelivery(w *messagePath, s engine.SessionInfo) {
	r, id := &w.Reach, w.Message.Receiver
	say := func(stage api.StepStage, outcome api.StepOutcome, format string, args ...any) *api.Step {
		return w.step(m, stage, outcome, id, format, args...)
	}
	switch r.Fate {
	case engine.FateSent:
		say(api.StepStageDelivery, api.StepOutcomePasses, "the message is sent immediately with QoS %d", r.QoS)
	case engine.FateQueued:
		w.Later = true
		if m.isLimited(id) {
			say(api.StepStageQueue, api.StepOutcomeUnsure, "the queue (%d messages) has reached its fair share of the store or of memory, so the message may be rejected, or queued and dropped later", r.Waiting).Advice =
				m.fullQueueAdvice(id)
			return
		}
		if !s.Connected {
			say(api.StepStageSession, api.StepOutcomePasses, "the client is offline, so the message is queued behind %d others%s", r.Waiting, m.queueDetails(id))
			return
		}
		if kept := m.keptBacklog(id); kept != nil && s.AwaitsAccess {
			say(api.StepStageQueue, api.StepOutcomePasses, "the message is queued behind %d others%s: the access rules deny some of those, and they block the queue", r.Waiting, m.queueDetails(id)).Advice =
				sprintfPtr("they are dropped once they have blocked an allowed message for %.0f seconds, unless the rules allow them again", engine.BacklogWait.Seconds())
			return
		}
		if s.AwaitsAccess {
			say(api.StepStageQueue, api.StepOutcomePasses, "the message is queued behind %d others%s: deliveries wait until a backend has provided the client's access rules", r.Waiting, m.queueDetails(id)).Advice =
				sprintfPtr("if the wait lasts, check the backend with lacewing ctl alerts")
			return
		}
		say(api.StepStageQueue, api.StepOutcomePasses, "the message is queued behind %d others%s: the client has %d unacknowledged messages, and the limit is %d", r.Waiting, m.queueDetails(id), s.Inflight, s.MaxInflight).Advice =
			sprintfPtr("if the queue does not shrink, check why the client acknowledges messages too slowly")
	case engine.FateReplaces:
		w.Later = true
		say(api.StepStageQueue, api.StepOutcomeUnsure, "the queue is full (%d messages): each new message evicts the oldest, QoS 0 first, so this message may be evicted too", r.Waiting).Advice =
			m.fullQueueAdvice(id)
	case engine.FateQueueFull:
		say(api.StepStageQueue, api.StepOutcomeEnds, "the queue is full (%d messages), and every queued message has a higher priority or QoS", r.Waiting).Advice =
			sprintfPtr("check why the client is not consuming its messages, or change mqueue_priorities")
	case engine.FateRefused:
		say(api.StepStageQueue, api.StepOutcomeEnds, "the queue is full (%d messages), and mqueue_when_full is refuse: the message is rejected for all subscribers", r.Waiting).Advice =
			m.fullQueueAdvice(id)
	case engine.FateWithheld:
		step := say(api.StepStageReceiveRules, api.StepOutcomeEnds, "the message is withheld, because an access rule denies the client its topic")
		step.Rule = sprintfPtr("%s", m.o.Engine.WithholdingRule(id, w.Message.Topic))
		step.Advice = sprintfPtr("if the client may read the topic, allow it above that rule")
	case engine.FateNoLocal:
		say(api.StepStageSession, api.StepOutcomeEnds, "the client does not receive its own messages: its subscription has No Local set, or its zone sets ignore_loop_deliver")
	case engine.FateOffline:
		say(api.StepStageSession, api.StepOutcomeEnds, "the client is offline, and QoS 0 messages are not queued for it").Advice = sprintfPtr("publish and subscribe with QoS 1, or set mqueue_store_qos0")
	case engine.FateTooLarge:
		say(api.StepStageDelivery, api.StepOutcomeEnds, "the packet exceeds the client's Maximum Packet Size")
	case engine.FateOutputFull:
		say(api.StepStageDelivery, api.StepOutcomeEnds, "the client reads too slowly and its queue is full, so QoS 0 messages are dropped").Advice = sprintfPtr("check why the client is slow, or use QoS 1")
	case engine.FateMoving:
		w.Later = true
		say(api.StepStageSession, api.StepOutcomePasses, "the client's session is moving to another node, and the message follows it")
	default:
		say(api.StepStageSession, api.StepOutcomeEnds, "the client's session is about to end")
	}
}

// answerExplain registers the queries that Explain uses.
func (m *Monitor) answerExplain(q admin.Queries) {
	askExplainSeen.Answer(q, m.ownSeen)
	askExplainPublish.Answer(q, m.ownPublish)
	askExplainReceive.Answer(q, m.ownReceive)
	askExplainReach.Answer(q, m.ownReach)
}
