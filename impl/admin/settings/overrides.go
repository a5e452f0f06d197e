package settings

import (
	"cmp"
	"context"
	"errors"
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

// StoredOverrides returns the replicated layers of a node's configuration.
func StoredOverrides(v raftstore.View, node string) config.Overrides {
	return overridesOf(v.Settings(node), node)
}

func overridesOf(stored raftstore.Settings, node string) config.Overrides {
	o := config.Overrides{Cluster: stored[raftstore.Cluster].Values, Plugin: map[string]string{}, Node: stored[node].Values}
	for name, pairs := range stored[node].Plugins {
		o.Replaced = append(o.Replaced, name)
		for _, p := range pairs {
			if p.Key == raftstore.FromFile {
				o.FromFile = append(o.FromFile, p.Value)
			} else {
				o.Plugin[p.Key] = p.Value
			}
		}
	}
	return o
}

// Overrides returns the runtime changes and the imported values that are in effect on each node, sorted by key and node.
func (s *Service) Overrides(ctx context.Context) ([]api.Override, error) {
	nodes, err := askOverrides.Ask(ctx, s.cluster, "", struct{}{})
	all := []api.Override{}
	for _, n := range nodes {
		for _, o := range n.Value {
			all = append(all, api.Override{
				Key: o.Key, Node: n.Node, Value: o.Value, Scope: o.Origin.String(), FileValue: o.FileValue, FileSource: o.FileSource, Conflict: o.Conflict,
				Inherited: o.Inherited, Imported: o.Imported,
			})
		}
	}
	slices.SortStableFunc(all, func(a, b api.Override) int { return cmp.Compare(a.Key, b.Key) })
	return all, err
}

// ClusterValues returns the values that are stored for all nodes, sorted by key, with secrets masked.
func (s *Service) ClusterValues() []api.ClusterValue {
	stored := s.cluster.Store.View().Settings()[raftstore.Cluster].Values
	cfg, _ := s.cluster.Config().Table().Defaults().With(config.Overrides{Cluster: stored}) // a value that is invalid has no effect
	all := []api.ClusterValue{}
	for _, o := range cfg.Overrides() {
		all = append(all, api.ClusterValue{Key: o.Key, Value: o.Value, Moved: config.NeedsFile(stored[o.Key])})
	}
	return all
}

// UnsetConfig removes the runtime values of a key, or of all keys of a plugin. If node is not "", only the values for that node are
// removed. If there are none, it removes the imported values. Errors: *[MissingError], and those of [Service.Change].
func (s *Service) UnsetConfig(ctx context.Context, key, plugin, node string, force bool) (out api.OverrideUnset, err error) {
	if (key == "") == (plugin == "") {
		return out, admin.Fail(admin.BadParam, "give either key or plugin")
	}
	subject, c := key, Change{Node: node, Unset: []string{key}, Force: force}
	if plugin != "" {
		subject, c = "plugin "+plugin, Change{Node: node, unsetPlugin: plugins.BareName(plugin), Force: force}
	}
	c.offersForce = true
	_, key, known := s.cluster.Config().Table().Lookup(key)
	var before any
	if audit.Recorded(ctx) && known {
		ctx, cancel := peek(ctx)
		all, _ := s.Overrides(ctx) // without them, the entry has no previous value
		cancel()
		if i := slices.IndexFunc(all, func(o api.Override) bool { return o.Key == key && (node == "" || o.Node == node) }); i >= 0 {
			before = s.shownValue(key, all[i].Value)
		}
	}
	audit.Target(ctx, onNodeName(subject, node))
	audit.Change(ctx, before, nil)
	out.Values = []api.NodeValue{}
	changed, err := s.Change(ctx, c)
	out.PendingNodes = changed.PendingNodes
	if errors.Is(err, errNothingToUnset) && node == "" {
		isSelected := func(name string) bool {
			k, _, _ := s.cluster.Config().Table().Lookup(name)
			return name == key || plugin != "" && k.Plugin == c.unsetPlugin
		}
		if isFound, removeErr := s.host.RemoveImported(ctx, isSelected); isFound {
			out.PendingNodes, err = []string{}, removeErr
		}
	}
	switch {
	case errors.Is(err, errNothingToUnset) && node != "":
		return out, admin.NotFound("%s has no runtime value that was set for node %s alone", subject, node)
	case errors.Is(err, errNothingToUnset):
		return out, admin.NotFound("%s has no runtime value", subject)
	case err != nil || !known:
		return out, err
	}
	nodes := slices.DeleteFunc(s.cluster.Nodes(), func(n admin.Node) bool {
		return slices.Contains(out.PendingNodes, n.Name()) || cmp.Or(node, n.Name()) != n.Name()
	})
	out.Values, _ = admin.Confirm(ctx, nodes, askValue.With(key))
	out.Values = slices.DeleteFunc(out.Values, func(v api.NodeValue) bool { return v.Node == "" }) // its release lacks the key
	if len(out.Values) > 0 {
		audit.Change(ctx, before, s.shownValue(key, out.Values[0].Value))
	}
	return out, nil
}

func (s *Service) answerOverrides(q admin.Queries) {
	askOverrides.Answer(q, func(ctx context.Context, _ struct{}) ([]config.Override, error) {
		s.cluster.Store.Sync(ctx)
		imported := slices.DeleteFunc(s.cluster.Config().Overrides(), func(o config.Override) bool { return !o.Imported })
		return append(s.host.Overrides(), imported...), nil
	})
	askValue.Answer(q, func(_ context.Context, key string) (v api.NodeValue, _ error) {
		if cfg := s.cluster.Config(); cfg.Has(key) {
			v.Node, v.Value = s.cluster.NodeName(), cfg.Raw(key)
			_, v.Source = cfg.Origin(key)
		}
		return v, nil
	})
}
