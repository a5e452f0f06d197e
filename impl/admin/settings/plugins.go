package settings

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// AllPlugins returns the plugins of every node.
func (s *Service) AllPlugins(ctx context.Context) ([]admin.Of[[]admin.Plugin], error) {
	return admin.Each(ctx, s.cluster, func(ctx context.Context, n admin.Node) ([]admin.Plugin, error) { return n.Plugins(ctx) })
}

// Plugins returns the plugins of one node. Errors: UnknownNode.
func (s *Service) Plugins(ctx context.Context, node string) ([]admin.Plugin, error) {
	return admin.AskOne(ctx, s.cluster, node, func(ctx context.Context, n admin.Node) ([]admin.Plugin, error) { return n.Plugins(ctx) })
}

// LoadPlugin starts a plugin on one node. Errors: UnknownNode and those of [Node.LoadPlugin].
func (s *Service) LoadPlugin(ctx context.Context, node, name string) error {
	return s.switchPlugin(ctx, name, api.PluginLoaded{Node: node, Loaded: true})
}

// UnloadPlugin stops a plugin on one node.
func (s *Service) UnloadPlugin(ctx context.Context, node, name string) error {
	return s.switchPlugin(ctx, name, api.PluginLoaded{Node: node})
}

// switchPlugin loads or unloads a plugin on one node, and warns if the other nodes differ.
func (s *Service) switchPlugin(ctx context.Context, name string, in api.PluginLoaded) error {
	node, load := in.Node, in.Loaded
	s.auditPluginState(ctx, node, name, load)
	target, err := s.cluster.Node(node)
	if err != nil {
		return err
	}
	if err := s.checkLoad(ctx, []admin.Node{target}, plugins.BareName(name), in); err != nil {
		return err
	}
	verb, change := "unload", admin.Node.UnloadPlugin
	if load {
		verb, change = "load", admin.Node.LoadPlugin
	}
	if err := s.cluster.OnNode(ctx, node, func(ctx context.Context, n admin.Node) error { return change(n, ctx, name) }); err != nil {
		return err
	}
	quick, cancel := peek(ctx)
	defer cancel()
	name = plugins.BareName(name)
	if !load {
		s.warnOfLastPlugin(quick, target, name)
	}
	others := slices.DeleteFunc(s.cluster.Nodes(), func(n admin.Node) bool { return n.Name() == cmp.Or(node, s.cluster.NodeName()) })
	lists, errs := admin.OnEach(quick, others, func(ctx context.Context, n admin.Node) ([]admin.Plugin, error) { return n.Plugins(ctx) })
	var differing []string
	for i, n := range others {
		if errs[i] != nil || (nodeState{plugins: lists[i]}).runs(name) != load {
			differing = append(differing, n.Name())
		}
	}
	if len(differing) > 0 {
		admin.Warn(ctx, "the nodes differ, because this did not %s plugin %s on %s; to include them, run: lacewing ctl plugins %[1]s %[2]s --all-nodes",
			verb, name, strings.Join(differing, ", "))
	}
	return nil
}

// warnOfLastPlugin says whom a node admits, if the plugin that it has unloaded was its last authentication plugin.
func (s *Service) warnOfLastPlugin(ctx context.Context, n admin.Node, unloaded string) {
	protects := s.cluster.Plugins.Protects
	if !protects(unloaded) {
		return
	}
	state, err := readState(ctx, n)
	if err != nil || slices.ContainsFunc(state.plugins, func(p admin.Plugin) bool { return p.Active && protects(p.Name) }) {
		return
	}
	const key = "zone.external.allow_anonymous"
	admits := "only clients that log in with peer_cert_login"
	switch state.settings[key].Value {
	case "true":
		admits = "every client"
	case auto:
		admits = "local clients, including all that a proxy on its machine forwards, and clients with a verified certificate"
	}
	admin.Warn(ctx, "node %s has no authentication plugin left, so it admits %s (%s = %s)", n.Name(), admits, key, state.settings[key].Value)
}

