package diagnosis

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// The ways that a message may take are explained where they are: the publisher's node says what becomes of the message up to its routes, and the
// receiver's what becomes of it there. Whoever is asked puts both together. All decisions are the engine's own.

// seen is what a node knows of the two clients.
type seen struct {
	Publisher, Receiver place
}

// place is whether a client is on a node.
type place struct{ Session, Connected bool }

func (m *Monitor) ownSeen(_ context.Context, q api.Question) (s seen, _ error) {
	look := func(id *string) (p place) {
		if id != nil {
			var info engine.SessionInfo
			info, p.Session = m.o.Engine.Session(*id)
			p.Connected = info.Connected
		}
		return p
	}
	return seen{look(q.Publisher), look(q.Receiver)}, nil
}

// way is how far a message has come.
type way struct {
	Steps []api.Step
	Ended bool
	Sure  bool // false where nobody can say
	Later bool // it waits somewhere

	Message carried
	Reach   engine.Reach
}

// carried is a message on its way from a node to another.
type carried struct {
	Topic    string
	QoS      packet.QoS
	Retain   bool
	Size     int
	From     string // "" for anybody
	Crossed  bool   // it comes from another node
	Receiver string // "" for nobody
	Peer     string // identity of its node; "" for the one that is asked
}

func (c carried) message(m *Monitor) engine.Message {
	return engine.Message{Topic: c.Topic, QoS: c.QoS, Retain: c.Retain, From: c.From, At: m.o.Now()}
}

