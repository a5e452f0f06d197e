package apiclient

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// Connectors returns the connectors of one kind, with a row for each node.
func (n *Node) Connectors(ctx context.Context, kind lacewing.ConnectorKind) ([]lacewing.Connector, error) {
	all, err := Fetch[lacewing.Connectors](n.Lacewing.ListConnectors(ctx))
	return slices.DeleteFunc(all.Value.Items, func(c lacewing.Connector) bool { return c.Kind != kind }), err
}

// Bridges returns one row for each bridge. The row comes from the node that runs the bridge, or else from a node on
// which it is configured.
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

// Bridge returns the row of one bridge, as [Node.Bridges] does.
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

// bridgeConnectWait is slightly longer than a bridge's timeout for connecting to the remote broker.
const bridgeConnectWait = 35 * time.Second

// StartBridge starts a bridge and returns its row when the first connection attempt has finished.
func (n *Node) StartBridge(ctx context.Context, name string) (c lacewing.Connector, err error) {
	err = Do(n.Lacewing.ActOnConnector(ctx, lacewing.KindBridge, name, lacewing.ConnectorAction{Action: lacewing.ActionStart}))
	for end := time.Now().Add(bridgeConnectWait); err == nil && time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if c, err = n.Bridge(ctx, name); c.State != lacewing.ConnectorConnecting && c.State != lacewing.ConnectorStandby {
			break
		}
	}
	return c, err
}
