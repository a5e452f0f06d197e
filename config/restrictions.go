package config

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/shell"
)

// A restriction ends only when somebody states its end. A value states it if it comes from a command, or from the layer of the lost
// value or a higher one; variables and flags are one layer. A default states nothing, and neither does a lower layer that the loss
// uncovers, or what the translation derives from a setting of EMQX 5 that is missing.

// AcceptLossKey is the key with which an operator accepts a loss that no value can state.
const AcceptLossKey = "node.accept_lost_config"

const pluginListKey = "plugins.loaded"

// Restrictions are the stored form of a [Policy]: the part of it that one layer restricts. A node persists them, so that it notices their loss.
type Restrictions struct {
	Layer   Origin            `json:"-"` // OriginFile, or OriginEnvironment for the variables and flags
	File    string            // the absolute form of [Config.File]
	Layers  []string          `json:",omitempty"` // the files of EMQX 5 that were translated
	Values  map[string]string // by key, with secrets masked
	Plugins []string          // the authentication plugins that the layer loads
	// Users has the plugins whose users the layer states, and for each whether those load it.
	Users map[string]bool `json:",omitempty"`
	// IsMosquitto means that File is a mosquitto.conf, in which a restriction ends by removing its line.
	IsMosquitto bool    `json:",omitempty"`
	Sources     Sources `json:",omitempty"` // of that mosquitto.conf
}

// layer returns the layer of a loaded value, as the rule above counts it.
func (e entry) layer() Origin { return min(e.origin, OriginEnvironment) }

// Restrictions returns what a layer restricts. authPlugins are all authentication plugins that exist.
func (c *Config) Restrictions(layer Origin, authPlugins []string) Restrictions {
	r := Restrictions{Layer: layer, File: absolute(c.file), Layers: c.Translation().Files, Values: map[string]string{}, Users: map[string]bool{}}
	if m := c.Mosquitto(); layer == OriginFile && m != nil {
		r.IsMosquitto, r.Sources = true, m.Sources
	}
	for name, e := range c.base {
		isOfCluster := e.key.Plugin == "" && !e.key.Hot // a node without these keys does not reach its cluster
		if e.layer() == layer && !e.isKept && e.key.isGuardWith(authPlugins) && !isOfCluster && !e.key.IsPermissive(e.value.text()) {
			r.Values[name] = e.shown()
		}
	}
	if _, has := r.Values[ACLFileKey]; has {
		r.Values[ACLFileKey] = absolute(c.Path(ACLFileKey))
	}
	if c.base[pluginListKey].layer() == layer {
		r.Plugins = slices.DeleteFunc(slices.Clone(authPlugins), func(name string) bool { return !c.ListsPlugin(name) })
	}
	if e := c.base[UserImportKey]; e.value.raw != "" && e.layer() == layer && !slices.Contains(r.Plugins, "auth_username") {
		r.Plugins = append(r.Plugins, "auth_username")
	}
	for _, plugin := range UserPlugins() {
		if !c.HasOriginalDefaults() && slices.ContainsFunc(c.userEntries(plugin), func(e entry) bool { return e.layer() == layer }) {
			r.Users[plugin] = c.HasUsersThatLoad(plugin)
		}
	}
	return r
}

func absolute(name string) string {
	if path, err := filepath.Abs(name); err == nil && name != "" {
		return path
	}
	return name
}

// IsEmpty reports whether the layer restricts nothing.
func (r Restrictions) IsEmpty() bool { return len(r.Values)+len(r.Plugins)+len(r.Users) == 0 }

// Runtime is what a node's metadata adds to its loaded configuration.
type Runtime struct {
	Overrides       Overrides
	Running         []string // the plugins that run, or would run
	Unloaded        []string // the plugins that a command has unloaded
	TenantZones     []string
	HasClusterRules bool // they replace the ACL file
}

// A Loss is a restriction whose end nobody has stated.
type Loss struct {
	What       string // "KEY = VALUE", or a phrase
	Layer      Origin
	Key, Value string // the setting that states the end; Key is "" if there is none
}