// step adds a step about a client, "" for none.
func (w *way) step(m *Monitor, stage api.StepStage, outcome api.StepOutcome, client, format string, args ...any) *api.Step {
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

func words(format string, args ...any) *string {
	s := fmt.Sprintf(format, args...)
	return &s
}

// Explain follows a message from its publisher to its receiver. Nothing is published.
func (m *Monitor) Explain(ctx context.Context, q api.Question) (out api.Explanation, err error) {
	switch {
	case q.Publisher == nil && q.Receiver == nil:
		return out, &admin.Error{Kind: admin.MissingParam, Message: "name a publisher, a receiver or both"}
	case !topic.ValidName(q.Topic):
		return out, &admin.Error{Kind: admin.BadTopic, Message: "a message has a topic without wildcards", Subject: q.Topic}
	}
	places, err := admin.Ask[seen](ctx, m.admin, "", "explain/seen", q)
	if err != nil {
		return out, err
	}
	from, to := "", "" // nodes
	for _, p := range places {
		if s := p.Value.Publisher; s.Connected || s.Session && from == "" {
			from = p.Node
		}
		if s := p.Value.Receiver; s.Connected || s.Session && to == "" {
			to = p.Node
		}
	}
	c := carried{Topic: q.Topic, QoS: packet.QoS(deref(q.Qos)), Retain: deref(q.Retain), Size: deref(q.Size), Receiver: deref(q.Receiver)}
	w := way{Sure: true, Message: c}
	if q.Publisher != nil {
		from = cmp.Or(from, to, m.o.Node)
		if to != "" && to != from {
			c.Peer = m.identity(to)
		}
		if w, err = one[way](ctx, m, from, "explain/publish", published{q, c}); err != nil {
			return out, err
		}
	} else {
		from = cmp.Or(to, m.o.Node)
	}
	if !w.Ended { // others may get it if the receiver does not
		if out.Receivers, err = m.receivers(ctx, w.Message, from); err != nil {
			return out, err
		}
		if err = m.arrive(ctx, &w, from, to); err != nil {
			return out, err
		}
	}
	if q.Receiver == nil && !w.Ended && out.Receivers == 0 {
		w.step(m, api.StepStageRoutes, api.StepOutcomeEnds, "", "nobody has subscribed to %s, or nobody who could get it now", w.Message.Topic)
	}
	out.Steps = w.Steps // there is one at least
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

// one asks one node.
func one[R any](ctx context.Context, m *Monitor, node, question string, args any) (r R, err error) {
	said, err := admin.Ask[R](ctx, m.admin, node, question, args)
	if err != nil {
		return r, err
	}
	return said[0].Value, nil
}

func (m *Monitor) identity(node string) string {
	for id, name := range m.admin.Members() {
		if name == node {
			return id
		}
	}
	return ""
}

// receivers counts who gets the message from a node on, here and elsewhere.
func (m *Monitor) receivers(ctx context.Context, c carried, from string) (n int, err error) {
	c.Receiver, c.Peer = "", ""
	r, err := one[engine.Reach](ctx, m, from, "explain/reach", c)
	if err != nil {
		return 0, err
	}
	n = r.Clients
	members := m.admin.Members()
	c.Crossed = true
	for _, other := range r.Nodes {
		if name := members[other.Peer]; name != "" && other.Connected {
			r, err := one[engine.Reach](ctx, m, name, "explain/reach", c)
			if err != nil && admin.KindOf(err) != admin.NodeDown {
				return 0, err
			}
			n += r.Clients
		}
	}
	return n, nil
}

func (m *Monitor) ownReach(_ context.Context, c carried) (engine.Reach, error) {
	msg := c.message(m)
	return m.o.Engine.Foresee(&msg, c.Size, c.Crossed, c.Receiver, c.Peer), nil
}

// arrive goes on with a message that the publisher's node has taken.
func (m *Monitor) arrive(ctx context.Context, w *way, from, to string) error {
	c := w.Message
	if c.Receiver == "" {
		return nil
	}
	if to == "" {
		w.step(m, api.StepStageSession, api.StepOutcomeEnds, c.Receiver, "it is not connected, and no session waits for it: %s", m.lastSession(ctx, c.Receiver)).Advice =
			words("have it connect without clean start, with a session expiry that is longer than it is away, and subscribe")
		return nil
	}
	c.Crossed, c.Peer = from != to, ""
	there, err := one[way](ctx, m, to, "explain/receive", c)
	if err != nil {
		return err
	}
	if c.Crossed && !there.Ended {
		m.cross(w, from, to, &there)
	}
	w.Steps = append(w.Steps, there.Steps...)
	w.Ended, w.Sure, w.Later = w.Ended || there.Ended, w.Sure && there.Sure, w.Later || there.Later
	return nil
}

// cross says whether the message gets from one node to the other, which wants it.
func (m *Monitor) cross(w *way, from, to string, there *way) {
	step := func(outcome api.StepOutcome, format string, args ...any) *api.Step {
		s := w.step(m, api.StepStageRoutes, outcome, "", format, args...)
		s.Node = &from
		return s
	}
	peer := m.identity(to)
	if there.Reach.Fate == engine.FateNone { // it comes by a share group
		return
	}
	i := slices.IndexFunc(w.Reach.Nodes, func(n engine.NodeReach) bool { return n.Peer == peer })
	switch {
	case i < 0:
		step(api.StepOutcomeEnds, "%s does not know that clients of %s have subscribed to it", from, to).Advice =
			words("see whether the nodes reach each other: lacewing ctl cluster status")
	case w.Reach.Nodes[i].Connected:
		step(api.StepOutcomePasses, "goes to %s", to)
	case w.Message.QoS == 0:
		step(api.StepOutcomeEnds, "there is no connection to %s, and QoS 0 does not wait for one", to).Advice =
			words("publish with QoS 1, and see why the nodes do not reach each other: lacewing ctl cluster status")
	default:
		step(api.StepOutcomePasses, "waits for the connection to %s", to)
		w.Later = true
	}
}

// published is the question to the node of the publisher.
type published struct {
	Question api.Question
	Message  carried
}

// ownPublish follows a message of a client of this node up to its routes.
func (m *Monitor) ownPublish(ctx context.Context, p published) (w way, _ error) {
	w = way{Sure: true, Message: p.Message}
	e, id := m.o.Engine, *p.Question.Publisher
	c, connected := e.Client(id)
	if !connected {
		c = engine.ClientInfo{ClientID: id, Zone: engine.DefaultZoneName}
		if s, ok := e.Session(id); ok {
			c.Username, c.HasUsername = s.Username, s.HasUsername
		}
		if p.Question.Username != nil {
			c.Username, c.HasUsername = *p.Question.Username, true
		}
	}
	if m.login(ctx, &w, &c, connected); w.Ended {
		return w, nil
	}
	z, _ := e.Zone(c.Zone)
	if m.limits(&w, &c, &z); w.Ended {
		return w, nil
	}
	w.Message.From = id
	w.Message.Topic = c.Mountpoint + w.Message.Topic
	if c.Mountpoint != "" {
		w.step(m, api.StepStageRewrite, api.StepOutcomeNote, id, "its topics are below %s: the message has the topic %s", c.Mountpoint, w.Message.Topic)
	}
	if m.mayPublish(ctx, &w, &c, w.Message.Topic, api.StepStagePublishRules); w.Ended {
		return w, nil
	}
	if m.hooks(ctx, &w, &c); w.Ended {
		return w, nil
	}
	w.Reach, _ = m.ownReach(ctx, w.Message)
	switch {
	case w.Reach.StoreFault:
		_, fault := e.StoreStats()
		w.step(m, api.StepStageQueue, api.StepOutcomeEnds, id, "it would have to be stored, and the store takes nothing: %v", fault).Advice = words("make room on the disk; QoS 0 goes on")
	case w.Reach.LinkFull:
		w.step(m, api.StepStageQueue, api.StepOutcomeEnds, id, "as much as may (cluster.link.max_queue_bytes) waits for a node that should get it")
	case w.Reach.Retained && w.Message.Size == 0:
		w.step(m, api.StepStageRetain, api.StepOutcomeNote, "", "its payload is empty: the retained message of %s is cleared", w.Message.Topic)
	case w.Reach.Retained:
		w.step(m, api.StepStageRetain, api.StepOutcomeNote, "", "who subscribes to %s later gets it as the retained message, if its limits allow it", w.Message.Topic)
	case w.Message.Retain:
		w.step(m, api.StepStageRetain, api.StepOutcomeNote, "", "it is not retained: the plugin retainer is not loaded")
	}
	return w, nil
}

// login says whether the publisher is there.
func (m *Monitor) login(ctx context.Context, w *way, c *engine.ClientInfo, connected bool) {
	e, id := m.o.Engine, c.ClientID
	if connected {
		w.step(m, api.StepStageLogin, api.StepOutcomePasses, id, "connected since %s", c.ConnectedAt.UTC().Format(stampForm))
		return
	}
	if z, _ := e.Zone(c.Zone); z.EnableBan && e.Banned(id, c.Username, c.Peer.Addr()) {
		w.step(m, api.StepStageLogin, api.StepOutcomeEnds, id, "it is not connected, and banned").Advice = words("lacewing ctl banned list shows the bans")
		return
	}
	const what = "it is not connected, and publishes nothing now; what follows holds for when it is"
	asksOthers := func(w engine.AuthWait) bool { return w.Name != "auth_username" && w.Name != "auth_clientid" }
	if slices.ContainsFunc(e.AuthWaits(), asksOthers) { // somebody else would have to be asked, who may count failures
		w.step(m, api.StepStageLogin, api.StepOutcomeNote, id, what).Advice = words("lacewing ctl auth test says whether it is let in")
		return
	}
	d, steps := e.ExplainLogin(ctx, &engine.ConnectRequest{ClientID: id, Username: c.Username, HasUsername: c.HasUsername, Zone: c.Zone, CleanStart: true})
	if c.Superuser = d.Superuser; d.Result == engine.Allow {
		w.step(m, api.StepStageLogin, api.StepOutcomeNote, id, what)
		return
	}
	s := w.step(m, api.StepStageLogin, api.StepOutcomeUnsure, id, "%s; without a password it is refused: %s", what, cmp.Or(m.o.Config().Hide(d.Why), "its authenticator gives no reason"))
	s.Rule, s.Advice = words("%s", cmp.Or(steps[len(steps)-1].Name, "mqtt.allow_anonymous")), words("lacewing ctl auth test takes its password too")
}

// limits says whether the zone has such publications.
func (m *Monitor) limits(w *way, c *engine.ClientInfo, z *engine.Zone) {
	msg := w.Message
	say := func(key, format string, args ...any) {
		s := w.step(m, api.StepStageLimits, api.StepOutcomeEnds, c.ClientID, format, args...)
		s.Rule = words("zone.%s.%s", c.Zone, key)
	}
	switch code := z.ForeseePublish(msg.Topic, msg.QoS, msg.Retain, msg.Size); code {
	case packet.Success:
		w.step(m, api.StepStageLimits, api.StepOutcomePasses, c.ClientID, "within the limits of the zone %s", c.Zone)
	case packet.QoSNotSupported:
		say("max_qos_allowed", "the zone takes no more than QoS %d, and ends the connection of who publishes with %d", z.MaxQoS, msg.QoS)
	case packet.RetainNotSupported:
		say("retain_available", "the zone takes no retained messages, and ends the connection of who publishes one")
	case packet.TopicNameInvalid:
		say("max_topic_levels", "the topic has %d levels and %d bytes, which is more than the zone takes", topic.Levels(msg.Topic), len(msg.Topic))
	case packet.PacketTooLarge:
		say("max_packet_size", "the packet is larger than %d bytes, and ends the connection", z.MaxPacketSize)
	default:
		say("", "the zone refuses it: %v", code)
	}
}

// mayPublish asks the access rules about a topic.
func (m *Monitor) mayPublish(ctx context.Context, w *way, c *engine.ClientInfo, name string, stage api.StepStage) {
	allowed, steps := m.o.Engine.ExplainAccess(ctx, c, engine.ActionPublish, name)
	if allowed {
		s := w.step(m, stage, api.StepOutcomePasses, c.ClientID, "may publish to %s", name)
		s.Rule = ruleOf(steps)
		return
	}
	s := w.step(m, stage, api.StepOutcomeEnds, c.ClientID, "may not publish to %s%s", name, failureOf(m, steps))
	s.Rule, s.Advice = ruleOf(steps), words("change the rule; a remembered decision of the client holds for a while (acl_cache_ttl)")
	if failureOf(m, steps) != "" {
		s.Advice = words("check the server that has the access rules; lacewing ctl plugins list shows its state")
	}
}

// ruleOf names what decides: the link of the chain, and its rule where it can say that.
func ruleOf(steps []engine.AccessStep) *string {
	if len(steps) == 0 {
		return words("it is a superuser, or its zone has no access rules")
	}
	s := steps[len(steps)-1]
	switch {
	case s.Rule != "":
		return &s.Rule
	case s.Name == "" && len(steps) == 1 && s.Verdict != engine.Ignore && s.Err == nil:
		return words("the rules that came with its login, or mqtt.acl_nomatch")
	}
	return words("%s", cmp.Or(s.Name, "mqtt.acl_nomatch"))
}

func failureOf(m *Monitor, steps []engine.AccessStep) string {
	if len(steps) > 0 && steps[len(steps)-1].Err != nil {
		return ": the source of its rules has failed: " + m.o.Config().Hide(steps[len(steps)-1].Err.Error())
	}
	return ""
}

// hooks says what plugins do with the message.
func (m *Monitor) hooks(ctx context.Context, w *way, c *engine.ClientInfo) {
	msg := w.Message.message(m)
	msg.Username, msg.HasUsername = c.Username, c.HasUsername
	for _, h := range m.o.Engine.ForeseeHooks(&msg) {
		switch {
		case h.Unknown:
			w.step(m, api.StepStageRewrite, api.StepOutcomeUnsure, "", "%s sees the message, and may change or refuse it", h.Name).Rule = &h.Name
			continue
		case h.Code.Failed():
			w.step(m, api.StepStageRewrite, api.StepOutcomeEnds, c.ClientID, "%s refuses it: %s", h.Name, cmp.Or(h.Why, h.Code.String())).Rule = &h.Name
			return
		}
		if h.Topic != "" {
			w.step(m, api.StepStageRewrite, api.StepOutcomePasses, "", "%s gives it the topic %s", h.Name, h.Topic).Rule = &h.Name
			if m.mayPublish(ctx, w, c, h.Topic, api.StepStagePublishRules); w.Ended {
				return
			}
			w.Message.Topic = h.Topic
		}
		if h.Handled {
			w.step(m, api.StepStageRewrite, api.StepOutcomePasses, "", "%s takes it over: %s", h.Name, cmp.Or(h.Why, "nobody else sees it now")).Rule = &h.Name
			w.Later = true
		}
	}
}

// ownReceive says what becomes of a message at a client that has its session here.
func (m *Monitor) ownReceive(ctx context.Context, c carried) (w way, err error) {
	w = way{Sure: true, Message: c}
	e, id := m.o.Engine, c.Receiver
	s, ok := e.Session(id)
	if !ok {
		w.step(m, api.StepStageSession, api.StepOutcomeEnds, id, "its session has just ended")
		return w, nil
	}
	w.Reach, err = m.ownReach(ctx, c)
	r := &w.Reach
	subs := e.SubscriptionsOf(id)
	var fitting []string
	for _, u := range subs {
		if filter, _ := topic.CutLocal(u.Filter); topic.Match(filter, c.Topic) {
			fitting = append(fitting, u.Name())
		}
	}
	if len(fitting) == 0 {
		m.unmatched(ctx, &w, subs)
		return w, err
	}
	if r.Fate == engine.FateNone && len(r.Groups) == 0 {
		if c.Crossed {
			w.step(m, api.StepStageRoutes, api.StepOutcomeEnds, id, "%s is for messages of its own node, and this one comes from another", fitting[0]).Advice = words("subscribe without $local/")
		} else {
			w.step(m, api.StepStageSession, api.StepOutcomeEnds, id, "its session is about to end")
		}
		return w, err
	}
	w.step(m, api.StepStageRoutes, api.StepOutcomePasses, id, "has subscribed by %s", few(fitting))
	if !r.Fate.Gets() && len(r.Groups) > 0 {
		if m.shared(&w, s.Connected); w.Ended || !w.Sure {
			return w, err
		}
	}
	m.fate(&w, s)
	return w, err
}

// few names a few of many.
func few(names []string) string {
	if more := len(names) - 3; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:3], ", "), more)
	}
	return strings.Join(names, ", ")
}

