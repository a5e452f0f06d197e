package diagnosis

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

const (
	askConnectors admin.Query[struct{}, []api.Connector] = "connectors"
	askSteer      admin.Query[connectorCommand, bool]    = "connector.steer"
)

// connectorCommand is an action on one connector, sent to every node.
type connectorCommand struct {
	Kind, Name string
	Action     plugins.Action
}

// Connectors lists the web hooks, bridges and sinks, sorted by kind, name and node.
func (m *Monitor) Connectors(ctx context.Context) (api.Connectors, error) {
	items, err := admin.Collect(ctx, m.admin, askConnectors)
	out := api.Connectors{Items: items}
	for i, c := range out.Items {
		out.Items[i].Error = nonZero(audit.RemoteError(ctx, deref(c.Error)))
	}
	slices.SortStableFunc(out.Items, func(a, b api.Connector) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	})
	return out, err
}

// Steer applies an action to a connector on all nodes. Errors: SessionNotFound if no node has it, ConfigRefused.
func (m *Monitor) Steer(ctx context.Context, kind, name string, a api.ConnectorAction) error {
	action := plugins.Action{Verb: string(a.Action), Topic: deref(a.Topic), QoS: *cmp.Or(a.Qos, new(1))}
	all, err := askSteer.TellAll(ctx, m.admin, connectorCommand{kind, name, action})
	if err == nil && !slices.Contains(all, true) {
		return &admin.Error{Kind: admin.SessionNotFound, Subject: name, Message: "no such " + kind}
	}
	return err
}

func (m *Monitor) answerConnectors(q admin.Queries) {
	own := m.o.Plugins
	if own == nil {
		return
	}
	m.answerDeadLetters(q)
	m.answerBridges(q)
	askConnectors.Answer(q, func(context.Context, struct{}) (rows []api.Connector, _ error) {
		for _, c := range own.Connectors() {
			rows = append(rows, m.connector(c))
		}
		return rows, nil
	})
	askSteer.Answer(q, func(ctx context.Context, s connectorCommand) (bool, error) {
		err := own.Steer(ctx, s.Kind, s.Name, s.Action)
		if err != nil && !errors.Is(err, plugins.ErrNoConnector) {
			return false, &admin.Error{Kind: admin.ConfigRefused, Message: err.Error()}
		}
		return err == nil, nil
	})
}

func (m *Monitor) connector(c plugins.Connector) api.Connector {
	row := api.Connector{
		Node: m.o.Node, Kind: api.ConnectorKind(c.Kind), Name: c.Name, State: api.ConnectorState(c.State), Address: nonZero(c.Address),
		Queue: c.Queue, QueueBytes: int64(c.QueueBytes), Oldest: nonZero(c.Oldest.UTC()),
		Sent: c.Sent, Received: c.Received, Dropped: c.Dropped, DeadLetters: &c.DeadLetters, Late: c.Late, Out: c.Out, In: c.In,
		Error: nonZero(c.Error), ErrorAt: nonZero(c.ErrorAt.UTC()),
		Forwards: append([]string{}, c.Forwards...), Subscriptions: []api.BridgeSubscription{},
	}
	for _, filter := range slices.Sorted(maps.Keys(c.Subscriptions)) {
		row.Subscriptions = append(row.Subscriptions, api.BridgeSubscription{Topic: filter, Qos: c.Subscriptions[filter]})
	}
	return row
}
