package settings

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// This file translates the requests of the APIs into a [Change].

// ChangeOverrides sets and unsets any keys. Its errors are those of [Service.Change].
func (s *Service) ChangeOverrides(ctx context.Context, in api.OverridesChange) (api.OverridesChanged, error) {
	if in.DryRun {
		names := slices.Concat(slices.Sorted(maps.Keys(in.Set)), in.Unset)
		audit.Target(ctx, onNodeName(strings.Join(names, ", "), in.Node))
		audit.DryRun(ctx)
	} else {
		s.auditValues(ctx, in.Node, in.Set, in.Unset)
	}
	return s.Change(ctx, Change{
		Node: in.Node, Set: in.Set, Unset: in.Unset, DropSamples: in.DropSamples, Force: in.Force, DryRun: in.DryRun, offersForce: true,
		moved: in.Moved, declared: in.Declared, keepsExceptions: in.KeepExceptions,
	})
}

// SaveForm sets the values of a form that differ from those in effect, on all nodes. Its errors are those of [Service.Change].
func (s *Service) SaveForm(ctx context.Context, values map[string]string) error {
	s.auditValues(ctx, "", values, nil)
	_, err := s.Change(ctx, Change{Set: values, isForm: true})
	return err
}

// SetConfig sets a row of the hot configuration of API version v on one node, or on all nodes if node is "". Errors: UnknownNode,
// NodeDown, Conflict.
func (s *Service) SetConfig(ctx context.Context, v admin.Version, node, app, key, value string) error {
	s.auditValues(ctx, node, map[string]string{key: value}, nil)
	if _, err := s.cluster.Node(node); err != nil {
		return err
	}
	cfg := s.cluster.Config()
	k, name, _ := cfg.Table().Lookup(key)
	if _, err := strconv.Atoi(value); err == nil && v == admin.V3 && k.Type == config.Duration && k.App != "" && key == name && value != "0" {
		value += "ms" // v2 may list the same name in seconds
	}
	_, stored, err := cfg.Update(app, key, value)
	if err != nil {
		return admin.FailBy(admin.Conflict, err.Error(), err)
	}
	if err := s.requireActive(ctx, node, app); err != nil {
		return err
	}
	// These APIs show auto as a value of EMQ. A program that sends that row back must not open the node.
	if k, _, _ := s.cluster.Config().Table().Lookup(name); k.Order != nil && stored == k.Auto && k.IsPermissive(stored) && s.cluster.Config().IsAuto(name) {
		admin.Warn(ctx, "%s stays auto, which this API shows as %s; to set that value, run: lacewing ctl config set %[1]s %[2]s", name, stored)
		return nil
	}
	if strings.Contains(value, config.Stars) { // Update has put in the secret of this node
		stored = value
	}
	_, err = s.Change(ctx, Change{Node: node, Set: map[string]string{name: stored}, isForm: true})
	return err
}

// requireActive rejects the keys of a plugin that is not active on any node in scope, because nothing would change.
// A change for one node needs that node's answer.
func (s *Service) requireActive(ctx context.Context, node, app string) error {
	inactive := func(ctx context.Context, n admin.Node) (bool, error) {
		all, err := n.Plugins(ctx)
		return slices.ContainsFunc(all, func(p admin.Plugin) bool { return p.Name == plugins.BareName(app) && !p.Active }), err
	}
	if off, err := admin.AskOne(ctx, s.cluster, node, inactive); err != nil || !off {
		return err
	}
	if node == "" {
		// A node that is too slow for this query may still apply the change, so it is not reported as omitted.
		unreported, _ := admin.WithAbsent(ctx)
		others, err := admin.Gather(unreported, s.cluster, s.cluster.Peers(), admin.NodeTimeout, inactive)
		if err != nil || slices.ContainsFunc(others, func(off admin.NodeResult[bool]) bool { return !off.Value }) {
			return err
		}
	}
	return admin.FailOn(admin.Conflict, app, "the plugin is not active")
}

// ChangePluginSettings sets keys of a plugin, and returns others to their defaults. Errors: UnknownPlugin, and those of [Service.Change].
func (s *Service) ChangePluginSettings(ctx context.Context, plugin string, in api.PluginSettingsChange) error {
	if _, err := s.cluster.Node(in.Node); err != nil {
		return err
	}
	defer s.auditPluginConfig(ctx, in.Node, plugin, in.Set)()
	c, err := s.translatePluginChange(plugins.BareName(plugin), in)
	if err == nil {
		c.offersForce = true
		_, err = s.Change(ctx, c)
	}
	return err
}

func (s *Service) translatePluginChange(plugin string, in api.PluginSettingsChange) (Change, error) {
	c := Change{Node: in.Node, Set: map[string]string{}, DropSamples: in.DropSamples, Force: in.Force, baseETags: in.BaseEtags, isForm: !in.StoreAll, needsAll: true}
	if !slices.ContainsFunc(s.cluster.Plugins.List(), func(p plugins.Status) bool { return p.Name == plugin }) {
		return c, admin.FailOn(admin.UnknownPlugin, plugin, "plugin not found")
	}
	for _, name := range slices.Concat(in.Unset, slices.Sorted(maps.Keys(in.Set))) {
		k, _, _ := s.cluster.Config().Table().Lookup(name)
		switch value, isSet := in.Set[name]; {
		case k.Plugin != plugin:
			return c, admin.Fail(admin.BadParam, name+": the plugin has no such key")
		case isSet:
			c.Set[name] = value
		case k.IsSample():
			c.Set[name] = k.Default
		default:
			c.reset = append(c.reset, name)
		}
	}
	return c, nil
}

// SetPluginConfig replaces the configuration of a plugin on one node, as in EMQ: a key that the form omits has its default. Errors:
// UnknownNode, NodeDown, UnknownPlugin, PluginAbsent, PluginRefused.
func (s *Service) SetPluginConfig(ctx context.Context, node, plugin string, form map[string]string) error {
	defer s.auditPluginConfig(ctx, node, plugin, form)()
	rows, err := s.PluginConfig(ctx, node, plugin)
	if err != nil {
		return err
	}
	c, err := translateForm(s.cluster.Config().Table(), plugins.BareName(plugin), rows, form)
	if err == nil {
		c.Node = cmp.Or(node, s.cluster.NodeName())
		_, err = s.Change(ctx, c)
	}
	if kind := admin.KindOf(err); kind != admin.BadParam && kind != admin.Conflict {
		return err
	}
	refusal := admin.FailBy(admin.PluginRefused, err.Error(), err)
	refusal.UnknownKey = errors.Is(err, config.ErrUnknownKey)
	return refusal
}

// translateForm returns the change that turns the rows of a plugin into the whole form.
func translateForm(table *config.Table, plugin string, rows []admin.PluginSetting, form map[string]string) (Change, error) {
	c, omitted := Change{Set: map[string]string{}, isForm: true}, map[string]string{}
	for _, r := range rows {
		omitted[r.Key] = r.Value
	}
	for written, value := range form {
		k, name, _ := table.Lookup(written)
		switch {
		case strings.Contains(written, "$") && value == "": // the row of a pattern was sent back
		case k.Plugin != plugin:
			return c, admin.FailBy(admin.BadParam, "unknown key "+written, config.ErrUnknownKey)
		case value != omitted[name]:
			c.Set[written] = value
		}
		delete(omitted, name)
	}
	for name, value := range omitted {
		if k, _, _ := table.Lookup(name); k.IsSample() && len(form) == 0 { // as in a file without any key of the plugin
			c.Set[name] = k.Default
		} else if value != "" {
			c.reset = append(c.reset, name)
		}
	}
	return c, nil
}