// unmatched says why a client has no subscription that fits: mostly a rule, or the spelling.
func (m *Monitor) unmatched(ctx context.Context, w *way, subs []engine.SubscriptionInfo) {
	id, name := w.Message.Receiver, w.Message.Topic
	c, connected := m.o.Engine.Client(id)
	if connected {
		if allowed, steps := m.o.Engine.ExplainAccess(ctx, &c, engine.ActionSubscribe, name); !allowed {
			s := w.step(m, api.StepStageReceiveRules, api.StepOutcomeEnds, id, "has not subscribed to %s, and may not%s", name, failureOf(m, steps))
			s.Rule, s.Advice = ruleOf(steps), words("change the rule, and have the client subscribe again")
			return
		}
	}
	if filter, at := m.refusedFilter(ctx, id, name); filter != "" {
		w.step(m, api.StepStageReceiveRules, api.StepOutcomeEnds, id, "was refused when it subscribed to %s, at %s", filter, at.UTC().Format(stampForm)).Advice =
			words("see why: lacewing ctl auth test; then have the client subscribe again")
		return
	}
	if len(subs) == 0 {
		w.step(m, api.StepStageRoutes, api.StepOutcomeEnds, id, "has subscribed to nothing").Advice = words("after a connect with clean start it has to subscribe again")
		return
	}
	var names []string
	for _, u := range subs {
		names = append(names, u.Name())
		if plain := func(s string) string { return strings.ToLower(strings.Trim(s, "/")) }; topic.Match(plain(u.Filter), plain(name)) {
			w.step(m, api.StepStageRoutes, api.StepOutcomeEnds, id, "none of its subscriptions fits %s", name).Advice =
				words("%s is nearly it: capital letters and slashes count", u.Name())
			return
		}
	}
	s := w.step(m, api.StepStageRoutes, api.StepOutcomeEnds, id, "none of its subscriptions fits %s: %s", name, few(names))
	if c.Mountpoint != "" && !strings.HasPrefix(name, c.Mountpoint) {
		s.Advice = words("it gets only what is below its mountpoint %s", c.Mountpoint)
	}
}

