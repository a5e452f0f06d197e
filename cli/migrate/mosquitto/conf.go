package mosquitto

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// option is one line of a configuration file.
type option struct {
	name, value string
	place       string // file:line
	used        bool   // the option has been handled; reportUnused lists the others
}

// section holds the options of the broker, or of one listener, bridge or plugin.
type section []*option

// all returns the options with the given name, and marks them as used.
func (s section) all(name string) (found []*option) {
	for _, o := range s {
		if o.name == name {
			o.used = true
			found = append(found, o)
		}
	}
	return found
}

// value returns the last value of an option, or "" if it is not set. It marks the option as used.
func (s section) value(name string) string {
	if found := s.all(name); len(found) > 0 {
		return found[len(found)-1].value
	}
	return ""
}

// word is like value, but returns only the first word. mosquitto ignores the rest after a number or keyword.
func (s section) word(name string) string {
	word, _ := cutWord(s.value(name))
	return word
}

func (s section) flag(name string, unset bool) bool {
	if word := s.word(name); word != "" {
		return word == "true" || word == "1"
	}
	return unset
}

// plugin is a plugin library and its options.
type plugin struct {
	section
	path  string
	name  string    // the name for plugin_use; empty unless loaded by plugin_load
	owner *listener // nil if the plugin applies to all listeners
}

// conf is a mosquitto.conf and its included files.
type conf struct {
	options   []*option
	global    section
	first     listener // the default listener, which has no "listener" line
	listeners []*listener
	bridges   []section
	plugins   []*plugin

	perListener bool
	partial     bool // an included file or directory could not be read
	localOnly   bool // no listener is configured
}

// parse adds the options of a file. include is nil for an included file, in which mosquitto ignores include_dir.
func (c *conf) parse(file, text string, include func(dir string)) {
	for n, line := range lines(text) {
		name, value := cutWord(line)
		if name == "include_dir" && value != "" && include != nil {
			include(value)
			continue
		}
		c.add(&option{name: canonical(name), value: value, place: fmt.Sprintf("%s:%d", file, n)})
	}
}

// add appends an option to the section that it belongs to.
func (c *conf) add(o *option) {
	c.options = append(c.options, o)
	if o.value == "" {
		return
	}
	l := &c.first
	if len(c.listeners) > 0 && o.name != "port" && o.name != "bind_address" {
		l = c.listeners[len(c.listeners)-1]
	}
	switch scope := scopeOf(o.name); {
	case o.name == "listener":
		c.listeners = append(c.listeners, &listener{section: section{o}})
	case o.name == "connection":
		c.bridges = append(c.bridges, section{o})
	case o.name == "per_listener_settings":
		c.perListener = section{o}.flag(o.name, false)
	case o.name == "plugin" || o.name == "global_plugin" || o.name == "plugin_load":
		o.used = true
		p := &plugin{path: o.value}
		if o.name == "plugin_load" {
			p.name, p.path = cutWord(o.value)
		} else if o.name == "plugin" && c.perListener {
			p.owner = l
		}
		c.plugins = append(c.plugins, p)
	case scope == scopePlugin && len(c.plugins) > 0:
		p := c.plugins[len(c.plugins)-1]
		p.section = append(p.section, o)
	case scope == scopeBridge && len(c.bridges) > 0:
		b := &c.bridges[len(c.bridges)-1]
		*b = append(*b, o)
	case scope == scopeListener, scope == scopeSecurity && c.perListener:
		l.section = append(l.section, o)
	default:
		c.global = append(c.global, o)
	}
}

// finish sets the listeners' addresses, and adds the default listener if mosquitto would open it.
func (c *conf) finish() {
	for _, l := range c.listeners {
		l.port, l.host = cutWord(l.value("listener"))
		if l.host, _ = cutWord(l.host); strings.HasPrefix(l.host, "#") {
			l.host = ""
		}
	}
	port, host := c.first.word("port"), c.first.word("bind_address")
	if port == "" && host == "" {
		if len(c.listeners) > 0 {
			return
		}
		c.localOnly, host = true, "127.0.0.1"
	}
	c.first.port, c.first.host = cmp.Or(port, "1883"), host
	c.listeners = slices.Insert(c.listeners, 0, &c.first)
}
