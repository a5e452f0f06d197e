package settings

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The queries about runtime settings.
const (
	askOverrides admin.Query[struct{}, []config.Override] = "config_overrides"
	askValue     admin.Query[string, api.NodeValue]       = "config_value"
)

// Overrides returns the runtime changes that are in effect on each node, sorted by key and node.
func (s *Service) Overrides(ctx context.Context) ([]api.Override, error) {
	nodes, err := askOverrides.Ask(ctx, s.cluster, "", struct{}{})
	all := []api.Override{}
	for _, n := range nodes {
		for _, o := range n.Value {
			all = append(all, api.Override{
				Key: o.Key, Node: n.Node, Value: o.Value, Scope: o.Origin.String(), FileValue: o.FileValue, FileSource: o.FileSource, Conflict: o.Conflict,
			})
		}
	}
	slices.SortStableFunc(all, func(a, b api.Override) int { return cmp.Compare(a.Key, b.Key) })
	return all, err
}

// storeStep is one write to the metadata and the write that reverts it.
type storeStep struct{ do, undo func(context.Context) error }

// UnsetConfig removes the runtime values of a key, or of all keys of a plugin, and waits until the nodes have applied
// the result. If node is not "", only the values for that node are removed. If a node rejects the result, the values
// are restored. Errors: BadParam, UnknownNode, ConfigRefused, *[MissingError].
func (s *Service) UnsetConfig(ctx context.Context, key, plugin, node string) (out api.OverrideUnset, err error) {
	nodes, scopes := s.cluster.Nodes(), []string{raftstore.Cluster}
	if node != "" {
		n, err := s.cluster.Node(node)
		if err != nil {
			return out, err
		}
		nodes, scopes = []admin.Node{n}, nil
	}
	for _, n := range nodes {
		scopes = append(scopes, n.ID())
	}
	if !admin.CatchUp(ctx, s.cluster.Store.Sync) {
		return out, admin.Fail(admin.NoLeader, "the cluster has no leader, so settings cannot be changed")
	}
	subject, steps := key, []storeStep(nil)
	switch k, canonical, known := s.cluster.Config().Table().Lookup(key); {
	case (key == "") == (plugin == ""):
		return out, admin.Fail(admin.BadParam, "give either key or plugin")
	case plugin != "":
		subject, plugin = "plugin "+plugin, plugins.BareName(plugin)
		steps, err = s.stepsToUnset(scopes, "", plugin)
	case known:
		key, plugin = canonical, k.Plugin
		steps, err = s.stepsToUnset(scopes, key, plugin)
	default: // it may have been stored by another release
		if steps, err = s.stepsToUnset(scopes, key, ""); len(steps) == 0 {
			return out, admin.Fail(admin.BadParam, "unknown key "+key)
		}
	}
	switch {
	case err != nil:
		return out, admin.FeatureError(err)
	case len(steps) == 0 && node != "":
		return out, admin.NotFound("%s has no runtime value that was set for node %s alone", subject, node)
	case len(steps) == 0:
		return out, admin.NotFound("%s has no runtime value", subject)
	}
	audit.Target(ctx, onNodeName(subject, node))
	var before any
	if audit.Recorded(ctx) && s.cluster.Config().Has(key) {
		ctx, cancel := peek(ctx)
		all, _ := s.Overrides(ctx) // without them, the entry has no previous value
		cancel()
		if i := slices.IndexFunc(all, func(o api.Override) bool { return o.Key == key && (node == "" || o.Node == node) }); i >= 0 {
			before = s.shownValue(key, all[i].Value)
		}
	}
	audit.Change(ctx, before, nil)
	if out.PendingNodes, err = s.applySteps(ctx, nodes, steps, plugins.PublicSecretKey(s.cluster.Config().Table(), plugin)); err != nil {
		return out, err
	}
	out.Values = []api.NodeValue{}
	if s.cluster.Config().Has(key) {
		nodes = slices.DeleteFunc(nodes, func(n admin.Node) bool { return slices.Contains(out.PendingNodes, n.Name()) })
		out.Values, _ = admin.Confirm(ctx, nodes, askValue.With(key))
		out.Values = slices.DeleteFunc(out.Values, func(v api.NodeValue) bool { return v.Node == "" }) // its release lacks the key
		if len(out.Values) > 0 {
			audit.Change(ctx, before, s.shownValue(key, out.Values[0].Value))
		}
	}
	return out, nil
}

