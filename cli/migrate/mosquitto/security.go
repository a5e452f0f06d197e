package mosquitto

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
)

// authConfig lists the files that authenticate and authorize the clients of a listener.
type authConfig struct {
	passwords, acl, dynsec string // file names
	unknown                bool   // a plugin or file that cannot be read also takes part
}

func (g authConfig) hasLogins() bool { return g.passwords != "" || g.dynsec != "" || g.unknown }
func (g authConfig) hasRules() bool  { return g.acl != "" || g.dynsec != "" || g.unknown }

// join merges another listener's authConfig into g. It reports false if that listener has different users or rules.
func (g *authConfig) join(o authConfig) bool {
	plugins := g.dynsec == o.dynsec && g.unknown == o.unknown
	if g.hasLogins() && o.hasLogins() && (!plugins || g.passwords != o.passwords) || g.hasRules() && o.hasRules() && (!plugins || g.acl != o.acl) {
		return false
	}
	*g = authConfig{cmp.Or(g.passwords, o.passwords), cmp.Or(g.acl, o.acl), cmp.Or(g.dynsec, o.dynsec), g.unknown || o.unknown}
	return true
}

// security reads the users and access rules. A node has only one set of users, which comes from the first listeners that
// have any. So do the rules, except that a start gives a listener with another ACL file the rules of that file.
func (r *reader) security() {
	if r.conf.perListener && r.start == nil {
		r.changed(inventory.Settings, "per_listener_settings", 1, "becomes zones; a user who has a password must send it on every listener", "")
	}
	r.resolveAuth()
	var g authConfig
	anonymous := false
	for _, l := range r.conf.listeners {
		common := l.authConfig
		hasOwnRules := r.start != nil && g.acl != "" && l.acl != "" && l.acl != g.acl && l.dynsec == ""
		if hasOwnRules {
			common.acl = g.acl
		}
		if l.conflicting = !g.join(common); hasOwnRules && !l.conflicting {
			l.policy = newPolicy()
		}
		anonymous = anonymous || !l.conflicting && l.policy == nil && l.hasRules() && l.anonymous && l.identity() == ""
	}
	if g.hasRules() {
		r.policy = newPolicy()
		r.policy.partial = g.unknown
	}
	if text, ok := r.readAuthFile(inventory.Rules, g.acl); ok {
		r.aclFile(r.policy, g.acl, text)
	}
	for _, l := range r.conf.listeners {
		if l.policy == nil {
			continue
		}
		if text, ok := r.readAuthFile(inventory.Rules, l.acl); ok {
			r.aclFile(l.policy, l.acl, text)
			r.policy.partial = r.policy.partial || l.policy.partial
		}
	}
	if text, ok := r.readAuthFile(inventory.Rules, g.dynsec); ok {
		if err := r.dynsec(g.dynsec, text); err != nil {
			r.policy.partial = true
			r.unreadable(inventory.Rules, g.dynsec, err)
		}
	}
	if text, ok := r.readAuthFile(inventory.Users, g.passwords); ok {
		r.passwords(g.passwords, text)
	}
	if r.start != nil {
		r.start.Mosquitto.PasswordFile, r.start.Mosquitto.ACLFile = r.nameFiles(g.passwords, g.dynsec), r.nameFiles(g.acl, g.dynsec)
		r.start.Mosquitto.CiteRule = r.citations.cite
	}
	if g.acl != "" && g.dynsec != "" {
		r.changed(inventory.Rules, g.acl, 0, "applies only to users that are not defined in dynamic security", "")
	}
	if g.passwords != "" || g.dynsec != "" {
		r.enablePasswordAuth()
	}
	r.rules(anonymous)
}

// readAuthFile reads a password or rule file, if one is configured.
func (r *reader) readAuthFile(kind inventory.Kind, name string) (string, bool) {
	if name == "" {
		return "", false
	}
	text, err := readText(r.locate(name))
	r.noteInput(r.locate(name))
	if r.start != nil {
		r.start.sources.AddFile(r.locate(name), text)
	}
	if err != nil {
		r.unreadable(kind, name, err)
		if kind == inventory.Rules {
			r.policy.partial = true
		}
	}
	return text, err == nil
}

