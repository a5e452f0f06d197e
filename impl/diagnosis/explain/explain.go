// Package explain tells an operator why a message does or does not reach a client, without publishing it.
//
// Each part of a message's path is explained by the node where it happens. The publisher's node explains the steps up
// to routing, the receiver's node explains delivery, and the node that got the request combines them. Every decision
// comes from the engine itself.
package explain

import (
	"cmp"
	"context"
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
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// Options configure an [Explainer]. All but Plugins and ClusterStatus are required.
type Options struct {
	Node    string // name of this node
	Engine  *engine.Engine
	Config  func() *config.Config
	Events  *events.Log
	Plugins *plugins.Set // provides the rules
	// Row returns the API row of a client of this node, which has the rate at which its queue changes.
	Row func(id string) (api.Client, bool)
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
	return x
}

const (
	askSeen    admin.Query[api.Question, clientPresence] = "explain/seen"
	askPublish admin.Query[publishQuery, messagePath]    = "explain/publish"
	askReceive admin.Query[probe, messagePath]           = "explain/receive"
	askReach   admin.Query[probe, engine.Reach]          = "explain/reach"
)

// clientPresence says whether a node has the publisher and the receiver.
type clientPresence struct {
	Publisher, Receiver presence
}

// presence says whether a client has a session and a connection on a node.
type presence struct{ Session, Connected bool }

func (x *Explainer) ownSeen(_ context.Context, q api.Question) (s clientPresence, _ error) {
	look := func(id *string) (p presence) {
		if id != nil {
			var info engine.SessionInfo
			info, p.Session = x.o.Engine.Session(*id)
			p.Connected = info.Connected
		}
		return p
	}
	return clientPresence{look(q.Publisher), look(q.Receiver)}, nil
}

// Explain follows a message from its publisher to its receiver. Nothing is published.
func (x *Explainer) Explain(ctx context.Context, q api.Question) (out api.Explanation, err error) {
	switch {
	case q.Publisher == nil && q.Receiver == nil:
		return out, &admin.Error{Kind: admin.MissingParam, Message: "specify a publisher, a receiver or both"}
	case !topic.ValidName(q.Topic):
		return out, &admin.Error{Kind: admin.BadTopic, Message: "the topic must be a valid topic name without wildcards", Subject: q.Topic}
	}
	places, err := askSeen.Ask(ctx, x.cluster, "", q)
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
	silent := x.listSilentNodes(places)
	c := probe{Topic: q.Topic, QoS: packet.QoS(conv.Deref(q.Qos)), Retain: conv.Deref(q.Retain), Size: *cmp.Or(q.Size, new(1)), Receiver: conv.Deref(q.Receiver)}
	w := messagePath{Sure: true, Message: c}
	if q.Publisher != nil {
		query, isFound := publishQuery{Question: q}, from != ""
		if !isFound {
			from = x.nodeOfLastLogin(ctx, *q.Publisher)
		}
		from = cmp.Or(from, to, x.o.Node)
		if to != "" && to != from {
			c.Peer = x.identity(to)
		}
		query.Message = c
		if !isFound && silent != "" {
			x.explainSilence(&w, *q.Publisher, silent)
			return api.Explanation{Arrives: "unsure", Steps: w.Steps}, nil
		}
		if w, err = askPublish.AskOne(ctx, x.cluster, from, query); err != nil {
			return out, err
		}
	} else {
		from = cmp.Or(to, x.o.Node)
		if x.explainHooks(&w, nil); !w.Ended {
			x.explainRules(&w)
		}
	}
	recorded := !w.Ended && x.explainRecording(&w)
	if !w.Ended { // other clients may get the message even if the receiver does not
		if out.Receivers, err = x.countReceivers(ctx, w.Message, from); err != nil {
			return out, err
		}
		if silent != "" && to == "" && (q.Receiver != nil || out.Receivers == 0) {
			x.explainSilence(&w, c.Receiver, silent)
		} else if err = x.explainArrival(ctx, &w, from, to); err != nil {
			return out, err
		}
	}
	if q.Receiver == nil && !w.Ended && out.Receivers == 0 && !recorded && silent == "" {
		w.step(x, api.StepStageRoutes, api.StepOutcomeEnds, "", "no subscriber can currently receive %s", w.Message.Topic)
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
	w.step(x, api.StepStageSession, api.StepOutcomeUnsure, id, "%s may be on a node that does not answer: %s", who, silent).Advice =
		new("check the state of the nodes: lacewing ctl cluster status")
}

// explainRecording reports whether a stream records the message, and adds a step if so.
func (x *Explainer) explainRecording(w *messagePath) bool {
	name, recorded := x.o.Engine.Streams().Covering(w.Message.Topic)
	if recorded && !x.o.Engine.Streams().AllowsReplay(name) {
		w.step(x, api.StepStageRoutes, api.StepOutcomeNote, "", "stream %s records the message, but its replay is turned off", name)
	} else if recorded {
		w.step(x, api.StepStageRoutes, api.StepOutcomeNote, "", "stream %s records the message, so clients can read it through a $replay/ subscription", name)
	}
	return recorded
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
	c.Receiver, c.Peer = "", ""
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
	return x.o.Engine.Foresee(&msg, c.Size, c.Crossed, c.Receiver, c.Peer), nil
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
	if remote.Offline && !w.Ended {
		x.explainRefusedLogins(ctx, w, api.StepOutcomeUnsure)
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
