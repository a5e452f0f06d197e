// Package explain tells an operator why a message does or does not reach a client or a connector, without publishing it.
//
// Each part of a message's path is explained by the node where it happens. The publisher's node explains the steps up
// to routing, the receiver's node explains delivery, and the node that got the request combines them. Every decision
// comes from the engine itself.
package explain

import (
	"cmp"
	"context"
	"encoding/base64"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/events"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// Options configure an [Explainer]. Plugins and ClusterStatus are optional. Connectors and Stream are called only if there are any.
type Options struct {
	Node    string // name of this node
	Engine  *engine.Engine
	Config  func() *config.Config
	Events  *events.Log
	Plugins *plugins.Set // provides the rules
	// Row returns the API row of a client of this node, which has the rate at which its queue changes.
	Row func(id string) (api.Client, bool)
	// Connectors lists the bridges, sinks and web hooks of all nodes, as far as the caller may see them.
	Connectors func(context.Context) (api.Connectors, error)
	// Stream describes a stream.
	Stream func(ctx context.Context, name string) (api.Stream, error)
	// ClusterStatus returns the node's view of its cluster, or an error if it is in none.
	ClusterStatus func() (nodeapi.ClusterStatus, error)
}

// Explainer explains the steps that happen on one node, and queries the others. It has no state, and is safe for concurrent use.
type Explainer struct {
	o       Options
	cluster *admin.Cluster
}

// New returns an Explainer and registers its queries.
func New(o Options, c *admin.Cluster) *Explainer {
	x := &Explainer{o: o, cluster: c}
	askSeen.Answer(c.Queries, x.ownSeen)
	askPublish.Answer(c.Queries, x.ownPublish)
	askReceive.Answer(c.Queries, x.ownReceive)
	askReach.Answer(c.Queries, x.ownReach)
	askAdmits.Answer(c.Queries, x.ownAdmits)
	askRoom.Answer(c.Queries, x.ownRoom)
	return x
}

const (
	askSeen    admin.Query[api.Question, clientPresence] = "explain/seen"
	askPublish admin.Query[publishQuery, messagePath]    = "explain/publish"
	askReceive admin.Query[probe, messagePath]           = "explain/receive"
	askReach   admin.Query[probe, engine.Reach]          = "explain/reach"
	askAdmits  admin.Query[listenerName, bool]           = "explain/admits"
	askRoom    admin.Query[target, room]                 = "explain/room"
)

// clientPresence says whether a node has the publisher and the receiver.
type clientPresence struct {
	Publisher, Receiver presence
}

// presence says whether a client has a session and a connection on a node.
type presence struct {
	Session, Connected bool
	Username           *string `json:",omitempty"` // of the session; nil without one, and from release 0.13.0
}

func (x *Explainer) ownSeen(_ context.Context, q api.Question) (s clientPresence, _ error) {
	look := func(id *string) (p presence) {
		if id != nil {
			var info engine.SessionInfo
			info, p.Session = x.o.Engine.Session(*id)
			if p.Connected = info.Connected; p.Session {
				p.Username = &info.Username
			}
		}
		return p
	}
	return clientPresence{look(q.Publisher), look(q.Receiver)}, nil
}

// Explain follows a message from its publisher to its receivers. Nothing is published. Errors: BadTopic, BadParam, NodeDown.
func (x *Explainer) Explain(ctx context.Context, question api.Question) (out api.Explanation, err error) {
	q, err := x.readQuestion(ctx, question)
	if err != nil {
		return out, err
	}
	places, err := askSeen.Ask(ctx, x.cluster, "", q.Question)
	if err != nil {
		return out, err
	}
	at := location{silent: x.listSilentNodes(places)}
	for _, p := range places {
		if s := p.Value.Publisher; s.Connected || s.Session && at.from == "" {
			at.from, at.publisher = p.Node, s
		}
		if s := p.Value.Receiver; s.Connected || s.Session && at.to == "" {
			at.to = p.Node
		}
	}
	w, err := x.explainDeparture(ctx, q, &at)
	if err == nil && !w.Ended && !w.isCutOff {
		err = x.explainReceivers(ctx, &w, q.Question, at, &out)
	}
	if err != nil {
		return out, err
	}
	if q.Question.Publisher == nil {
		w.Unchecked = slices.Insert(w.Unchecked, 0, "the publisher's login and access rules")
	}
	out.Steps, out.Unchecked = w.Steps, w.Unchecked
	switch {
	case w.Ended:
		out.Arrives, out.Unchecked = api.ExplanationArrives("no"), nil
	case !w.Sure:
		out.Arrives = api.ExplanationArrives("unsure")
	case w.Later:
		out.Arrives = api.ExplanationArrives("later")
	default:
		out.Arrives = api.ExplanationArrives("yes")
	}
	if !caller.Of(ctx).Role.Allows(caller.Admin) {
		hideDetails(out.Steps)
	}
	return out, nil
}

// hideDetails removes what can quote a statement, a template or a schema.
func hideDetails(steps []api.Step) {
	for i := range steps {
		steps[i].Rows, steps[i].Condition, steps[i].Details = nil, "", nil
	}
}

// location says where the clients of a question are.
type location struct {
	from, to  string // the names of the nodes with their sessions, or ""
	publisher presence
	silent    string // see listSilentNodes
}

// readQuestion checks a question, and takes the payload out of it, which only the publisher's node needs. A username stands for its latest client.
func (x *Explainer) readQuestion(ctx context.Context, q api.Question) (out publishQuery, err error) {
	if !topic.ValidName(q.Topic) {
		return out, &admin.Error{Kind: admin.BadTopic, Message: "the topic must be a valid topic name without wildcards", Subject: q.Topic}
	}
	size := *cmp.Or(q.Size, new(1))
	if out.HasPayload = q.Payload != nil; out.HasPayload {
		if out.Payload = []byte(*q.Payload); q.Base64 {
			if out.Payload, err = base64.StdEncoding.DecodeString(*q.Payload); err != nil {
				return out, admin.Fail(admin.BadParam, "the payload is not valid base64")
			}
		}
		size = len(out.Payload)
	}
	q.Payload, q.Publisher, q.Receiver = nil, conv.NonZero(conv.Deref(q.Publisher)), conv.NonZero(conv.Deref(q.Receiver))
	if out.IsAnyClient = q.Publisher == nil && conv.Deref(q.Username) != ""; out.IsAnyClient {
		q.Publisher = new(cmp.Or(x.latestClientOf(ctx, *q.Username), unnamedClient))
	}
	out.Question = q
	out.Message = probe{Topic: q.Topic, QoS: packet.QoS(conv.Deref(q.Qos)), Retain: conv.Deref(q.Retain), Size: size, Receiver: conv.Deref(q.Receiver)}
	return out, nil
}

// explainDeparture explains the steps up to routing, and sets at.from to the node that would route the message.
func (x *Explainer) explainDeparture(ctx context.Context, q publishQuery, at *location) (messagePath, error) {
	w := q.newPath()
	if q.Question.Publisher == nil {
		at.from = cmp.Or(at.to, x.o.Node)
		if x.explainSize(&w); !w.Ended {
			x.explainHooks(&w, nil)
		}
		if !w.Ended {
			x.explainAcceptance(ctx, &w)
		}
		return w, nil
	}
	id := *q.Question.Publisher
	if at.from == "" && at.silent != "" {
		x.explainSilence(&w, id, at.silent)
		w.isCutOff = true
		return w, nil
	}
	if !at.publisher.Connected {
		who := loginName{id: id, username: cmp.Or(q.Question.Username, at.publisher.Username)}
		if q.IsAnyClient {
			who.id = ""
		}
		if x.explainRefusedLogins(ctx, &w, who, api.StepOutcomeEnds) {
			return w, nil
		}
	}
	if at.from == "" {
		at.from = cmp.Or(x.nodeOfLastLogin(ctx, id), at.to, x.o.Node)
	}
	if at.to != "" && at.to != at.from {
		q.Message.Peer = x.identity(at.to)
	}
	notes := w.Steps
	w, err := askPublish.AskOne(ctx, x.cluster, at.from, q)
	w.Steps = append(notes, w.Steps...)
	if err == nil && !w.Ended && !w.HasTargets {
		w.skip(x, api.StepStageRules, "", "the login, the payload and the connectors", "node %s runs an older release, which checks fewer steps", at.from)
		w.HasUnknownRoutes = true
	}
	return w, err
}

// explainReceivers continues the explanation of an accepted message. Other clients and connectors may get it even if the receiver does not.
func (x *Explainer) explainReceivers(ctx context.Context, w *messagePath, q api.Question, at location, out *api.Explanation) (err error) {
	if w.Reach.Refused && q.Receiver == nil {
		x.explainRefusedByQueue(w)
		return nil
	}
	if out.Receivers, err = x.countReceivers(ctx, w.Message, at.from); err != nil {
		return err
	}
	publisherNode := at.from
	if q.Publisher == nil {
		publisherNode = ""
	}
	if out.Connectors, err = x.explainConnectors(ctx, w, publisherNode, q.Receiver == nil); err != nil {
		return err
	}
	switch {
	case q.Receiver == nil:
		return x.explainAudience(ctx, w, at, out)
	case at.to == "" && at.silent != "":
		x.explainSilence(w, *q.Receiver, at.silent)
	default:
		err = x.explainArrival(ctx, w, at.from, at.to)
	}
	if w.Reach.Refused && !w.Ended {
		x.explainRefusedByQueue(w)
	}
	return err
}

func (x *Explainer) explainRefusedByQueue(w *messagePath) {
	w.step(x, api.StepStageQueue, api.StepOutcomeEnds, "", "the queue of a subscriber is full and refuses messages, so the message is rejected for all receivers").Advice =
		new("find the longest queues: lacewing ctl top")
}

// explainAudience ends an explanation that has no receiver with whether anybody gets the message.
func (x *Explainer) explainAudience(ctx context.Context, w *messagePath, at location, out *api.Explanation) error {
	clients := out.Receivers
	for _, c := range w.Republished {
		n, err := x.countReceivers(ctx, c, at.from)
		if err != nil {
			return err
		}
		clients += n
	}
	if n := clients - out.Receivers; n > 0 {
		w.step(x, api.StepStageRoutes, api.StepOutcomePasses, "", "the republished messages reach %s", countOf(n, "subscriber"))
	}
	for _, what := range w.UncheckedOfRules {
		w.Sure, w.Unchecked = false, addOnce(w.Unchecked, what)
	}
	reachesConnector := slices.ContainsFunc(out.Connectors, func(c api.ConnectorReceiver) bool { return c.Arrives != api.ConnectorMisses })
	switch name := w.Message.Topic; {
	case clients > 0:
	case at.silent != "":
		x.explainSilence(w, "", at.silent)
	case reachesConnector, w.HasUnknownRoutes:
	case len(w.Targets)+len(w.Republished) > 0:
		w.step(x, api.StepStageRoutes, api.StepOutcomeEnds, "", "no subscriber can currently receive %s, and no connector gets the message", name)
	default:
		s := w.step(x, api.StepStageRoutes, api.StepOutcomeEnds, "", "no subscriber can currently receive %s, and no connector gets the topic", name)
		s.Details, s.Advice = x.listSimilarFilters(name), new("check the spelling of the topic, in which letter case and slashes are significant")
	}
	return nil
}

// listSilentNodes names the nodes that may have sessions and have not answered, or returns "".
func (x *Explainer) listSilentNodes(answered []admin.Of[clientPresence]) string {
	names := conv.Map(x.cluster.Nodes(), admin.Node.Name)
	var tiebreakers []string
	if x.o.ClusterStatus != nil {
		status, _ := x.o.ClusterStatus() // without a cluster, it has no members
		for _, member := range status.Members {
			names = append(names, member.Name)
			if member.Tiebreaker {
				tiebreakers = append(tiebreakers, member.Name)
			}
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		hasAnswered := slices.ContainsFunc(answered, func(p admin.Of[clientPresence]) bool { return p.Node == name })
		return hasAnswered || slices.Contains(tiebreakers, name)
	})
	slices.Sort(names)
	return joinFew(slices.Compact(names))
}

// explainSilence adds the step for a client that was not found while some nodes do not answer. id is "" for any subscriber.
func (x *Explainer) explainSilence(w *messagePath, id, silent string) {
	who := "the client's session"
	if id == "" {
		who = "a subscriber"
	}
	w.skip(x, api.StepStageSession, id, "the sessions on "+silent, "%s may be on a node that does not answer: %s", who, silent).Advice =
		new("check the state of the nodes: lacewing ctl cluster status")
}

func (x *Explainer) identity(node string) string {
	for id, name := range x.cluster.Homes() {
		if name == node {
			return id
		}
	}
	return ""
}

// countReceivers counts the clients on all nodes that would get the message if it were published on node from.
func (x *Explainer) countReceivers(ctx context.Context, c probe, from string) (n int, err error) {
	c.Receiver, c.Peer, c.IsCount = "", "", true
	r, err := askReach.AskOne(ctx, x.cluster, from, c)
	if err != nil {
		return 0, err
	}
	n = r.Clients
	members := x.cluster.Homes()
	c.Crossed = true
	for _, other := range r.Nodes {
		if name := members[other.Peer]; name != "" && other.Connected {
			r, err := askReach.AskOne(ctx, x.cluster, name, c)
			if err != nil && admin.KindOf(err) != admin.NodeDown {
				return 0, err
			}
			n += r.Clients
		}
	}
	return n, nil
}

func (x *Explainer) ownReach(_ context.Context, c probe) (engine.Reach, error) {
	msg := c.message(x.o.Engine)
	r := x.o.Engine.Foresee(&msg, c.Size, c.Crossed, c.Receiver, c.Peer)
	if !c.IsCount {
		r.Clients += len(r.Outboxes)
	}
	return r, nil
}

// explainArrival continues the explanation after the publisher's node has accepted the message.
func (x *Explainer) explainArrival(ctx context.Context, w *messagePath, from, to string) error {
	c := w.Message
	if c.Receiver == "" {
		return nil
	}
	if to == "" {
		x.explainAbsence(ctx, w)
		return nil
	}
	c.Crossed, c.Peer = from != to, ""
	remote, err := askReceive.AskOne(ctx, x.cluster, to, c)
	if err != nil {
		return err
	}
	if c.Crossed && !remote.Ended {
		x.explainForwarding(w, from, to, &remote)
	}
	w.Steps = append(w.Steps, remote.Steps...)
	w.Ended, w.Sure, w.Later = w.Ended || remote.Ended, w.Sure && remote.Sure, w.Later || remote.Later
	for _, what := range remote.Unchecked {
		w.Unchecked = addOnce(w.Unchecked, what)
	}
	if remote.Offline && !w.Ended {
		x.explainRefusedLogins(ctx, w, loginName{id: c.Receiver}, api.StepOutcomeUnsure)
	}
	return nil
}

// explainForwarding explains whether the message gets from the publisher's node to the receiver's node.
func (x *Explainer) explainForwarding(w *messagePath, from, to string, remote *messagePath) {
	step := func(outcome api.StepOutcome, format string, args ...any) *api.Step {
		s := w.step(x, api.StepStageRoutes, outcome, "", format, args...)
		s.Node = &from
		return s
	}
	peer := x.identity(to)
	if remote.Reach.Fate == engine.FateNone { // delivered through a shared subscription
		return
	}
	i := slices.IndexFunc(w.Reach.Nodes, func(n engine.NodeReach) bool { return n.Peer == peer })
	switch {
	case i < 0:
		step(api.StepOutcomeEnds, "node %s does not know that clients on node %s subscribe to the topic", from, to).Advice =
			new("check that the nodes can reach each other: lacewing ctl cluster status")
	case w.Reach.Nodes[i].Connected:
		step(api.StepOutcomePasses, "the message is forwarded to node %s", to)
	case w.Message.QoS == 0:
		step(api.StepOutcomeEnds, "the link to node %s is down, and QoS 0 messages are not queued for it", to).Advice =
			new("publish with QoS 1, and check why the nodes cannot reach each other: lacewing ctl cluster status")
	default:
		step(api.StepOutcomePasses, "the message is queued until the link to node %s is up", to)
		w.Later = true
	}
}
