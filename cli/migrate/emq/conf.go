package emq

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// line is one setting in a configuration file. name is empty if the line is malformed.
type line struct {
	file       string
	n          int
	name, text string
}

var (
	keyName = lazyregexp.New(`^[a-z][a-z0-9]*[._][^\s=]{1,200}$`)
	// emqx5Syntax matches sections and keys that occur only in EMQX 5 files.
	emqx5Syntax = lazyregexp.New(`(?m)^\s*("?(node|cluster|dashboard|authorization|mqtt|listeners|retainer|log|rule_engine|api_key)"?\s*[=:]?\s*\{|listeners\.(tcp|ssl|ws|wss)\b|` +
		`authentication\b|authorization\.|api_key\.|node\.data_dir\s*[=:]\s*"|cluster\.discovery_strategy|dashboard\.(listeners\.|default_(username|password))|include\s+(required\()?")`)
	emqx4Keys = lazyregexp.New(`^(modules\.loaded_file|node\.backtrace_depth|alarm\.|auth\.mnesia\.|management\.default_application\.)|\.strict_mode$`)
	emq2Keys  = lazyregexp.New(`^mqtt\.(plugins|listener|client|broker)\.`)
)

// The keys that name the lists of loaded plugins and modules.
const (
	pluginListKey = "plugins.loaded_file"
	moduleListKey = "modules.loaded_file"
)

// readConfiguration reads the main file, if there is one, and the plugin and ACL files that belong to it. data is the
// data directory, or empty if that is unknown.
func (r *reader) readConfiguration(etc, main, data string) (err error) {
	r.etc = etc
	var lines []line
	if main != "" {
		if lines, err = r.readLines(main); err == nil && !slices.ContainsFunc(lines, r.isKnownKey) {
			err = errNoEMQ
		}
		if err != nil {
			r.etc = ""
			return err
		}
	}
	at := map[string]string{}
	for _, l := range lines {
		at[strings.TrimPrefix(l.name, "mqtt.")] = l.text
	}
	files := entries(cmp.Or(r.locate(at["plugins.etc_dir"]), filepath.Join(etc, "plugins")))
	r.major = majorOf(append([]string{main}, files...), lines)
	r.setAll(lines)

	find := func(name, key string) string {
		if path := filepath.Join(data, name); data != "" && exists(path) {
			return path
		}
		return cmp.Or(r.locate(at[key]), r.locate("data/"+name), r.locate(name))
	}
	r.hints[pluginListKey], r.hints[moduleListKey] = at[pluginListKey], at[moduleListKey]
	r.readPluginLists(find("loaded_plugins", pluginListKey), find("loaded_modules", moduleListKey))
	for _, path := range files {
		if isPluginFile(path) {
			r.readPluginFile(path)
		}
	}
	r.readRuleFile()
	if at[pluginListKey] != "" || at["plugins.etc_dir"] != "" {
		r.disableUnlistedListeners()
		// This is a complete configuration, so EMQ's restrictive defaults apply to keys that it does not set.
		r.setDefault("mqtt.allow_anonymous", "false")
		if r.major > 2 {
			r.setDefault("mqtt.acl_nomatch", "deny")
		}
		r.setDefault("mqtt.acl_nomatch", "allow")
		r.Complete = true
		r.restrictInternalZone()
	}
	r.compat()
	return nil
}

func (r *reader) isKnownKey(l line) bool {
	_, _, err := r.table.Translate(config.Release3, l.name, l.text, false)
	_, _, of4 := lookup4(l.name)
	return of4 || !errors.Is(err, config.ErrUnknownKey)
}

// majorOf detects EMQ's major version from the keys, or failing that from the file names.
func majorOf(files []string, lines []line) int {
	has := func(keys *regexp.Regexp) bool {
		return slices.ContainsFunc(lines, func(l line) bool { return keys.MatchString(l.name) })
	}
	named := func(prefix string) bool {
		return slices.ContainsFunc(files, func(f string) bool { return strings.HasPrefix(filepath.Base(f), prefix) })
	}
	switch {
	case has(emqx4Keys()), named("emqx_auth_mnesia"):
		return 4
	case !named("emqx") && (has(emq2Keys()) || named("emq")):
		return 2
	}
	return 3
}

