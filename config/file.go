package config

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// Size limits of a configuration file, in bytes.
const (
	maxFile = 4 << 20
	maxLine = 64 << 10
)

// line is one "key = value" line of a file.
type line struct {
	n          int
	key, value string
	fault      string // set if the line is malformed
}

// readFile reads a configuration file. For an EMQ main file, it also reads the plugin files that belong to it.
func (l *loader) readFile(path string) {
	lines, ok := l.readLines(path)
	if !ok {
		return
	}
	release, shipped := releaseOf(path, lines)
	l.release = release
	l.putAll(path, lines)
	if release != Own {
		l.emqRelease, l.emqSource, l.hasEMQFile = release, path, true
		l.readPluginFiles(path, lines)
	}
	if shipped {
		l.disableUnlistedListeners(path)
	}
	l.release = Own
}

func (l *loader) putAll(path string, lines []line) {
	seen := map[string]int{}
	for _, s := range lines {
		source := fmt.Sprintf("%s:%d", path, s.n)
		if s.fault != "" {
			l.fault(source, "", "%s", s.fault)
			continue
		}
		if before := seen[s.key]; before > 0 {
			l.notices = append(l.notices, fmt.Sprintf("%s: %s is also set on line %d; the later value applies", source, keyPart(s.key), before))
		}
		seen[s.key] = s.n
		l.put(OriginFile, source, s.key, s.value)
	}
}

// readLines parses a file of "key = value" lines. A line that begins with # is a comment. Elsewhere # is part of the
// value, because topic filters contain it.
func (l *loader) readLines(path string) (out []line, ok bool) {
	text, err := l.texts.read(path)
	if err != nil {
		l.fault(path, "", "%v", err)
		return nil, false
	}
	n := 0
	for s := range strings.SplitSeq(text, "\n") {
		n++
		s = strings.TrimSpace(s)
		if s == "" || s[0] == '#' || strings.HasPrefix(s, "{{") { // {{ marks a placeholder of EMQ's build
			continue
		}
		key, val, ok := strings.Cut(s, "=")
		one := line{n: n, key: strings.TrimSpace(key), value: val}
		switch {
		case len(s) > maxLine:
			one = line{n: n, fault: fmt.Sprintf("the line is longer than %d bytes", maxLine)}
		case !utf8.ValidString(s):
			one = line{n: n, fault: "the line is not valid UTF-8"}
		case !ok && slices.Contains(mosquittoOptions, strings.Fields(s)[0]):
			one = line{n: n, fault: "expected key = value; lacewing migrate reads mosquitto's configuration files"}
		case !ok && strings.HasSuffix(s, "{"):
			one = line{n: n, fault: "expected key = value; a HOCON file of EMQX 5 must be named emqx.conf"}
		case !ok:
			one = line{n: n, fault: "expected key = value"}
		}
		out = append(out, one)
	}
	return out, true
}

// A textCache has the results of readText by path. A nil cache reads a file each time.
type textCache map[string]func() (string, error)

func (c textCache) read(path string) (string, error) {
	if c == nil {
		return readText(path)
	}
	if c[path] == nil {
		c[path] = sync.OnceValues(func() (string, error) { return readText(path) })
	}
	return c[path]()
}

// readText reads a file of at most maxFile bytes.
func readText(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", FileError(err)
	}
	defer f.Close() // opened for reading only
	b, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	switch {
	case err != nil:
		return "", FileError(err)
	case len(b) > maxFile:
		return "", fmt.Errorf("the file is larger than %d bytes", maxFile)
	}
	return Text(b)
}

// readPluginFiles reads the plugin configuration files and the list of loaded plugins that belong to an EMQ main file.
func (l *loader) readPluginFiles(main string, lines []line) {
	dir, list := filepath.Join(filepath.Dir(main), "plugins"), ""
	for _, s := range lines {
		at := platform.Replace(strings.TrimSpace(s.value))
		switch s.key {
		case "plugins.etc_dir", "mqtt.plugins.etc_dir":
			if found := locate(at, main, ""); found != "" {
				dir = found
			}
		case "plugins.loaded_file", "mqtt.plugins.loaded_file":
			list = locate(at, main, "")
		}
	}
	// Skipping an unreadable directory would silently drop the authentication settings in it.
	entries, err := os.ReadDir(dir)
	if err != nil && !IsAbsent(dir, err) {
		l.fault(dir, "", "cannot read the plugin directory: %v", FileError(err))
	}
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) != ".conf" {
			continue
		}
		f := filepath.Join(dir, entry.Name())
		if lines, ok := l.readLines(f); ok {
			l.putAll(f, slices.DeleteFunc(lines, func(s line) bool { return s.fault == "" && l.skipUnknownPluginKey(s.key) }))
		}
	}
	if list == "" {
		list = locate("data/loaded_plugins", main, "")
	}
	if _, set := l.set["plugins.loaded"]; set || list == "" {
		return
	}
	text, err := readText(list)
	if err != nil {
		l.fault(list, "", "%v", err)
		return
	}
	l.put(OriginFile, list, "plugins.loaded", parseLoadedPlugins(text))
}