// stampForm is how times stand in steps.
const stampForm = "2006-01-02 15:04:05 MST"

// refusedFilter is the latest subscription of a client that would have fitted, and was refused.
func (m *Monitor) refusedFilter(ctx context.Context, id, name string) (filter string, at time.Time) {
	kind := api.EventKindRefusedSubscribe
	seen, err := m.events.events(ctx, api.ListEventsParams{ClientId: &id, Kind: &kind})
	if err != nil {
		return "", at // it only helps
	}
	for _, e := range seen.Items {
		if _, bare, _, ok := topic.ParseShare(deref(e.Topic)); ok && topic.Match(bare, name) {
			return *e.Topic, e.At
		}
	}
	return "", at
}

// lastSession says what became of the session of a client that has none.
func (m *Monitor) lastSession(ctx context.Context, id string) string {
	kind := api.EventKindSessionEnded
	nodes, err := admin.Ask[api.Events](ctx, m.admin, "", askEvents, api.ListEventsParams{ClientId: &id, Kind: &kind})
	var last *api.Event
	for _, n := range nodes {
		if items := n.Value.Items; err == nil && len(items) > 0 && (last == nil || items[0].At.After(last.At)) {
			last = &items[0]
		}
	}
	if last == nil {
		return "the last one has ended with its connection, or has expired"
	}
	return fmt.Sprintf("the last one ended at %s (%s)", last.At.UTC().Format(stampForm), cmp.Or(deref(last.Reason), "with its connection"))
}

