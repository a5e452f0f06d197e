package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The queries about runtime settings. Package node answers them.
const (
	AskOverrides Query[struct{}, []config.Override] = "config_overrides"
	AskValue     Query[string, api.NodeValue]       = "config_value"
)

// Overrides returns the runtime changes that are in effect on each node, sorted by key and node.
func (s *Service) Overrides(ctx context.Context) ([]api.Override, error) {
	nodes, err := AskOverrides.Ask(ctx, s, "", struct{}{})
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
	nodes, scopes := s.nodes(), []string{raftstore.Cluster}
	if node != "" {
		n, err := s.node(node)
		if err != nil {
			return out, err
		}
		nodes, scopes = []Node{n}, nil
	}
	for _, n := range nodes {
		scopes = append(scopes, n.ID())
	}
	if !s.store.Sync(ctx) {
		return out, fail(NoLeader, "the cluster has no leader, so settings cannot be changed")
	}
	subject, steps := key, []storeStep(nil)
	switch k, canonical, known := s.config().Table().Lookup(key); {
	case (key == "") == (plugin == ""):
		return out, fail(BadParam, "give either key or plugin")
	case plugin != "":
		subject = "plugin " + plugin
		steps, err = s.stepsToUnset(scopes, "", plugins.BareName(plugin))
	case known:
		key = canonical
		steps, err = s.stepsToUnset(scopes, key, k.Plugin)
	default: // it may have been stored by another release
		if steps, err = s.stepsToUnset(scopes, key, ""); len(steps) == 0 {
			return out, fail(BadParam, "unknown key "+key)
		}
	}
	switch {
	case err != nil:
		return out, accessError(err)
	case len(steps) == 0 && node != "":
		return out, missing("%s has no runtime value that was set for node %s alone", subject, node)
	case len(steps) == 0:
		return out, missing("%s has no runtime value", subject)
	}
	audit.Target(ctx, onNodeName(subject, node))
	var before any
	if audit.Recorded(ctx) && s.config().Has(key) {
		ctx, cancel := peek(ctx)
		all, _ := s.Overrides(ctx) // without them, the entry has no previous value
		cancel()
		if i := slices.IndexFunc(all, func(o api.Override) bool { return o.Key == key && (node == "" || o.Node == node) }); i >= 0 {
			before = s.shownValue(key, all[i].Value)
		}
	}
	audit.Change(ctx, before, nil)
	if out.PendingNodes, err = s.applySteps(ctx, nodes, steps); err != nil {
		return out, err
	}
	out.Values = []api.NodeValue{}
	if s.config().Has(key) {
		nodes = slices.DeleteFunc(nodes, func(n Node) bool { return slices.Contains(out.PendingNodes, n.Name()) })
		out.Values, _ = confirm(ctx, nodes, AskValue.With(key))
		if len(out.Values) > 0 {
			audit.Change(ctx, before, s.shownValue(key, out.Values[0].Value))
		}
	}
	return out, nil
}

// stepsToUnset returns the writes that remove the values of a key in the given scopes, or if key is "", of all keys of
// the plugin.
func (s *Service) stepsToUnset(scopes []string, key, plugin string) (steps []storeStep, err error) {
	view, table := s.store.View(), s.config().Table()
	for _, scope := range scopes {
		for name, value := range view.Config(scope) {
			if k, _, known := table.Lookup(name); name == key || key == "" && known && k.Plugin == plugin && plugin != "" {
				steps = append(steps, storeStep{
					func(ctx context.Context) error { return s.store.DeleteConfig(ctx, scope, name) },
					func(ctx context.Context) error { return s.store.SetConfig(ctx, scope, name, value) },
				})
			}
		}
		pairs, stored := view.PluginConfig(scope, plugin)
		marker := raftstore.Pair{Key: raftstore.FromFile, Value: key}
		if !stored || scope == raftstore.Cluster || slices.Contains(pairs, marker) {
			continue
		}
		step := storeStep{
			func(ctx context.Context) error { return s.store.DeletePluginConfig(ctx, scope, plugin) },
			func(ctx context.Context) error { return s.store.SetPluginConfig(ctx, scope, plugin, pairs, nil) },
		}
		if key != "" { // the stored configuration hides the file even for keys that it omits
			next := append(slices.DeleteFunc(slices.Clone(pairs), func(p raftstore.Pair) bool { return p.Key == key }), marker)
			step.do = func(ctx context.Context) error { return s.store.SetPluginConfig(ctx, scope, plugin, next, nil) }
		}
		steps, err = append(steps, step), s.store.RequireAccessLevel()
	}
	return steps, err
}

