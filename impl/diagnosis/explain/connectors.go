package explain

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// The publisher's node finds the connectors that a message enters. Another node may run them, so the node that got the request adds their states.

const (
	kindStream   = string(api.ReceiverStream)
	stateUnknown = "unknown"
	// maxPromptAge is the age of a running connector's queue above which a new message counts as delayed.
	maxPromptAge = 10 * time.Second
)

// target is a connector on the path of a message.
type target struct {
	Kind, Name string
	Gets       api.ConnectorReceiverArrives // whether the message enters its queue
	Message    probe
}

// addTarget adds a connector to the path. Of several ways to it, the most certain one counts.
func (w *messagePath) addTarget(t target) {
	order := []api.ConnectorReceiverArrives{api.ConnectorMisses, api.ConnectorMayGet, api.ConnectorGets}
	i := slices.IndexFunc(w.Targets, func(o target) bool { return o.Kind == t.Kind && o.Name == t.Name })
	if i < 0 {
		w.Targets = append(w.Targets, t)
	} else if slices.Index(order, t.Gets) > slices.Index(order, w.Targets[i].Gets) {
		w.Targets[i] = t
	}
}

// findTargets adds the bridges, the web hook and the stream that get a message which this node has accepted.
func (x *Explainer) findTargets(w *messagePath, c probe, reach engine.Reach) {
	for _, queue := range reach.Outboxes {
		if kind, name, _ := strings.Cut(queue, "/"); kind == plugins.KindBridge {
			w.addTarget(target{kind, name, api.ConnectorGets, c})
		}
	}
	if name, isRecorded := x.o.Engine.Streams().Covering(c.Topic); isRecorded {
		w.addTarget(target{kindStream, name, api.ConnectorGets, c})
	}
	if x.o.Plugins == nil {
		return
	}
	if x.o.Plugins.PostsMessages(c.Topic) {
		w.addTarget(target{plugins.KindWebHook, plugins.KindWebHook, api.ConnectorGets, c})
	}
	for _, other := range x.o.Plugins.Connectors() { // a bridge that has never been started has no subscriptions
		if slices.ContainsFunc(other.Forwards, func(filter string) bool { return topic.Match(filter, c.Topic) }) {
			w.addTarget(target{other.Kind, other.Name, api.ConnectorMisses, c})
		}
	}
}

// room says whether a connector's queue on one node takes a message.
type room struct{ Declines, IsFull bool }

func (x *Explainer) ownRoom(_ context.Context, t target) (r room, _ error) {
	if o := x.o.Engine.FindOutbox(plugins.QueueName(t.Kind, t.Name)); o != nil {
		r = room{o.Declines(t.Message.Topic, t.Message.QoS), !o.HasRoomFor(t.Message.Topic, t.Message.Size)}
	}
	return r, nil
}

// explainConnectors adds a step for each target, and describes them. node is the publisher's node, or "" if there is no publisher.
// isVerdict says that the verdict includes the connectors.
func (x *Explainer) explainConnectors(ctx context.Context, w *messagePath, node string, isVerdict bool) (all []api.ConnectorReceiver, err error) {
	var rows api.Connectors
	if slices.ContainsFunc(w.Targets, func(t target) bool { return t.Kind != kindStream }) {
		if rows, err = x.o.Connectors(ctx); err != nil {
			return nil, err
		}
	}
	for _, t := range w.Targets {
		c := connectorFate{ConnectorReceiver: api.ConnectorReceiver{Kind: api.ConnectorReceiverKind(t.Kind), Name: t.Name, State: stateUnknown, Arrives: t.Gets}}
		if t.Kind == kindStream {
			x.judgeStream(ctx, &c)
		} else {
			x.judgeConnector(ctx, &c, t, rows.Items, node)
		}
		outcome := api.StepOutcomeNote
		switch {
		case !isVerdict, c.Arrives == api.ConnectorMisses:
		case c.Arrives == api.ConnectorMayGet:
			outcome = api.StepOutcomeUnsure
		default:
			outcome, w.Later = api.StepOutcomePasses, w.Later || c.Arrives == api.ConnectorGetsLater
		}
		s := w.step(x, api.StepStageDelivery, outcome, "", "%s", c.text)
		s.Node, s.Advice = conv.NonZero(c.Node), conv.NonZero(c.advice)
		if isVerdict && c.unchecked != "" {
			w.Unchecked = addOnce(w.Unchecked, c.unchecked)
		}
		all = append(all, c.ConnectorReceiver)
	}
	return all, nil
}

// connectorFate is the result for one connector, with the texts of its step.
type connectorFate struct {
	api.ConnectorReceiver
	text, advice, unchecked string
}

func (x *Explainer) judgeStream(ctx context.Context, c *connectorFate) {
	ctx, cancel := context.WithTimeout(ctx, admin.NodeTimeout)
	defer cancel()
	if s, err := x.o.Stream(ctx, c.Name); err == nil {
		c.State, c.Node = string(s.State), conv.Deref(s.Node)
	}
	switch {
	case c.State != string(api.StreamRecording):
		c.Arrives, c.unchecked = api.ConnectorMayGet, "whether stream "+c.Name+" records the message"
		c.text, c.advice = fmt.Sprintf("stream %s covers the topic, but its state is %s", c.Name, c.State), "check the stream: lacewing ctl streams show "+c.Name
	case x.o.Engine.Streams().AllowsReplay(c.Name):
		c.text = fmt.Sprintf("stream %s records the message, so clients can read it through a $replay/ subscription", c.Name)
	default:
		c.text = fmt.Sprintf("stream %s records the message, but its replay is turned off", c.Name)
	}
}

