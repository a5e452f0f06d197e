package emq

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// otherPlugins maps the EMQ plugins and modules that have another name in Lacewing, or have no keys by which pluginsOf
// could find them.
var otherPlugins = map[string][]string{
	"auth_mnesia": {"auth_clientid", "auth_username"}, "prometheus": {"statsd"}, "plugin_template": {"plugin_template"},
	"mod_retainer": {"retainer"}, "mod_delayed": {"delayed_publish"}, "modules": {"modules"},
	"mod_presence": {"modules"}, "mod_subscription": {"modules"}, "mod_rewrite": {"modules"},
}

// equivalentPlugins returns the Lacewing plugins that replace an EMQ plugin.
func (r *reader) equivalentPlugins(name string) []string {
	if r.plugins[name] {
		return []string{name}
	}
	return otherPlugins[name]
}

// markLoaded records plugins that EMQ has loaded.
func (r *reader) markLoaded(names ...string) {
	r.listed = true
	for _, name := range names {
		r.loaded = append(r.loaded, plugins.BareName(name))
	}
}

// readPluginLists reads the files loaded_plugins and loaded_modules, if they exist.
func (r *reader) readPluginLists(pluginList, moduleList string) {
	if names, ok := r.readNameList(pluginList); ok {
		r.markLoaded(names...)
	}
	if names, ok := r.readNameList(moduleList); ok {
		r.markModules(names)
	}
}

// markModules records the modules that EMQX 4 has loaded.
func (r *reader) markModules(names []string) {
	r.major, r.modulesListed, r.noRuleFile = 4, true, !slices.Contains(names, "emqx_mod_acl_internal")
	if !slices.Contains(names, "emqx_mod_presence") {
		r.setDefault("module.presence", "off")
	}
	for _, name := range names {
		if name != "emqx_mod_acl_internal" {
			r.loaded = append(r.loaded, plugins.BareName(name))
		}
	}
}

func (r *reader) readNameList(path string) ([]string, bool) {
	if !exists(path) || r.used[path] {
		return nil, false
	}
	text, err := readText(r.markUsed(path), maxFile)
	if err != nil {
		r.reportUnreadable(filepath.Base(path), err)
		r.noteLostAuth(filepath.Base(path))
	}
	return config.Listed(text), err == nil
}

func (r *reader) finishPlugins() {
	configured := map[string]bool{}
	for _, o := range r.all {
		for _, key := range slices.Concat(sorted(o.Settings), sorted(o.Files)) {
			k, _, _ := r.table.Lookup(key)
			configured[k.Plugin] = true
		}
	}
	seen := map[string]bool{}
	for _, name := range r.loaded {
		if !seen[name] {
			r.addPlugin(name, configured[name])
		}
		seen[name] = true
	}
	if !r.anySource(hasPluginList) {
		for _, u := range r.Users {
			if !slices.Contains(r.Plugins, u.Plugin) {
				r.Plugins = append(r.Plugins, u.Plugin)
				r.list(inventory.Plugins, u.Plugin, changed("loaded, because the source has users for it", "unload it if the old broker does not use it"))
			}
		}
	}
	// These logins can work with any username, which the old broker has trusted.
	if slices.Contains(r.Plugins, "auth_clientid") || slices.Contains(r.Plugins, "auth_jwt") {
		r.setDefault("mqtt.trust_usernames", "on")
	}
	// EMQX 4 passes a client that has no username on to the next plugin.
	for plugin, key := range map[string]string{"auth_username": "auth.user.anonymous", "auth_clientid": "auth.client.anonymous"} {
		if r.major == 4 && slices.Contains(r.Plugins, plugin) {
			r.setDefault(key, "ignore")
		}
	}
	// It also has one table for both kinds of login, and accepts either password.
	if r.major == 4 && slices.Contains(r.Plugins, "auth_username") && slices.Contains(r.Plugins, "auth_clientid") && !r.isLoaded("auth_username") {
		r.setDefault("auth.user.or_clientid", "on")
		r.setDefault("auth.client.or_username", "on")
	}
}

func (r *reader) addPlugin(name string, configured bool) {
	ours, f := r.equivalentPlugins(name), whole
	switch {
	case name == "rule_engine":
		r.list(inventory.Plugins, name, left("a node's rule engine is always active", ""))
		return
	case ours == nil:
		r.unsupportedPlugin(name)
		return
	case name == "auth_jwt" && !r.anySource(hasJWTSecret):
		f = changed("this source does not include the JWT secret", withEtc).asMissing()
		r.noteLostAuth(name)
	case name == "lua_hook":
		r.setDefault("lua_hook.on_error", "continue")
		f = changed("Lua scripts are not migrated, and they may reject clients or messages", "copy the scripts to lua_hook.dir on each node")
		f.open = true
	case ours[0] == "modules" && name != "modules":
		r.setDefault("module."+strings.TrimPrefix(name, "mod_"), "on")
	case ours[0] != name:
		f = changed("replaced by "+strings.Join(ours, " and "), "")
	case !configured && name != "auth_username" && name != "auth_clientid" && (plugins.Protects(name) || name == "web_hook"):
		f = changed("this source does not include the plugin's settings", withEtc).asMissing()
		if name != "web_hook" {
			r.noteLostAuth(name)
		}
	}
	r.list(inventory.Plugins, name, f)
	for _, name := range ours {
		if !slices.Contains(r.Plugins, name) {
			r.Plugins = append(r.Plugins, name)
		}
	}
}

func hasJWTSecret(r *reader) bool {
	return r.Settings["auth.jwt.secret"]+r.Settings["auth.jwt.jwks"] != "" || r.Files["auth.jwt.pubkey"] != nil
}

func (r *reader) unsupportedPlugin(name string) {
	hooks := name == "exhook" || name == "extension_hook" // calls an external program, which may make any decision
	switch {
	case plugins.Protects(name) || hooks:
		r.list(inventory.Plugins, name, missing("Lacewing does not have this authentication or authorization plugin", "choose an equivalent from docs/guides/authentication.md"))
		r.noteLostAuth(name)
		if strings.Contains(name, "acl") || hooks {
			r.noteLostACL(name)
		}
	default:
		r.list(inventory.Plugins, name, left("Lacewing does not have this plugin", ""))
	}
}

func pluginsOf(table *config.Table) map[string]bool {
	names := map[string]bool{}
	for _, k := range table.Keys() {
		names[k.Plugin] = k.Plugin != ""
	}
	return names
}
