package config

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Bounds of a configuration file, in bytes.
const (
	maxFile = 4 << 20
	maxLine = 64 << 10
)

// line is a setting of a file.
type line struct {
	n          int
	key, value string
	fault      string // why it is none
}

// file reads a configuration file and, of one of EMQ, the folder around it.
func (l *loader) file(path string) {
	lines, ok := l.lines(path)
	if !ok {
		return
	}
	release, shipped := releaseOf(path, lines)
	l.release = release
	l.putAll(path, lines)
	if release != Own {
		l.brought, l.by = release, path
		l.plugins(path, lines)
	}
	if shipped {
		l.unnamed(path)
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
			l.notices = append(l.notices, fmt.Sprintf("%s: %s is also set in line %d; the last one holds", source, s.key, before))
		}
		seen[s.key] = s.n
		l.put(OriginFile, source, s.key, s.value)
	}
}

// lines reads "key = value" lines. A line that begins with # is a comment; # in
// a value belongs to it, as topic filters need it.
func (l *loader) lines(path string) (out []line, ok bool) {
	text, err := readText(path)
	if err != nil {
		l.fault(path, "", "%v", err)
		return nil, false
	}
	n := 0
	for s := range strings.SplitSeq(text, "\n") {
		n++
		if s = strings.TrimSpace(s); s == "" || s[0] == '#' || strings.HasPrefix(s, "{{") { // the last: what a build of EMQ puts in
			continue
		}
		key, val, ok := strings.Cut(s, "=")
		one := line{n: n, key: strings.TrimSpace(key), value: val}
		switch {
		case len(s) > maxLine:
			one = line{n: n, fault: fmt.Sprintf("is longer than %d bytes", maxLine)}
		case !utf8.ValidString(s):
			one = line{n: n, fault: "is not UTF-8"}
		case !ok:
			one = line{n: n, fault: "is not key = value"}
		}
		out = append(out, one)
	}
	return out, true
}

// readText reads a file of at most maxFile bytes.
func readText(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", errors.Unwrap(err)
	}
	defer f.Close() // only read
	b, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	switch {
	case err != nil:
		return "", errors.Unwrap(err)
	case len(b) > maxFile:
		return "", fmt.Errorf("is larger than %d bytes", maxFile)
	}
	return Text(b)
}

// plugins reads what EMQ keeps beside its main file: the files of its plugins, and the
// list of those that are loaded.
func (l *loader) plugins(main string, lines []line) {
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
	files, _ := filepath.Glob(filepath.Join(dir, "*.conf")) // a folder with [ in its name has none
	for _, f := range files {
		if lines, ok := l.lines(f); ok {
			l.putAll(f, slices.DeleteFunc(lines, func(s line) bool { return s.fault == "" && l.strange(s.key) }))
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
	l.put(OriginFile, list, "plugins.loaded", listed(text))
}

// strange tells whether a key is that of a plugin which nobody here knows. It is noted.
func (l *loader) strange(name string) bool {
	if _, ok := l.find(name); ok || meaningless(name, l.release) {
		return false
	}
	family := strings.Split(name, ".")
	family = family[:max(1, len(family)-1)]
	for _, k := range l.table.keys {
		levels := strings.Split(k.Name, ".")
		if len(levels) >= len(family) && slices.EqualFunc(family, levels[:len(family)], func(a, b string) bool { return a == b || b[0] == '$' }) {
			return false // a typing error
		}
	}
	l.without = append(l.without, name)
	return true
}

// listed reads a list of loaded plugins: Erlang terms, a name or {name, true} each.
func listed(text string) string {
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

// pluginNames refuses a list that has what cannot be the name of a plugin.
func pluginNames(text string) error {
	for _, name := range splitList(text) {
		if words := pluginWords(strings.ReplaceAll(name, "-", "_")); len(words) != 1 || len(words[0]) != len(name) {
			return fmt.Errorf("has %q, which is no name of a plugin", name)
		}
	}
	return nil
}

// LoadedPlugins returns the plugins of plugins.loaded by the names that were written;
// given is false where nothing says which are loaded.
func (c *Config) LoadedPlugins() (names []string, given bool) {
	e, ok := c.set["plugins.loaded"]
	return pluginWords(e.value.raw), ok
}

// File returns the configuration file that was loaded; "" for none. With [LoadOptions.Brought]
// it may be a main file that does not exist, whose folder was read.
func (c *Config) File() string { return c.file }

// Path returns the file that a String names, where it is found: beside the configuration
// file, in its folder's parent (EMQ's files say etc/acl.conf), in the working directory,
// in the data directory. A name that is nowhere stays as it was written.
func (c *Config) Path(key string) string {
	e := c.must(key, String)
	name := e.value.raw
	if name == "" || filepath.IsAbs(name) {
		return name
	}
	if e.origin != OriginFile { // as it was typed
		if _, err := os.Stat(name); err == nil {
			return name
		}
	}
	if found := locate(name, c.file, c.String("node.data_dir")); found != "" {
		return found
	}
	return name
}

// locate finds a file or folder that is named relative to a configuration file; "" is
// nowhere.
func locate(name, main, data string) string {
	if filepath.IsAbs(name) {
		if _, err := os.Stat(name); err != nil {
			return ""
		}
		return name
	}
	var places []string
	if main != "" {
		dir := filepath.Dir(main)
		places = append(places, filepath.Join(dir, name))
		if whole, err := filepath.Abs(dir); err == nil && filepath.Base(whole) == "etc" {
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
		if _, err := os.Stat(p); err == nil {
			return p
		}
	}
	return ""
}