// statesByUrgency lists the states of a connector on a node that runs it, worst first.
var statesByUrgency = []api.ConnectorState{plugins.StateAway, plugins.StateRemoved, plugins.StateStopped, plugins.StateConnecting, plugins.StateRunning}

// combineRows returns the row of the node that would send the message, with the queues and counts of all nodes. Every node sends its own rows
// and events, so without a publisher that is the node that is worst off. The state is empty if that node has not answered.
func combineRows(rows []api.Connector, t target, node string) (sum api.Connector) {
	deadLetters := 0
	for _, row := range rows {
		if string(row.Kind) != t.Kind || row.Name != t.Name {
			continue
		}
		sum.Queue, sum.Dropped, deadLetters = sum.Queue+row.Queue, sum.Dropped+row.Dropped, deadLetters+conv.Deref(row.DeadLetters)
		if row.Oldest != nil && (sum.Oldest == nil || row.Oldest.Before(*sum.Oldest)) {
			sum.Oldest = row.Oldest
		}
		urgency := slices.Index(statesByUrgency, row.State)
		sends := urgency >= 0 && (t.Kind == plugins.KindBridge || node == "" || row.Node == node)
		if sends && (sum.State == "" || urgency < slices.Index(statesByUrgency, sum.State)) {
			sum.Node, sum.State, sum.Blocked, sum.Error = row.Node, row.State, row.Blocked, row.Error
		}
	}
	sum.DeadLetters = &deadLetters
	return sum
}

func (x *Explainer) judgeConnector(ctx context.Context, c *connectorFate, t target, rows []api.Connector, node string) {
	row := combineRows(rows, t, node)
	c.Node, c.State, c.Queue = row.Node, cmp.Or(string(row.State), stateUnknown), row.Queue
	var age time.Duration
	queue := "its queue is empty"
	if row.Oldest != nil {
		age = max(x.o.Engine.ClusterTime(time.Now()).Sub(*row.Oldest), 0)
		c.QueueAge, queue = new(age.Seconds()), fmt.Sprintf("its queue has %s, the oldest queued %s ago", countOf(row.Queue, "message"), age.Round(time.Second))
	}
	title, command, letters := t.Kind+" "+t.Name, t.Kind+"s list", t.Kind+"s dead-letters list "+t.Name
	if t.Kind == plugins.KindWebHook {
		title, command, letters = "the web hook", "webhook list", "webhook dead-letters list"
	}
	state := fmt.Sprintf("its state is %s, and %s", strings.Replace(c.State, plugins.StateAway, "failing", 1), queue) // as ctl and the console call it
	if row.Dropped > 0 {
		state += fmt.Sprintf("; it has dropped %s", countOf(int(row.Dropped), "message"))
		c.advice = "list what has expired or was dropped: lacewing ctl events --connector " + plugins.QueueName(t.Kind, t.Name)
	}
	if n := *row.DeadLetters; n > 0 {
		state += "; it has " + countOf(n, "dead letter")
		c.advice = "see why earlier messages were rejected: lacewing ctl " + letters
	}
	say := func(arrives api.ConnectorReceiverArrives, what, advice string) {
		c.Arrives, c.text, c.advice = arrives, title+" "+what+"; "+state, cmp.Or(c.advice, advice)
	}
	switch {
	case t.Gets == api.ConnectorMisses && t.Kind == plugins.KindBridge:
		say(api.ConnectorMisses, "forwards the topic, but queues nothing until it has been started", "start it: lacewing ctl bridges start "+t.Name)
		return
	case t.Gets == api.ConnectorMisses:
		say(api.ConnectorMisses, "gets no row", "")
		return
	case t.Gets == api.ConnectorMayGet:
		say(api.ConnectorMayGet, "gets a row if a rule yields one", "")
		return
	case row.State == "":
		c.unchecked = "the state of " + title
		say(api.ConnectorMayGet, "gets the message, but no node that answers runs it", "check the nodes and the connector: lacewing ctl cluster status, lacewing ctl "+command)
		return
	}
	c.unchecked = "whether the remote system of " + title + " accepts the message"
	advice := "find out why it is behind or does not send: lacewing ctl " + command
	switch r, err := askRoom.AskOne(ctx, x.cluster, row.Node, t); {
	case err != nil:
		c.unchecked = "the queue of " + title
		say(api.ConnectorMayGet, "gets the message, but its node does not answer or runs an older release", "")
	case r.Declines:
		c.unchecked = ""
		say(api.ConnectorMisses, "drops the message, because it is not connected and drop_offline applies", advice)
	case r.IsFull:
		say(api.ConnectorMayGet, "has a full queue, in which each new message evicts the oldest, so this message may be evicted too", advice)
	case row.State != plugins.StateRunning, conv.Deref(row.Blocked), age > maxPromptAge:
		if row.Error != nil {
			state += "; its latest error: " + *row.Error
		}
		what := "only queues the message"
		if t.Kind == plugins.KindBridge { // rows and events do not expire
			what += ", which is lost if it expires there"
		}
		say(api.ConnectorGetsLater, what, advice)
	case *row.DeadLetters > 0:
		say(api.ConnectorMayGet, "sends the message, but earlier ones were rejected", "")
	default:
		say(api.ConnectorGets, "sends the message", "")
	}
}
