package emq

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

func isMasked(s string) bool { return strings.Contains(s, "****") }

// settings reads the plugins of all nodes, and the settings that the v2 and v3 APIs report.
func (f *fetcher) settings(ctx context.Context) {
	shown := map[settingKey]string{}
	for _, node := range f.nodes {
		path := "nodes/" + node + "/plugins"
		all, ok := f.array(ctx, inventory.Plugins, path)
		f.listed = f.listed || ok
		if !ok {
			f.noteLostAuth("GET " + path)
		}
		for _, p := range all {
			if !p.is("active") {
				continue
			}
			name := p.text("name")
			f.markLoaded(name)
			if bare := plugins.BareName(name); f.major < 4 && f.plugins[bare] && bare != "rule_engine" {
				f.readSettings(ctx, "nodes/"+node+"/plugin_configs/"+url.PathEscape(name), "GET plugin_configs", shown)
			}
		}
		if f.major < 4 {
			f.readSettings(ctx, "nodes/"+node+"/configs", hotConfigs, shown)
		} else {
			f.modules(ctx, node)
		}
	}
	if f.major < 4 {
		f.compat()
	}
	if f.major == 3 && f.items {
		f.setDefault("management.v3_dialect", "items")
	}
	if slices.Contains(f.loaded, "rule_engine") {
		f.sqlRules, _ = f.array(ctx, inventory.SQLRules, "rules")
		f.resources, _ = f.array(ctx, inventory.Sinks, "resources")
	}
}

// modules reads the active modules of a node. EMQX 4.0 does not have that call, and configures modules with keys.
func (f *fetcher) modules(ctx context.Context, node string) {
	path := "nodes/" + node + "/modules"
	all, _, err := f.api.array(ctx, path)
	if errors.Is(err, status(http.StatusNotFound)) || !f.checkCall(inventory.Plugins, path, err) {
		return
	}
	var active []string
	for _, m := range all {
		if m.is("active") {
			active = append(active, m.text("name"))
		}
	}
	f.markModules(active)
}

const hotConfigs = "GET configs"

type settingKey struct{ source, name string }

// readSettings adds the settings that one API call returns. before holds the values from other nodes, of which the
// first takes precedence.
func (f *fetcher) readSettings(ctx context.Context, path, source string, before map[settingKey]string) {
	rows, _, err := f.api.array(ctx, path)
	if source == hotConfigs && errors.Is(err, status(http.StatusInternalServerError)) {
		f.count(inventory.Settings, source, 0, elsewhere("a cluster of EMQ X 3 answers this call with an error, so settings that were changed at runtime are not migrated", withEtc))
		return
	}
	f.checkCall(inventory.Settings, path, err)
	for _, o := range rows {
		name, text := o.text("key"), o.optional("value")
		if was, ok := before[settingKey{source, name}]; ok {
			if was != text && !ownKey().MatchString(name) {
				f.list(inventory.Settings, name, left("the nodes have different values; the first node's value is migrated", "check which value is correct"))
			}
			continue
		}
		before[settingKey{source, name}] = text
		switch {
		case text == "": // not set
		case isMasked(text):
			f.list(inventory.Settings, name, elsewhere("the API masks these secrets", withEtc))
		default:
			f.set(source, name, text, source == hotConfigs)
		}
	}
}