// enablePasswordAuth makes the node check passwords, unless all listeners identify clients by certificate.
func (r *reader) enablePasswordAuth() {
	if !slices.ContainsFunc(r.conf.listeners, func(l *listener) bool { return l.identity() == "" }) {
		return
	}
	r.usePasswords()
	r.set("empty passwords", "auth.user.empty_password", "refuse")
	if slices.ContainsFunc(r.conf.listeners, func(l *listener) bool { return l.anonymous }) {
		r.set("allow_anonymous", "auth.user.anonymous", "ignore")
	} else {
		r.set("allow_anonymous", "auth.user.anonymous", "refuse")
	}
	switch {
	case !slices.ContainsFunc(r.conf.listeners, func(l *listener) bool { return l.anonymous && l.hasLogins() && !l.conflicting }):
		r.set("password_file", "auth.user.unknown", "ignore")
	case r.start == nil && slices.ContainsFunc(r.conf.listeners, func(l *listener) bool { return l.anonymous && !l.hasLogins() }):
		r.setApproximate("password_file", "auth.user.unknown", "refuse", "an unknown username is rejected on every listener, even on one that has no password_file")
	default:
		r.set("password_file", "auth.user.unknown", "refuse")
	}
}

func (r *reader) usePasswords() {
	if !slices.Contains(r.inv.Plugins, authPlugin) {
		r.inv.Plugins = append(r.inv.Plugins, authPlugin)
	}
}

// resolveAuth determines each listener's authConfig, and whether it allows anonymous clients.
func (r *reader) resolveAuth() {
	c := &r.conf
	plugins := make([]authConfig, len(c.plugins))
	for i, p := range c.plugins {
		plugins[i] = r.plugin(p)
	}
	for _, l := range c.listeners {
		s := c.global
		if c.perListener {
			s = l.section
		}
		l.authConfig = authConfig{passwords: s.value("password_file"), acl: s.value("acl_file"), unknown: c.partial}
		used := l.all("plugin_use")
		for i, p := range c.plugins {
			if p.name == "" && (p.owner == nil || p.owner == cmp.Or(l.origin, l)) || slices.ContainsFunc(used, func(o *option) bool { return o.value == p.name }) {
				l.addPlugin(plugins[i])
			}
		}
		l.anonymous = s.flag("allow_anonymous", c.localOnly && !l.hasLogins())
		for _, o := range s.all("allow_anonymous") {
			l.anonymousAt = o.place
		}
		for _, o := range l.section { // with per_listener_settings, both options set the same value
			if o.name == "allow_anonymous" || o.name == "listener_allow_anonymous" {
				l.anonymous, l.anonymousAt = section{o}.flag(o.name, false), o.place
			}
		}
		l.anonymous = l.anonymous && !l.unknown
		if !l.anonymous && !l.hasLogins() && l.identity() == "" {
			r.changed(inventory.Settings, "logins at "+l.label(), 1, "the listener has neither passwords nor allow_anonymous true, so anonymous clients are rejected, as in mosquitto 2.0 and later",
				"if mosquitto 1.x accepted all clients, add allow_anonymous true and run the plan again")
		}
	}
}

// addPlugin adds a plugin's files to g. The combined effect of two files of the same type is unknown.
func (g *authConfig) addPlugin(p authConfig) {
	one := func(a, b string) string {
		g.unknown = g.unknown || a != "" && b != "" && a != b
		return cmp.Or(a, b)
	}
	g.passwords, g.acl, g.dynsec = one(g.passwords, p.passwords), one(g.acl, p.acl), one(g.dynsec, p.dynsec)
	g.unknown = g.unknown || p.unknown
}

// plugin adds a row for a plugin, and returns the files by which it authenticates and authorizes clients.
func (r *reader) plugin(p *plugin) (g authConfig) {
	name := path.Base(strings.ReplaceAll(p.path, `\`, "/"))
	switch strings.TrimSuffix(name, path.Ext(name)) {
	case "mosquitto_dynamic_security":
		g.dynsec = p.value("plugin_opt_config_file")
	case "mosquitto_password_file":
		g.passwords = p.value("plugin_opt_password_file")
	case "mosquitto_acl_file":
		g.acl = p.value("plugin_opt_acl_file")
	case "go-auth":
		r.goAuth(p)
	case "mosquitto_persist_sqlite":
		r.missing(inventory.Other, name, 1, "sessions, queues and retained messages in SQLite are not read",
			"move the queues with adopt.from, and the retained messages with a bridge")
		return g
	case "mosquitto_sparkplug_aware":
		r.left(inventory.Plugins, name, 1, "Lacewing has its own plugin for birth certificates", "lacewing ctl plugins load sparkplug --all-nodes")
		return g
	}
	if g == (authConfig{}) {
		r.missing(inventory.Plugins, name, 1, "mosquitto plugins do not run in Lacewing, and this one may authenticate or authorize clients",
			"set up an equivalent Lacewing plugin; if this plugin does not control access, use a copy of the configuration without it")
		return authConfig{unknown: true}
	}
	if r.start == nil {
		r.changed(inventory.Plugins, name, 1, "the plugin's file is imported; afterwards, manage users with lacewing ctl and rules in acl.conf", "")
	}
	return g
}
