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
	partial     bool // an included file or directory could not be read, or an option is misplaced
	localOnly   bool // no listener is configured

	misplaced  []misplaced
	reassigned []string // see [config.Mosquitto.Reassigned]
}

// misplaced is an option that decides about access, and whose listener, bridge or plugin is in doubt.
type misplaced struct {
	*option
	why string
}

// position says what the next option of a file belongs to. Each file begins without a listener, a bridge and a plugin.
type position struct {
	listener  *listener // of the file's last listener line; release 2.0 always uses it
	isDefault bool      // port or bind_address has followed, after which release 2.1 uses the default listener
	bridge    int       // index in conf.bridges plus 1; 0 for none
	plugin    *plugin
}

// parse adds the options of a file. include is nil for an included file, in which mosquitto ignores include_dir.
func (c *conf) parse(file, text string, include func(dir string)) {
	var at position
	for n, line := range lines(text) {
		name, value := cutWord(line)
		if name == "include_dir" && value != "" && include != nil {
			include(value)
			continue
		}
		c.add(&at, &option{name: canonical(name), value: value, place: fmt.Sprintf("%s:%d", file, n)})
	}
}

// add appends an option to the section that it belongs to.
func (c *conf) add(at *position, o *option) {
	c.options = append(c.options, o)
	if o.value == "" {
		return
	}
	switch scope := scopeOf(o.name); {
	case o.name == "listener":
		at.listener, at.isDefault = &listener{section: section{o}}, false
		c.listeners = append(c.listeners, at.listener)
	case o.name == "port" || o.name == "bind_address":
		at.isDefault = true
		c.first.section = append(c.first.section, o)
	case o.name == "connection":
		c.bridges = append(c.bridges, section{o})
		at.bridge = len(c.bridges)
	case o.name == "per_listener_settings":
		isOn := section{o}.flag(o.name, false)
		if c.perListener && !isOn {
			c.doubt(o, "mosquitto 2.0 turns the option off again here, and 2.1 does not; set it only once")
		}
		c.perListener = c.perListener || isOn
	case o.name == "plugin" || o.name == "global_plugin" || o.name == "plugin_load":
		o.used = true
		at.plugin = &plugin{path: o.value}
		if o.name == "plugin_load" {
			at.plugin.name, at.plugin.path = cutWord(o.value)
		} else if o.name == "plugin" && c.perListener {
			at.plugin.owner = c.listenerOf(at, o)
		}
		c.plugins = append(c.plugins, at.plugin)
	case scope == scopePlugin && at.plugin != nil:
		at.plugin.section = append(at.plugin.section, o)
	case scope == scopePlugin && len(c.plugins) > 0:
		c.doubt(o, "mosquitto does not start unless it follows a plugin line in the same file")
	case scope == scopeBridge && at.bridge > 0:
		c.bridges[at.bridge-1] = append(c.bridges[at.bridge-1], o)
	case scope == scopeBridge && len(c.bridges) > 0:
		c.doubt(o, "mosquitto does not start unless it follows a connection line in the same file")
	case scope == scopeListener, scope == scopeSecurity && c.perListener:
		l := c.listenerOf(at, o)
		l.section = append(l.section, o)
	default:
		c.global = append(c.global, o)
	}
}

var (
	// needsListenerLine has the options with which release 2.1 does not start unless their file has opened a listener.
	needsListenerLine = strings.Fields("allow_anonymous password_file acl_file plugin listener_allow_anonymous plugin_use mount_point")
	// follows21 has the options of a listener that do not decide who gets in, and those that release 2.0 does not know. They follow 2.1.
	follows21 = strings.Fields(`protocol max_connections max_qos max_topic_alias max_topic_alias_broker http_dir auto_id_prefix
		listener_auto_id_prefix listener_allow_anonymous plugin_use`)
)

// listenerOf returns the listener that an option applies to in release 2.1, and records it if release 2.0 disagrees.
func (c *conf) listenerOf(at *position, o *option) *listener {
	l := at.listener
	if l == nil || at.isDefault {
		l = &c.first
	}
	isDefaultValue := o.name == "allow_anonymous" && !section{o}.flag(o.name, false)
	switch {
	case at.listener == nil && !at.isDefault && slices.Contains(needsListenerLine, o.name) && !isDefaultValue:
		c.doubt(o, "no listener line precedes it in its file, so mosquitto 2.0 gives it to the default listener, and 2.1 does not start; "+
			"move it below the line of its listener")
	case at.listener != nil && at.isDefault && !slices.Contains(follows21, o.name):
		c.doubt(o, "mosquitto 2.0 gives it to the listener at "+at.listener.section[0].place+", and 2.1 to the default listener; "+
			"replace port and bind_address with a listener line")
	case len(c.listeners) > 0 && l != c.listeners[len(c.listeners)-1]:
		c.reassigned = append(c.reassigned, o.place)
	}
	return l
}

func (c *conf) doubt(o *option, why string) {
	o.used, c.partial = true, true
	c.misplaced = append(c.misplaced, misplaced{o, why})
}

// opensDefault reports whether an option of the default listener makes both releases open it beside the other listeners.
func opensDefault(o *option) bool {
	switch word, _ := cutWord(o.value); o.name {
	case "port", "bind_address", "bind_interface", "socket_domain", "cafile", "capath", "certfile", "keyfile", "crlfile", "ciphers",
		"ciphers_tls1.3", "dhparamfile", "psk_hint":
		return true
	case "require_certificate", "use_identity_as_username", "use_subject_as_username", "use_username_as_clientid":
		return word == "true" || word == "1"
	case "max_connections":
		return !strings.HasPrefix(word, "-")
	case "max_qos":
		return word != "2"
	case "protocol":
		return word != "mqtt"
	}
	return false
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
	switch i := slices.IndexFunc(c.first.section, opensDefault); {
	case port != "" || host != "":
	case len(c.listeners) == 0:
		c.localOnly, host = true, "127.0.0.1"
	case i < 0:
		return
	default:
		c.reassigned = append(c.reassigned, c.first.section[i].place)
	}
	c.first.port, c.first.host = cmp.Or(port, "1883"), host
	c.listeners = slices.Insert(c.listeners, 0, &c.first)
}
