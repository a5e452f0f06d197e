package apiclient

import (
	"context"
	"errors"
	"slices"

	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

// TryOverrides has the nodes check a change of settings without making it.
func (n *Node) TryOverrides(ctx context.Context, change lacewing.OverridesChange) (none lacewing.OverridesChanged, err error) {
	keys, err := Fetch[[]nodeapi.EffectiveConfig](n.Control.EffectiveConfigs(ctx))
	if err != nil {
		return none, err
	}
	// An earlier release would ignore dry_run, and make the change. Listeners became reloadable in the same release.
	if !slices.ContainsFunc(keys.Value, func(k nodeapi.EffectiveConfig) bool { return k.Key == "listener.tcp.external" && k.Hot }) {
		return none, errors.New("the node runs a release before 0.8.0, which cannot try a change without making it")
	}
	change.DryRun = true
	a, err := Fetch[lacewing.OverridesChanged](n.Lacewing.ChangeOverrides(ctx, change))
	return a.Value, err
}
