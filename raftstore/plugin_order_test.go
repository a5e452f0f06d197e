package raftstore

import (
	"context"
	"maps"
	"slices"
	"testing"
)

// TestPluginLoads loads plugins and looks at their order, over a restart, and at what is
// in the way of it: what nodes have of the same plugins.
func TestPluginLoads(t *testing.T) {
	ctx, s := t.Context(), open(t, Options{})
	load := func(names ...string) {
		t.Helper()
		for _, name := range names {
			if err := s.PutPluginLoad(ctx, name); err != nil {
				t.Fatal(err)
			}
		}
	}
	want := func(when string, names ...string) {
		t.Helper()
		if got := s.View().PluginLoads(); !slices.Equal(got, names) {
			t.Errorf("%s: got %q, want %q", when, got, names)
		}
	}
	want("nothing was loaded")
	load("auth_http", "auth_mysql", "auth_mysql", "auth_http", "auth_ldap")
	want("the latest first", "auth_ldap", "auth_http", "auth_mysql")
	own := []Pair{{"auth.mysql.pool", "9"}}
	if err := s.putLegacyPluginConfig(ctx, s.NodeID(), "auth_mysql", own, nil); err != nil {
		t.Fatal(err)
	}
	if err := s.SetConfig(ctx, Cluster, "auth.mysql.server", "db"); err != nil {
		t.Fatal(err)
	}
	s = reopen(t, s)
	want("after a restart", "auth_ldap", "auth_http", "auth_mysql")
	if got := slices.Collect(maps.Keys(s.View().PluginConfigs(s.NodeID()))); !slices.Equal(got, []string{"auth_mysql"}) {
		t.Errorf("got configurations of %q for the node, want its own alone", got)
	}
	load("auth_mysql")
	want("loaded after the restart", "auth_mysql", "auth_ldap", "auth_http")
}

// putLegacyPluginConfig stores a plugin's whole configuration for a node, as earlier releases do. It removes the node's values for keys.
func (s *Store) putLegacyPluginConfig(ctx context.Context, node, plugin string, pairs []Pair, keys []string) error {
	return s.do(ctx, cmdPluginConfig, pluginConfig{node, plugin, pairs, keys, s.limits.Plugins})
}
