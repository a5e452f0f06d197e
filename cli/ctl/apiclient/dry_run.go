package apiclient

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// TryOverrides has the nodes check a change of settings without making it.
func (n *Node) TryOverrides(ctx context.Context, change lacewing.OverridesChange) (lacewing.OverridesChanged, error) {
	change.DryRun = true
	a, err := Fetch[lacewing.OverridesChanged](n.Lacewing.ChangeOverrides(ctx, change))
	return a.Value, err
}
