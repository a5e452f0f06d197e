// Package connectors manages what carries messages to and from other systems: bridges, web hooks, rules and sinks, and
// their dead letters.
//
// Most of its tests need a whole node, and are in conformance/features.
package connectors

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
)

// Service manages bridges and the running connectors of every kind. It is safe for concurrent use.
type Service struct {
	cluster *admin.Cluster
}

// New returns a Service, and registers its queries. letters are the local node's dead letters.
func New(c *admin.Cluster, letters *deadletter.Store) *Service {
	s := &Service{cluster: c}
	s.answerConnectors(c.Queries)
	s.answerDeadLetters(c.Queries, letters)
	s.answerRepairs(c.Queries, letters)
	s.answerBridges(c.Queries)
	return s
}

const (
	askConnectors admin.Query[struct{}, []api.Connector] = "connectors"
	askControl    admin.Query[connectorCommand, bool]    = "connector.steer"
)

// connectorCommand is an action on one connector, sent to every node.
type connectorCommand struct {
	Kind, Name string
	Action     plugins.Action
}

// Connectors lists the web hooks, bridges and sinks, sorted by kind, name and node.
func (s *Service) Connectors(ctx context.Context) (api.Connectors, error) {
	items, err := admin.Collect(ctx, s.cluster, askConnectors)
	out := api.Connectors{Items: items}
	for i, c := range out.Items {
		out.Items[i].Error = conv.NonZero(audit.RemoteError(ctx, conv.Deref(c.Error)))
	}
	slices.SortStableFunc(out.Items, func(a, b api.Connector) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	})
	return out, err
}

// ControlConnector applies an action to a connector on all nodes. Errors: ObjectNotFound if no node has it, Conflict.
func (s *Service) ControlConnector(ctx context.Context, kind, name string, a api.ConnectorAction) error {
	action := plugins.Action{Verb: string(a.Action), Topic: conv.Deref(a.Topic), QoS: *cmp.Or(a.Qos, new(1))}
	if action.Verb == plugins.EndSession {
		return s.endSession(ctx, kind, name)
	}
	all, err := askControl.TellAll(ctx, s.cluster, connectorCommand{kind, name, action})
	if err == nil && !slices.Contains(all, true) {
		return &admin.Error{Kind: admin.ObjectNotFound, Subject: name, Message: "no such " + kind}
	}
	return err
}

func (s *Service) answerConnectors(q admin.Queries) {
	own := s.cluster.Plugins
	askConnectors.Answer(q, func(context.Context, struct{}) (rows []api.Connector, _ error) {
		for _, c := range own.Connectors() {
			rows = append(rows, s.connector(c))
		}
		return rows, nil
	})
	askControl.Answer(q, func(ctx context.Context, c connectorCommand) (bool, error) {
		err := own.Steer(ctx, c.Kind, c.Name, c.Action)
		if err != nil && !errors.Is(err, plugins.ErrNoConnector) {
			return false, &admin.Error{Kind: admin.Conflict, Message: err.Error()}
		}
		return err == nil, nil
	})
}

func (s *Service) connector(c plugins.Connector) api.Connector {
	if c.State == plugins.StateStopped && s.cluster.Config().IsTiebreaker() {
		c.State = plugins.StateStandby // the servers run it, and say whether it has been stopped
	}
	if c.State == plugins.StateRemoved && c.Queue > 0 {
		c.Error, c.ErrorAt = "it is not configured on this node, so nothing sends its queue; configure it again, or delete the queued messages", time.Time{}
	}
	row := api.Connector{
		Node: s.cluster.NodeName(), Kind: api.ConnectorKind(c.Kind), Name: c.Name, State: api.ConnectorState(c.State), Address: conv.NonZero(c.Address),
		Queue: c.Queue, QueueBytes: c.QueueBytes, Oldest: conv.NonZero(c.Oldest.UTC()),
		Sent: c.Sent, Ignored: conv.NonZero(c.Ignored), Received: c.Received, Dropped: c.Dropped, DeadLetters: &c.DeadLetters, Blocked: conv.NonZero(c.Blocked),
		ProtoVer: conv.NonZero(c.Protocol), Late: c.Late, Out: c.Out, In: c.In,
		Error: conv.NonZero(c.Error), ErrorAt: conv.NonZero(c.ErrorAt.UTC()),
		Forwards: append([]string{}, c.Forwards...), Subscriptions: []api.BridgeSubscription{},
	}
	for _, filter := range slices.Sorted(maps.Keys(c.Subscriptions)) {
		row.Subscriptions = append(row.Subscriptions, api.BridgeSubscription{Topic: filter, Qos: c.Subscriptions[filter]})
	}
	return row
}