// stepsToUnset returns the writes that remove the values of a key in the given scopes, or if key is "", of all keys of
// the plugin.
func (s *Service) stepsToUnset(scopes []string, key, plugin string) (steps []storeStep, err error) {
	view, table := s.cluster.Store.View(), s.cluster.Config().Table()
	for _, scope := range scopes {
		for name, value := range view.Config(scope) {
			if k, _, known := table.Lookup(name); name == key || key == "" && known && k.Plugin == plugin && plugin != "" {
				steps = append(steps, storeStep{
					func(ctx context.Context) error { return s.cluster.Store.DeleteConfig(ctx, scope, name) },
					func(ctx context.Context) error { return s.cluster.Store.SetConfig(ctx, scope, name, value) },
				})
			}
		}
		pairs, stored := view.PluginConfig(scope, plugin)
		marker := raftstore.Pair{Key: raftstore.FromFile, Value: key}
		if !stored || scope == raftstore.Cluster || slices.Contains(pairs, marker) {
			continue
		}
		step := storeStep{
			func(ctx context.Context) error { return s.cluster.Store.DeletePluginConfig(ctx, scope, plugin) },
			func(ctx context.Context) error {
				return s.cluster.Store.SetPluginConfig(ctx, scope, plugin, pairs, nil)
			},
		}
		if key != "" { // the stored configuration hides the file even for keys that it omits
			next := append(slices.DeleteFunc(slices.Clone(pairs), func(p raftstore.Pair) bool { return p.Key == key }), marker)
			step.do = func(ctx context.Context) error { return s.cluster.Store.SetPluginConfig(ctx, scope, plugin, next, nil) }
		}
		steps, err = append(steps, step), s.cluster.Store.RequireAccessLevel()
	}
	return steps, err
}

// applySteps makes the writes and reconfigures the nodes, or reverts everything. It returns the nodes that did not
// respond. If the writes could expose the public default of secretKey, all nodes must respond, because only a running node
// can reject that.
func (s *Service) applySteps(ctx context.Context, nodes []admin.Node, steps []storeStep, secretKey string) (pending []string, err error) {
	reconfigure := func(ctx context.Context, n admin.Node) (struct{}, error) { return struct{}{}, n.Reconfigure(ctx) }
	revert := func(cause error, done []storeStep) error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), admin.ChangeTimeout)
		defer cancel()
		for _, step := range done { // in the same order, because a cluster-wide value removes those of nodes
			if err := step.undo(ctx); err != nil {
				return admin.Fail(admin.KindOf(cause), fmt.Sprintf("%v; the runtime values could not all be restored: %v", cause, err))
			}
		}
		admin.OnEach(ctx, nodes, reconfigure) // the nodes also follow the metadata by themselves
		return cause
	}
	for i, step := range steps {
		if err := step.do(ctx); err != nil && !errors.Is(err, raftstore.ErrNotFound) {
			return nil, revert(admin.FeatureError(err), steps[:i])
		}
	}
	_, errs := admin.OnEach(ctx, nodes, reconfigure)
	pending = []string{}
	for i, n := range nodes {
		if admin.KindOf(errs[i]) == admin.ConfigRefused {
			return nil, revert(admin.Fail(admin.ConfigRefused, fmt.Sprintf("the runtime value stays, because node %s rejects the configuration without it: %v", n.Name(), errs[i])), steps)
		} else if errs[i] != nil && secretKey != "" {
			return nil, revert(admin.Fail(admin.ConfigRefused, fmt.Sprintf("the runtime value stays, because node %s does not respond, and might start with the publicly known default of %s", n.Name(), secretKey)), steps)
		} else if errs[i] != nil {
			pending = append(pending, n.Name())
		}
	}
	return pending, nil
}

func (s *Service) answerOverrides(q admin.Queries) {
	askOverrides.Answer(q, func(ctx context.Context, _ struct{}) ([]config.Override, error) {
		s.cluster.Store.Sync(ctx)
		return s.host.Overrides(), nil
	})
	askValue.Answer(q, func(_ context.Context, key string) (v api.NodeValue, _ error) {
		if cfg := s.cluster.Config(); cfg.Has(key) {
			v.Node, v.Value = s.cluster.NodeName(), cfg.Raw(key)
			_, v.Source = cfg.Origin(key)
		}
		return v, nil
	})
}
