package plugins

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
)

// TestListed starts what plugins.loaded says, until somebody switches a plugin.
func TestListed(t *testing.T) {
	all := []string{"auth_username", "dashboard", "management", "modules", "recon", "retainer"}
	byDefault := []string{"dashboard", "management", "modules", "retainer"}
	table, err := config.NewTable([]config.Key{{Name: "plugins.loaded", Type: config.String, Doc: "List."}})
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		list     string // with = before it where it is given
		switched map[string]bool
		want     []string
		lacks    []string
	}{
		{"", nil, byDefault, nil},
		{"=emqx_recon, emqx_auth_username", nil, []string{"auth_username", "management", "modules", "recon"}, nil},
		{"=emq_recon,emq_dashboard", nil, []string{"dashboard", "management", "recon"}, nil},
		{"=emq_mod_presence,emq_mod_retainer", nil, []string{"management", "modules", "retainer"}, nil},
		{"=recon,auth_mysql,plant", nil, []string{"management", "modules", "recon"}, []string{"auth_mysql", "plant"}},
		{"=recon,auth_mysql", map[string]bool{"recon": false, "retainer": true, "auth_mysql": false}, []string{"management", "modules", "retainer"}, nil},
		{"=", nil, []string{"management", "modules"}, nil},
	} {
		var set []string
		if tc.list != "" {
			set = []string{"plugins.loaded" + tc.list}
		}
		cfg, err := config.Load(table, config.LoadOptions{Set: set})
		if err != nil {
			t.Fatal(err)
		}
		states := &memory{base: cfg, now: cfg, active: map[string]bool{}}
		maps.Copy(states.active, tc.switched)
		var descriptors []Descriptor
		for _, name := range all {
			descriptors = append(descriptors, Descriptor{Name: name, Default: slices.Contains(byDefault, name), New: func() Plugin { return idle{} }})
		}
		var lacks []string
		s := NewSet(Options{Logger: slog.New(slog.DiscardHandler), States: states, Lacking: func(names []string) { lacks = names }}, descriptors...)
		if err := s.Start(context.Background()); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, row := range s.List() {
			if row.Active {
				got = append(got, row.Name)
			}
		}
		if !slices.Equal(got, tc.want) || !slices.Equal(lacks, tc.lacks) {
			t.Errorf("%q: got %q without %q, want %q without %q", tc.list, got, lacks, tc.want, tc.lacks)
		}
		// What does not exist is taken off the list as if it did.
		for _, name := range tc.lacks {
			wantError(t, s.Unload(context.Background(), "emqx_"+name), nil)
		}
		if len(lacks) > 0 {
			t.Errorf("%q: after unloading them: still without %q", tc.list, lacks)
		}
	}
}

type idle struct{}

func (idle) Start(context.Context, Env) error { return nil }
func (idle) Stop(context.Context) error       { return nil }