// shared says whether the client may be the member of a group that gets the message.
func (m *Monitor) shared(w *way, connected bool) {
	id := w.Message.Receiver
	for _, g := range w.Reach.Groups {
		if !g.Chosen {
			continue
		}
		if g.Candidates > 1 {
			w.step(m, api.StepStageShare, api.StepOutcomeUnsure, id, "one of %d members of %s gets it, this one or another", g.Candidates, g.Name)
			return
		}
		w.step(m, api.StepStageShare, api.StepOutcomePasses, id, "is the only one that %s can give it to", g.Name)
		w.Reach.Fate = g.Fate
		return
	}
	why := "others are members too"
	if !connected {
		why = "it is away, and others are connected"
	}
	w.step(m, api.StepStageShare, api.StepOutcomeEnds, id, "another member of %s gets it: %s", w.Reach.Groups[0].Name, why).Advice =
		words("a client that has to get every message subscribes without $share/")
}

// fate is the last step: what becomes of the message at the client.
func (m *Monitor) fate(w *way, s engine.SessionInfo) {
	r, id := &w.Reach, w.Message.Receiver
	say := func(stage api.StepStage, outcome api.StepOutcome, format string, args ...any) *api.Step {
		return w.step(m, stage, outcome, id, format, args...)
	}
	switch r.Fate {
	case engine.FateSent:
		say(api.StepStageDelivery, api.StepOutcomePasses, "goes out at once, with QoS %d", r.QoS)
	case engine.FateQueued:
		if w.Later = true; !s.Connected {
			say(api.StepStageSession, api.StepOutcomePasses, "is away: the message waits for it, with %d others", r.Waiting)
			return
		}
		say(api.StepStageQueue, api.StepOutcomePasses, "waits behind %d others: the client has %d of %d messages that it has not acknowledged", r.Waiting, s.Inflight, s.MaxInflight).Advice =
			words("see why it does not acknowledge")
	case engine.FateReplaces:
		w.Later = true
		say(api.StepStageQueue, api.StepOutcomeUnsure, "the queue is full (%d messages): the oldest is dropped for it, and it is dropped itself if as many follow", r.Waiting).Advice =
			words("see why the client does not take its messages, or give it a longer queue (max_mqueue_len)")
	case engine.FateQueueFull:
		say(api.StepStageQueue, api.StepOutcomeEnds, "the queue is full (%d messages), and everything in it has a higher priority", r.Waiting).Advice =
			words("see why the client does not take its messages, or change mqueue_priorities")
	case engine.FateNoLocal:
		say(api.StepStageSession, api.StepOutcomeEnds, "it is its own message, and it does not want those: its subscription is no-local, or its zone has ignore_loop_deliver")
	case engine.FateOffline:
		say(api.StepStageSession, api.StepOutcomeEnds, "is away, and messages of QoS 0 do not wait for it").Advice = words("publish and subscribe with QoS 1, or set mqueue_store_qos0")
	case engine.FateTooLarge:
		say(api.StepStageDelivery, api.StepOutcomeEnds, "the packet is larger than the client takes (its Maximum Packet Size)")
	case engine.FateOutputFull:
		say(api.StepStageDelivery, api.StepOutcomeEnds, "the client does not read what it was sent, and QoS 0 does not wait").Advice = words("see why it is slow, or use QoS 1")
	case engine.FateMoving:
		w.Later = true
		say(api.StepStageSession, api.StepOutcomePasses, "its session is on its way to another node, and the message goes after it")
	default:
		say(api.StepStageSession, api.StepOutcomeEnds, "its session is about to end")
	}
}

// answerExplain adds what this node answers about messages.
func (m *Monitor) answerExplain(q admin.Questions) {
	admin.Answer(q, "explain/seen", m.ownSeen)
	admin.Answer(q, "explain/publish", m.ownPublish)
	admin.Answer(q, "explain/receive", m.ownReceive)
	admin.Answer(q, "explain/reach", m.ownReach)
}