// readLines reads a file and the files that it includes. Each file is read only once.
func (r *reader) readLines(path string) (all []line, err error) {
	text, err := readText(r.markUsed(path), maxFile)
	if err != nil {
		return nil, err
	}
	if emqx5Syntax().MatchString(text[:min(len(text), sniffSize)]) {
		return nil, errEMQX5
	}
	for _, l := range parseLines(filepath.Base(path), text) {
		if l.name != "include" {
			all = append(all, l)
		} else if path := r.locate(l.text); path == "" || !r.used[path] {
			more, err := r.readLines(path)
			if err != nil {
				r.reportUnreadable(l.text, err)
				r.noteLostAuth(l.text)
			}
			all = append(all, more...)
		}
	}
	return all, nil
}

func parseLines(file, text string) (all []line) {
	for i, s := range strings.Split(text, "\n") {
		if s = strings.TrimSpace(s); s == "" || s[0] == '#' || strings.HasPrefix(s, "{{") {
			continue
		}
		l := line{file: file, n: i + 1, text: s}
		name, value, ok := strings.Cut(s, "=")
		if name = strings.TrimSpace(name); ok && keyName().MatchString(name) && utf8.ValidString(s) {
			l.name, l.text = name, strings.TrimSpace(value)
		} else if path, ok := strings.CutPrefix(s, "include "); ok {
			l.name, l.text = "include", strings.Trim(path, ` "`)
		}
		all = append(all, l)
	}
	return all
}

func (r *reader) setAll(lines []line) {
	for _, l := range lines {
		if l.name != "" {
			r.set(l.file, l.name, l.text, false)
			continue
		}
		index := fmt.Sprintf("%s:%d", l.file, l.n)
		r.list(inventory.Settings, index, missing("the line is not key = value in UTF-8", "fix the line and run the plan again"))
		if strings.Contains(strings.ToLower(l.text), "anonymous") || strings.HasPrefix(l.text, "auth.") {
			r.noteLostAuth(index)
		}
	}
}

// readPluginFile reads a plugin's configuration file, unless the plugin is known not to be loaded.
func (r *reader) readPluginFile(path string) {
	name := plugins.BareName(strings.TrimSuffix(filepath.Base(r.markUsed(path)), ".conf"))
	switch {
	case r.listed && !slices.Contains(r.loaded, name):
		r.list(inventory.Other, name, left("configuration of plugins that are not loaded", ""))
	case r.equivalentPlugins(name) == nil:
		r.list(inventory.Other, name, left("configuration of plugins that Lacewing does not have", ""))
	default:
		lines, err := r.readLines(path)
		if err != nil {
			r.reportUnreadable(filepath.Base(path), err)
		}
		r.setAll(lines)
	}
}

// restrictInternalZone removes the exemptions that Lacewing's zone internal has by default, unless EMQ has them too.
func (r *reader) restrictInternalZone() {
	if r.major == 2 || r.Settings["listener.tcp.internal.zone"] != "internal" {
		r.setDefault("zone.internal.enable_acl", "on")
	}
	r.setDefault("zone.internal.allow_anonymous", r.Settings["mqtt.allow_anonymous"])
}

// disableUnlistedListeners turns off the default listeners that a complete EMQ configuration does not define.
func (r *reader) disableUnlistedListeners() {
	usual := []string{"listener.tcp.external", "listener.tcp.internal", "listener.ssl.external", "listener.ws.external", "listener.wss.external"}
	if !slices.ContainsFunc(sorted(r.Settings), func(key string) bool { return strings.HasPrefix(key, "listener.") }) {
		return
	}
	for _, key := range usual {
		if _, named := r.Settings[key]; !named {
			r.forceSetting(key, "off", changed("listener disabled, because EMQ's configuration does not define it", ""))
		}
	}
}