// LostIn returns the restrictions that have ended in c, which includes the runtime changes, although nobody has stated that.
func (r Restrictions) LostIn(c *Config, runtime Runtime) (losses []Loss) {
	if r.IsMosquitto && c.Mosquitto() != nil {
		return nil
	}
	isStated := func(name string) bool {
		e, isSet := c.base[name]
		return isSet && e.layer() >= r.Layer && e.source != DefaultOfEMQX5 || c.table.isCommanded(runtime.Overrides, name)
	}
	required := Policy{guards: map[string]entry{}}
	for name, text := range r.Values {
		if tg, isKnown := c.table.find(name); isKnown {
			required.guards[name] = statedEntry(tg.key, text)
		}
	}
	for _, w := range (Policy{whole: c}).Weaker(required) {
		now := c.must(w.Key)
		isUnused := w.IsUnused || w.Row.Plugin != "" && !slices.Contains(runtime.Running, w.Row.Plugin)
		if zone := ZoneOf(w.Key); zone != "" {
			isUnused = !slices.Contains(runtime.TenantZones, zone) && !c.hasListenerIn(zone)
		}
		isDefaultSecret := w.Row.Type == SecretT && now.origin == OriginDefault
		isSame := w.Value == w.Required && !isDefaultSecret // the record cannot tell two secrets apart
		if w.Key == ACLFileKey {
			isTranslatedNow := now.content != nil && now.source == w.Required
			isUnused, isSame = runtime.HasClusterRules, isSame || isTranslatedNow || absolute(c.Path(w.Key)) == w.Required
		}
		if isUnused || isSame || isStated(w.Key) {
			continue
		}
		loss := Loss{What: w.Key + " = " + w.Required, Layer: r.Layer}
		if now.canBeStated() {
			loss.Key, loss.Value = w.Key, now.value.raw
		}
		losses = append(losses, loss)
	}
	for _, name := range r.Plugins {
		if !slices.Contains(runtime.Running, name) && !slices.Contains(runtime.Unloaded, name) && !isStated(pluginListKey) {
			losses = append(losses, Loss{"the plugin " + name, r.Layer, pluginListKey, strings.Join(runtime.Running, ",")})
		}
	}
	// A user that is no longer stated is deleted in the whole cluster. If all are gone, the configuration itself may have been lost.
	for _, plugin := range sortedKeys(r.Users) {
		wereInUse := (r.Users[plugin] || slices.Contains(runtime.Running, plugin)) && !slices.Contains(runtime.Unloaded, plugin)
		if wereInUse && len(c.StatedUsers(plugin)) == 0 {
			losses = append(losses, Loss{What: "all configured users of the plugin " + plugin, Layer: r.Layer})
		}
	}
	if r.hadPasswordFile() && !isReadable(c.Path(UserImportKey)) {
		losses = append(losses, Loss{What: "all users of mosquitto's password file", Layer: r.Layer})
	}
	// The rules that EMQX ships take the place of a missing acl.conf, under the same key.
	for _, path := range r.Layers {
		hasVanished := filepath.Base(path) == "acl.conf" && !mayExist(path)
		if r.Layer == OriginFile && hasVanished && c.IsTranslatedFile(ACLFileKey) && !runtime.HasClusterRules {
			losses = append(losses, Loss{What: "the access rules in " + path, Layer: r.Layer})
		}
	}
	return losses
}

// hadPasswordFile reports whether r is of a mosquitto.conf with users. Only its translation sets keys of auth_username in that layer.
func (r Restrictions) hadPasswordFile() bool {
	return r.IsMosquitto && slices.ContainsFunc(sortedKeys(r.Values), func(key string) bool { return strings.HasPrefix(key, "auth.user.") })
}

func isReadable(path string) bool {
	f, err := os.Open(path)
	return err == nil && f.Close() == nil
}

