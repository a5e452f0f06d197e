package mosquitto

import (
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/migrate/inventory"
)

// listener is one of mosquitto.
type listener struct {
	section
	port, host string
	guard
	anonymous bool
	apart     bool // its users or rules are not those that come
}

func (l *listener) label() string { return trim("listener " + l.port + " " + l.host) }

func (l *listener) tls() bool { return l.take("certfile") != "" || l.take("psk_hint") != "" }

// identity is the part of a certificate that is the user name; "" if clients say it.
func (l *listener) identity() string {
	cn, dn := l.flag("use_identity_as_username", false), l.flag("use_subject_as_username", false)
	switch {
	case cn:
		return "cn"
	case dn:
		return "dn"
	}
	return ""
}

// kind is the type of listener here; "" if there is none for it.
func (l *listener) kind() string {
	switch protocol := l.word("protocol"); {
	case l.port == "0":
		return ""
	case protocol == "websockets" && l.tls():
		return "wss"
	case protocol == "websockets":
		return "ws"
	case protocol != "" && protocol != "mqtt":
		return ""
	case l.tls():
		return "ssl"
	}
	return "tcp"
}

func (l *listener) address() string {
	switch domain := l.word("socket_domain"); {
	case l.host != "":
		return net.JoinHostPort(l.host, l.port)
	case domain == "ipv4":
		return "0.0.0.0:" + l.port
	case domain == "ipv6":
		return "[::]:" + l.port
	}
	return l.port
}

// obstacle says why the listener would let in more here than it did, or nobody.
func (l *listener) obstacle() (why, todo string) {
	switch {
	case l.apart:
		return "it has users or rules of its own, and a node has one set of them", "merge the files and plan again, or move it to a node of its own"
	case l.take("psk_hint") != "":
		return "MQTT listeners have no pre-shared keys", "give its devices passwords or certificates"
	case l.take("crlfile") != "":
		return "its crlfile would not be asked", "ban the revoked devices"
	case l.take("bind_interface") != "":
		return "it has bind_interface, and listeners bind to addresses", "look up the address of the interface"
	case l.flag("proxy_protocol_v2_require_tls", false), !l.tls() && l.flag("require_certificate", false):
		return "it demands TLS or a certificate, and has no TLS of its own", "have the proxy demand them"
	case l.identity() != "" && !l.flag("require_certificate", false):
		return "it takes user names from certificates without require_certificate", "decide whether it is to demand them"
	case strings.Contains(l.take("mount_point"), "%"), strings.ContainsAny(l.take("mount_point"), "+#"):
		return "%, + and # mean something in a mountpoint", "choose another one"
	}
	return "", ""
}

// listeners makes ours, closes those that a node has by default, and gives the zones in use.
func (r *reader) listeners() (zones []string) {
	anonymous := !slices.ContainsFunc(r.conf.listeners, func(l *listener) bool { return !l.anonymous })
	r.set("allow_anonymous", "mqtt.allow_anonymous", strconv.FormatBool(anonymous))
	if r.conf.localOnly {
		r.changed(inventory.Settings, "listener", 1, "none is configured: this machine only, as from mosquitto 2.0 on",
			"for a mosquitto 1.x, set listener.tcp.external = 1883")
	}
	zones = []string{"external"}
	for i, l := range r.conf.listeners {
		kind := l.kind()
		if kind == "" {
			r.left(inventory.Settings, l.label(), 1, "only MQTT over TCP, TLS and WebSocket comes", "move its clients to another listener")
			continue
		}
		name := "mosquitto" + strconv.Itoa(i+1)
		key := "listener." + kind + ".external"
		if r.inv.Settings[key] != "" {
			key = "listener." + kind + "." + name
		}
		if !r.put(l.label(), key, l.address()) {
			continue
		}
		r.listener(l, key)
		if r.zone(l, name, anonymous) {
			r.inv.Settings[key+".zone"] = name
			zones = append(zones, name)
		}
	}
	for _, name := range []string{"tcp.external", "tcp.internal", "ssl.external", "ws.external", "wss.external"} {
		if key := "listener." + name; r.inv.Settings[key] == "" {
			r.inv.Settings[key] = "off"
			r.whole(inventory.Settings, "listeners that mosquitto has not", 1, "switched off")
		}
	}
	return zones
}

func (r *reader) listener(l *listener, key string) {
	why, todo := l.obstacle()
	if l.tls() && !r.listenerTLS(l, key) && why == "" {
		why, todo = "a certificate or key is missing", "provide it"
	}
	if why != "" {
		r.inv.Settings[key] = "off"
		r.left(inventory.Settings, l.label(), 1, "stays off: "+why, todo+"; an address in "+key+" opens it")
	} else if strings.HasPrefix(l.kind(), "ws") {
		r.changed(inventory.Settings, l.label(), 1, "as "+key+"; it answers at /mqtt, mosquitto at any path", "set "+key+".mqtt_path if clients use another")
	} else {
		r.whole(inventory.Settings, l.label(), 1, "as "+key)
	}
	if strings.HasPrefix(l.kind(), "ws") {
		r.headerSize(key)
	}
	r.set("mount_point", key+".mountpoint", l.take("mount_point"))
	if n := l.word("max_connections"); strings.HasPrefix(n, "-") {
		r.setNear("max_connections", key+".max_connections", "1024000", "there is always a limit")
	} else {
		r.set("max_connections", key+".max_connections", n)
	}
	if l.word("enable_proxy_protocol") != "" {
		r.set("enable_proxy_protocol", key+".proxy_protocol", "on")
	}
}

// headerSize carries over the size of the request that opens a WebSocket connection. It never
// lowers the default, because the whole request counts here.
func (r *reader) headerSize(key string) {
	const option, defaultSize, largest = "websockets_headers_size", 8 << 10, 64 << 10
	if size := r.limit(option, 0); size > 0 {
		r.set(option, key+".max_header_size", strconv.Itoa(min(max(size, defaultSize), largest)))
	}
}

// zone makes one for what holds at this listener alone, and reports whether there is such a thing.
func (r *reader) zone(l *listener, name string, anonymous bool) (made bool) {
	set := func(option, key, value string) {
		r.set(option, "zone."+name+"."+key, value)
		made = made || value != ""
	}
	set("max_qos", "max_qos_allowed", l.word("max_qos"))
	set("max_topic_alias", "max_topic_alias", l.word("max_topic_alias"))
	set("use_username_as_clientid", "use_username_as_clientid", onOff(l.section, "use_username_as_clientid"))
	// No plugin knows a client whose certificate is its login.
	certified := l.identity() != "" && l.tls() && l.flag("require_certificate", false)
	if !anonymous && (l.anonymous || certified) {
		set("logins at "+l.label(), "allow_anonymous", "true")
	}
	if r.policy != nil && !l.hasRules() {
		set("no rules at "+l.label(), "enable_acl", "off")
	}
	return made
}