// skipUnknownPluginKey reports whether name belongs to a plugin that Lacewing does not have, and if so records it as
// ignored. An unknown key beside known ones is probably misspelled, so it is not skipped.
func (l *loader) skipUnknownPluginKey(name string) bool {
	if _, ok := l.find(name); ok || isIgnoredEMQKey(name, l.release) {
		return false
	}
	family := strings.Split(name, ".")
	family = family[:max(1, len(family)-1)]
	for _, k := range l.table.keys {
		levels := strings.Split(k.Name, ".")
		if len(levels) >= len(family) && slices.EqualFunc(family, levels[:len(family)], func(a, b string) bool { return a == b || b[0] == '$' }) {
			return false
		}
	}
	l.ignored = append(l.ignored, keyPart(name))
	return true
}

// parseLoadedPlugins converts EMQ's loaded_plugins file to a comma-separated list. Each line of the file is an Erlang
// term: a name, {name, true} or {name, false}.
func parseLoadedPlugins(text string) string {
	var names []string
	for term := range strings.SplitSeq(text, "\n") {
		term, _, _ = strings.Cut(term, "%")
		words := pluginWords(term)
		if len(words) == 2 && words[1] == "false" {
			continue
		}
		for _, w := range words {
			if w != "true" {
				names = append(names, w)
			}
		}
	}
	return strings.Join(names, ",")
}

func pluginWords(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r != '_' && !unicode.IsLetter(r) && !unicode.IsDigit(r) })
}

// pluginNames checks that every item of a list could be a plugin name.
func pluginNames(text string) error {
	for _, name := range splitList(text) {
		if words := pluginWords(strings.ReplaceAll(name, "-", "_")); len(words) != 1 || len(words[0]) != len(name) {
			return fmt.Errorf("contains %q, which is not a valid plugin name", name)
		}
	}
	return nil
}

// LoadedPlugins returns the names in plugins.loaded as they were written. given is false if the key is not set.
func (c *Config) LoadedPlugins() (names []string, given bool) {
	e, ok := c.set["plugins.loaded"]
	return pluginWords(e.value.raw), ok
}

// ListsPlugin reports whether plugins.loaded names a plugin, with or without EMQ's prefix.
func (c *Config) ListsPlugin(name string) bool { return c.set["plugins.loaded"].listsPlugin(name) }

func (e entry) listsPlugin(name string) bool {
	return slices.ContainsFunc(pluginWords(e.value.raw), func(word string) bool { return plainApp(word) == name })
}

// File returns the path of the loaded configuration file, or "". With [LoadOptions.Brought], this may be a main file
// that does not exist but whose directory was read.
func (c *Config) File() string { return c.file }

// Path returns the path of the file that a String key names. A relative name is looked up beside the configuration
// file, in the parent of its directory (EMQ's files refer to etc/acl.conf), in the working directory, and in the data
// directory. If the file is not found, the name is returned unchanged. A place that cannot be examined ends the search, so that
// reading the result fails.
func (c *Config) Path(key string) string {
	e := c.must(key, String)
	name := e.value.raw
	if name == "" || filepath.IsAbs(name) {
		return name
	}
	if e.origin != OriginFile && e.origin != OriginDefault && mayExist(name) { // a flag or variable is relative to the working directory first
		return name
	}
	if found := locate(name, c.file, c.String("node.data_dir")); found != "" {
		return found
	}
	return name
}

// locate finds a file or directory in the places that [Config.Path] describes. It returns "" if there is none.
func locate(name, main, data string) string {
	if filepath.IsAbs(name) {
		if !mayExist(name) {
			return ""
		}
		return name
	}
	var places []string
	if main != "" {
		dir := filepath.Dir(main)
		places = append(places, filepath.Join(dir, name))
		if abs, err := filepath.Abs(dir); err == nil && filepath.Base(abs) == "etc" {
			places = append(places, filepath.Join(dir, "..", name))
		}
		if rest, ok := strings.CutPrefix(filepath.ToSlash(filepath.Clean(name)), "etc/"); ok {
			places = append(places, filepath.Join(dir, rest))
		}
	}
	places = append(places, name)
	if data != "" {
		places = append(places, filepath.Join(data, name))
	}
	for _, p := range places {
		if mayExist(p) {
			return p
		}
	}
	return ""
}

// mosquittoOptions are options of which nearly every mosquitto.conf has one.
var mosquittoOptions = []string{"listener", "allow_anonymous", "persistence", "password_file", "include_dir"}