// hasListenerIn reports whether a zone has a listener or a gateway whose address is not off.
func (c *Config) hasListenerIn(zone string) bool {
	return slices.ContainsFunc(c.Values(), func(v Value) bool {
		return strings.HasSuffix(v.Key, ".zone") && v.Text == zone && !c.isOfClosedListener(v.Key)
	})
}

// canBeStated reports whether a value in effect can be shown, and written as it is. A plugin gives a meaning to each of its pattern keys
// that is set, such as a claim, even if that key is empty.
func (e entry) canBeStated() bool {
	if e.value.raw == "" {
		return e.key.Type.mayBeEmpty() && (e.key.Plugin == "" || e.key.wild < 0 || e.key.Type == Access)
	}
	isImportedCopy := e.source == ImportedSource && strings.HasSuffix(e.key.Name, "file") // a node that waits for a restore lacks that file
	return e.content == nil && !isImportedCopy && e.masked(e.value.raw) == e.value.raw
}

// isCommanded reports whether a command has set or reset a key itself, in a way that takes precedence over the loaded configuration.
func (t *Table) isCommanded(o Overrides, name string) bool {
	if k, _, _ := t.Lookup(name); slices.Contains(o.Replaced, k.Plugin) && !slices.Contains(o.FromFile, name) {
		return true
	}
	for _, layer := range []map[string]string{o.Cluster, o.Node} {
		for written, stored := range layer {
			if tg, _ := t.find(written); tg.name == name && !strings.HasSuffix(stored, fallbackMark) {
				return true
			}
		}
	}
	return false
}

// DescribeLosses lists the losses, which are ordered by layer, and the lines that state their end. code is the value of [AcceptLossKey] that accepts all of them.
// was is the record of the configuration file, which may be empty.
func DescribeLosses(losses []Loss, was Restrictions, code string) string {
	var text strings.Builder
	text.WriteString("these restrictions are gone, and no setting states their end:")
	values, isOfFile := map[string]string{}, true
	headings := map[Origin]string{OriginFile: "From the configuration files:", OriginEnvironment: "From variables or flags:"}
	if was.File != "" {
		headings[OriginFile] = "From " + was.File + ", or a file that belongs to it:"
	}
	for i, l := range losses {
		if i == 0 || l.Layer != losses[i-1].Layer {
			text.WriteString("\n  " + headings[l.Layer])
		}
		text.WriteString("\n    " + l.What)
		if l.Key == "" {
			l.Key, l.Value = AcceptLossKey, code
		}
		values[l.Key], isOfFile = l.Value, isOfFile && (l.Layer == OriginFile || l.Key == AcceptLossKey)
	}
	if _, needsCode := values[AcceptLossKey]; needsCode {
		maps.DeleteFunc(values, func(key, _ string) bool { return key != AcceptLossKey })
	}
	if was.IsMosquitto && was.File != "" {
		text.WriteString("\nTo leave mosquitto's files with their users and restrictions, start from all files that this command writes:")
		text.WriteString("\n  lacewing config translate " + shell.Quote(was.File))
	}
	text.WriteString("\nIf that is a mistake, restore them. Otherwise end them explicitly, in one of these ways.")
	form := func(heading string, line func(key, value string) string) {
		text.WriteString("\n  " + heading)
		for _, key := range sortedKeys(values) {
			text.WriteString("\n    " + strings.TrimSpace(line(key, values[key])))
		}
	}
	if isOfFile {
		form("In Lacewing's configuration file:", func(key, value string) string { return key + " = " + value })
	}
	form("As variables:", func(key, value string) string { return variableName(EnvPrefix, key) + "=" + quoteUnlessEmpty(value) })
	form("As flags:", func(key, value string) string { return "--set " + key + "=" + quoteUnlessEmpty(value) })
	if !isOfFile {
		text.WriteString("\n  A file cannot end what a variable or a flag has set. After one start or reload, these lines can go.")
	}
	return text.String()
}

func quoteUnlessEmpty(value string) string {
	if value == "" {
		return ""
	}
	return shell.Quote(value)
}
