package ask

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// Connectors gives those of a kind, a row for each node.
func (n *Node) Connectors(ctx context.Context, kind lacewing.ConnectorKind) ([]lacewing.Connector, error) {
	all, err := Fetch[lacewing.Connectors](n.Own.ListConnectors(ctx))
	return slices.DeleteFunc(all.Value.Items, func(c lacewing.Connector) bool { return c.Kind != kind }), err
}

// Bridges gives one row for each bridge: that of the node that runs it, or else of one that has it configured.
func (n *Node) Bridges(ctx context.Context) (out []lacewing.Connector, err error) {
	all, err := n.Connectors(ctx, lacewing.KindBridge)
	for _, c := range all {
		if last := len(out) - 1; last < 0 || out[last].Name != c.Name {
			out = append(out, c)
		} else if c.Address != nil && (out[last].Address == nil || out[last].State == lacewing.ConnectorStandby) {
			out[last] = c
		}
	}
	return out, err
}

// Bridge is Bridges for one.
func (n *Node) Bridge(ctx context.Context, name string) (lacewing.Connector, error) {
	all, err := n.Bridges(ctx)
	if i := slices.IndexFunc(all, func(c lacewing.Connector) bool { return c.Name == name }); i >= 0 {
		return all[i], nil
	}
	if err == nil {
		err = fmt.Errorf("there is no bridge %q", name)
	}
	return lacewing.Connector{}, err
}

// connectTime is a little more than a bridge gives its far end.
const connectTime = 35 * time.Second

// StartBridge starts a bridge and gives its row once the first try to connect is over.
func (n *Node) StartBridge(ctx context.Context, name string) (c lacewing.Connector, err error) {
	err = Do(n.Own.ActOnConnector(ctx, lacewing.KindBridge, name, lacewing.ConnectorAction{Action: lacewing.ActionStart}))
	for end := time.Now().Add(connectTime); err == nil && time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if c, err = n.Bridge(ctx, name); c.State != lacewing.ConnectorConnecting && c.State != lacewing.ConnectorStandby {
			break
		}
	}
	return c, err
}