// PluginConfig returns the settings of a plugin on one node.
func (s *Service) PluginConfig(ctx context.Context, node, name string) ([]admin.PluginSetting, error) {
	return admin.AskOne(ctx, s.cluster, node, func(ctx context.Context, n admin.Node) ([]admin.PluginSetting, error) {
		return n.PluginConfig(ctx, name)
	})
}

// SetPluginLoaded loads or unloads a plugin on one node or on all. For a node that does not respond it stores the state, so
// that the node cannot come back without an authentication plugin that the others have. Errors: *[MissingError],
// PluginRefused.
func (s *Service) SetPluginLoaded(ctx context.Context, name string, in api.PluginLoaded) (out api.PluginLoadedApplied, err error) {
	if in.Node != "" {
		err := s.switchPlugin(ctx, name, in)
		if kind := admin.KindOf(err); kind == admin.PluginStarted || kind == admin.PluginStopped {
			err = nil
		}
		return api.PluginLoadedApplied{Nodes: []string{in.Node}, PendingNodes: []string{}}, err
	}
	loaded := in.Loaded
	s.auditPluginState(ctx, "", name, loaded)
	name = plugins.BareName(name)
	known, err := s.cluster.Local.Plugins(ctx)
	if err != nil {
		return out, err
	}
	if !slices.ContainsFunc(known, func(p admin.Plugin) bool { return p.Name == name }) {
		return out, admin.NotFound("plugin %s is not built into this node", name)
	}
	if !admin.CatchUp(ctx, s.cluster.Store.Sync) {
		return out, admin.Fail(admin.Retryable, "the cluster has no leader, so plugins cannot be loaded or unloaded")
	}
	if err := s.checkLoad(ctx, s.cluster.Nodes(), name, in); err != nil {
		return out, err
	}
	act := func(ctx context.Context, n admin.Node) (struct{}, error) {
		change, already := n.UnloadPlugin, admin.PluginStopped
		if loaded {
			change, already = n.LoadPlugin, admin.PluginStarted
		}
		if err := change(ctx, name); admin.KindOf(err) != already {
			return struct{}{}, err
		}
		return struct{}{}, nil
	}
	// The local node goes first. If the plugin cannot start at all, no node has changed. It also records the plugin's
	// place in the order of authenticators, which nodes that load it concurrently would leave to each other.
	if _, errs := admin.OnEach(ctx, []admin.Node{s.cluster.Local}, act); errs[0] != nil {
		return out, admin.Fail(admin.PluginRefused, fmt.Sprintf("no node was changed: node %s: %v", s.cluster.Local.Name(), errs[0]))
	}
	out.Nodes, out.PendingNodes = []string{s.cluster.Local.Name()}, []string{}
	var failures []string
	if err := s.cluster.Store.SetClusterPluginState(ctx, name, loaded); err != nil {
		failures = append(failures, fmt.Sprintf("the nodes that join later: %v", err))
	}
	peers := s.cluster.Peers()
	_, errs := admin.OnEach(ctx, peers, act)
	for i, n := range peers {
		list, err := &out.Nodes, errs[i]
		if admin.KindOf(err) == admin.NodeDown {
			list, err = &out.PendingNodes, s.cluster.Store.SetPluginState(ctx, n.ID(), name, loaded)
		} else if err != nil && loaded && s.cluster.Plugins.Protects(name) { // it must not admit clients that the others refuse
			err = cmp.Or(s.cluster.Store.SetPluginState(ctx, n.ID(), name, true), fmt.Errorf("%w; it rejects clients until the plugin starts", err))
		}
		if err != nil {
			failures = append(failures, fmt.Sprintf("node %s: %v", n.Name(), err))
		} else {
			*list = append(*list, n.Name())
		}
	}
	if !loaded {
		s.warnOfLastPlugin(ctx, s.cluster.Local, name)
	}
	slices.Sort(out.Nodes)
	if len(failures) > 0 {
		return out, admin.Fail(admin.PluginRefused, "the change succeeded on "+strings.Join(out.Nodes, ", ")+", but failed on "+strings.Join(failures, "; "))
	}
	return out, nil
}
