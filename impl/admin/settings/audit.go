package settings

// This file describes the changes of settings and plugins for the audit log. Each function is called before the
// change, so that a request that fails is recorded with what it asked for.

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// onNodeName appends the node to the target of a change that concerns one node.
func onNodeName(target, node string) string {
	if node == "" {
		return target
	}
	return target + " on " + node
}

// peek returns a context for reading a node's state before a change. A node that is down delays the change only
// briefly, and is not reported as missing from the response.
func peek(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, _ = admin.WithAbsent(ctx)
	return context.WithTimeout(ctx, time.Second)
}

// shownValue masks the value of a secret key, and of an unknown key, which may be a misspelled secret one.
func (s *Service) shownValue(key, value string) string {
	k, name, known := s.cluster.Config().Table().Lookup(key)
	if value != "" && (!known || k.Type == config.SecretT || audit.IsSecret(name)) {
		return audit.Stars
	}
	return value
}

// auditValues records the values of several keys by key, and those of a single key by themselves.
func (s *Service) auditValues(ctx context.Context, node string, set map[string]string, unset []string) {
	if !audit.Recorded(ctx) {
		return
	}
	quick, cancel := peek(ctx)
	defer cancel()
	before, after := map[string]any{}, map[string]any{}
	for _, key := range slices.AppendSeq(slices.Clone(unset), maps.Keys(set)) {
		_, name, known := s.cluster.Config().Table().Lookup(key)
		if !known {
			name = key
		} else if old, found := s.currentValue(quick, node, name); found {
			before[name] = s.shownValue(name, old)
		}
		after[name] = nil
		if value, isSet := set[key]; isSet {
			after[name] = s.shownValue(key, value)
		}
	}
	names := slices.Sorted(maps.Keys(after))
	audit.Target(ctx, onNodeName(strings.Join(names, ", "), node))
	if len(names) == 1 {
		audit.Change(ctx, before[names[0]], after[names[0]])
	} else {
		audit.Change(ctx, before, after)
	}
}

// currentValue returns the value of a key on a node, or on this node if node is "".
func (s *Service) currentValue(ctx context.Context, node, key string) (value string, found bool) {
	v, err := askValue.AskOne(ctx, s.cluster, node, key)
	return v.Value, err == nil && v.Node != ""
}

func (s *Service) auditPluginState(ctx context.Context, node, name string, load bool) {
	if !audit.Recorded(ctx) {
		return
	}
	states := map[bool]string{true: "loaded", false: "unloaded"}
	ctx, cancel := peek(ctx)
	defer cancel()
	var before any
	rows, _ := s.Plugins(ctx, node) // without them, the entry has no previous value
	for _, p := range rows {
		if p.Name == plugins.BareName(name) {
			before = states[p.Active]
		}
	}
	audit.Target(ctx, onNodeName("plugin "+plugins.BareName(name), node))
	audit.Change(ctx, before, states[load])
}

// auditPluginConfig returns a function to call after the change. It records the keys that the request sets to another
// value, and those that went back to their defaults because the request omits them.
func (s *Service) auditPluginConfig(ctx context.Context, node, name string, settings map[string]string) (done func()) {
	if !audit.Recorded(ctx) {
		return func() {}
	}
	read := func() map[string]string {
		ctx, cancel := peek(ctx)
		defer cancel()
		rows, _ := s.PluginConfig(ctx, node, name) // without them, the entry has only the requested values
		values := map[string]string{}
		for _, r := range rows {
			values[r.Key] = r.Value
		}
		return values
	}
	old := read()
	return func() {
		before, after := map[string]string{}, map[string]string{}
		for _, values := range []map[string]string{read(), settings} {
			for key, value := range values {
				was, known := old[key]
				if value != was {
					after[key] = s.shownValue(key, value)
				}
				if value != was && known {
					before[key] = s.shownValue(key, was)
				}
			}
		}
		audit.Target(ctx, onNodeName("plugin "+plugins.BareName(name), node))
		audit.Change(ctx, before, after)
	}
}
