package manifest

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"
	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// pluginPrefix turns the bare name of a plugin into the name that the APIs show.
const pluginPrefix = "emqx_"

// pluginStates is the section that says which plugins are loaded. Its maps use bare names.
type pluginStates struct {
	order map[string]int // position of each loaded authentication plugin, from 1
}

func (*pluginStates) name() string { return "plugins" }

func (*pluginStates) schema(openapi3.Schemas) *openapi3.Schema {
	return mapOf(openapi3.NewBoolSchema(), "Whether each plugin is loaded. List authentication plugins in the order in which they are tried.")
}

func (s *pluginStates) read(ctx context.Context, c *cluster) error {
	rows, err := list[api.PluginState](ctx, c.Lacewing.ListPluginStates)
	c.running, s.order, c.loaded = map[string]int{}, map[string]int{}, map[string]bool{}
	nodes := map[string]bool{}
	for _, r := range rows {
		name := plugins.BareName(r.Name)
		nodes[r.Node], c.loaded[name] = true, false
		if r.Active {
			c.running[name]++
		}
		if r.Active && r.AuthOrder != nil {
			s.order[name] = *r.AuthOrder
		}
	}
	c.nodes = slices.Sorted(maps.Keys(nodes))
	for name, count := range c.running {
		c.loaded[name] = count == len(c.nodes)
	}
	return err
}

// authenticators returns the loaded authentication plugins in the order in which they are tried.
func (s *pluginStates) authenticators() []string {
	return slices.SortedFunc(maps.Keys(s.order), func(a, b string) int { return cmp.Or(cmp.Compare(s.order[a], s.order[b]), cmp.Compare(a, b)) })
}

func (s *pluginStates) export(e *exporter) *yaml.Node {
	out := mapping()
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(e.loaded)), func(name string) bool { return s.order[name] > 0 })
	for _, name := range append(s.authenticators(), others...) {
		if e.running[name] > 0 && !e.loaded[name] {
			e.warn("plugin %s%s is not exported, because only some nodes run it", pluginPrefix, name)
			continue
		}
		add(out, pluginPrefix+name, plainNode(e.loaded[name]))
	}
	return out
}

func (s *pluginStates) plan(_ context.Context, p *planner, want *value) {
	if want == nil {
		return
	}
	lines := p.pluginLines
	var wanted []string // the authentication plugins that the file loads, in its order
	// The plugin that is loaded last is tried first.
	for _, key := range slices.Backward(want.keys) {
		v, name := want.fields[key], plugins.BareName(key)
		load := v.scalar == true
		if _, known := p.loaded[name]; !known {
			p.fail(v.line, "unknown plugin %q; to see all plugins, run: lacewing ctl plugins list", key)
			continue
		}
		if lines[name] > 0 {
			p.fail(lines[name], "plugin %s is already listed on line %d", key, v.line)
		}
		lines[name], p.willLoad[name] = v.line, load
		if load && (s.order[name] > 0 || p.running[name] == 0 && plugins.Protects(name)) {
			wanted = slices.Insert(wanted, 0, name)
		}
		if load && p.loaded[name] || !load && p.running[name] == 0 {
			continue
		}
		change := Change{Action: Unload, Kind: "plugin", Name: pluginPrefix + name, line: v.line, phase: phaseUnload}
		if load {
			change.Action, change.phase = Load, phaseLoad
		}
		change.run = func(ctx context.Context) error {
			a, err := apiclient.Fetch[api.PluginLoadedApplied](p.Lacewing.SetPluginLoaded(ctx, change.Name, api.PluginLoaded{Loaded: load, Force: p.Force}))
			p.warnIfPending(change, a.Value.PendingNodes)
			return err
		}
		p.changes = append(p.changes, change)
	}
	// Moving a plugin would take unloading it, and logins must not be decided without it in the meantime.
	actual := slices.Clone(wanted)
	slices.SortStableFunc(actual, func(a, b string) int { return cmp.Compare(s.order[a], s.order[b]) })
	if !slices.Equal(actual, wanted) {
		p.warn("the authentication plugins are tried in the order %s, not in the order of the file; to move one to the front, unload it and load it again", strings.Join(actual, ", "))
	}
}

// willRun reports whether any node runs a plugin after the changes.
func (p *planner) willRun(plugin string) bool {
	return p.willLoad[plugin] || p.pluginLines[plugin] == 0 && p.running[plugin] > 0
}