// applySteps makes the writes and reconfigures the nodes, or reverts everything. It returns the nodes that did not
// respond.
func (s *Service) applySteps(ctx context.Context, nodes []Node, steps []storeStep) (pending []string, err error) {
	reconfigure := func(ctx context.Context, n Node) (struct{}, error) { return struct{}{}, n.Reconfigure(ctx) }
	revert := func(cause error, done []storeStep) error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
		defer cancel()
		for _, step := range done { // in the same order, because a cluster-wide value removes those of nodes
			if err := step.undo(ctx); err != nil {
				return fail(KindOf(cause), fmt.Sprintf("%v; the runtime values could not all be restored: %v", cause, err))
			}
		}
		onEach(ctx, nodes, reconfigure) // the nodes also follow the metadata by themselves
		return cause
	}
	for i, step := range steps {
		if err := step.do(ctx); err != nil && !errors.Is(err, raftstore.ErrNotFound) {
			return nil, revert(accessError(err), steps[:i])
		}
	}
	_, errs := onEach(ctx, nodes, reconfigure)
	pending = []string{}
	for i, n := range nodes {
		if KindOf(errs[i]) == ConfigRefused {
			return nil, revert(fail(ConfigRefused, fmt.Sprintf("the runtime value stays, because node %s rejects the configuration without it: %v", n.Name(), errs[i])), steps)
		} else if errs[i] != nil {
			pending = append(pending, n.Name())
		}
	}
	return pending, nil
}

// SetPluginLoaded loads or unloads a plugin on every node. For a node that does not respond it stores the state, so
// that the node cannot come back without an authentication plugin that the others have. Errors: *[MissingError],
// PluginRefused.
func (s *Service) SetPluginLoaded(ctx context.Context, name string, loaded bool) (out api.PluginLoadedApplied, err error) {
	s.auditPluginState(ctx, "", name, loaded)
	name = plugins.BareName(name)
	known, err := s.local.Plugins(ctx)
	if err != nil {
		return out, err
	}
	if !slices.ContainsFunc(known, func(p Plugin) bool { return p.Name == name }) {
		return out, missing("plugin %s is not built into this node", name)
	}
	if !s.store.Sync(ctx) {
		return out, fail(NoLeader, "the cluster has no leader, so plugins cannot be loaded or unloaded")
	}
	act := func(ctx context.Context, n Node) (struct{}, error) {
		change, already := n.UnloadPlugin, PluginStopped
		if loaded {
			change, already = n.LoadPlugin, PluginStarted
		}
		if err := change(ctx, name); KindOf(err) != already {
			return struct{}{}, err
		}
		return struct{}{}, nil
	}
	// The local node goes first. If the plugin cannot start at all, no node has changed. It also records the plugin's
	// place in the order of authenticators, which nodes that load it concurrently would leave to each other.
	if _, errs := onEach(ctx, []Node{s.local}, act); errs[0] != nil {
		return out, fail(PluginRefused, fmt.Sprintf("no node was changed: node %s: %v", s.local.Name(), errs[0]))
	}
	out.Nodes, out.PendingNodes = []string{s.local.Name()}, []string{}
	var failures []string
	peers := s.peers()
	_, errs := onEach(ctx, peers, act)
	for i, n := range peers {
		list, err := &out.Nodes, errs[i]
		if KindOf(err) == NodeDown {
			list, err = &out.PendingNodes, s.store.SetPluginState(ctx, n.ID(), name, loaded)
		}
		if err != nil {
			failures = append(failures, fmt.Sprintf("node %s: %v", n.Name(), err))
		} else {
			*list = append(*list, n.Name())
		}
	}
	slices.Sort(out.Nodes)
	if len(failures) > 0 {
		return out, fail(PluginRefused, "the change succeeded on "+strings.Join(out.Nodes, ", ")+", but failed on "+strings.Join(failures, "; "))
	}
	return out, nil
}
