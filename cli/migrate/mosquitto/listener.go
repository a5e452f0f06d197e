package mosquitto

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
)

// listener is a mosquitto listener.
type listener struct {
	section
	port, host string
	authConfig
	anonymous   bool
	anonymousAt string    // the file and line that state it, or ""
	conflicting bool      // it has other users or rules than the ones that are migrated
	policy      *policy   // the rules of its own ACL file; nil if it has the common rules, or none
	origin      *listener // for a further address of a host name, the listener that states the name
}

func (l *listener) label() string {
	return trim("listener " + l.port + " " + cmp.Or(l.host, l.word("socket_domain")))
}

// place returns the file and line that open the listener, or "".
func (l *listener) place() string {
	for _, o := range l.section {
		if o.name == "listener" || opensDefault(o) {
			return o.place
		}
	}
	return ""
}

func (l *listener) tls() bool { return l.value("certfile") != "" || l.value("psk_hint") != "" }

// identity returns the certificate field that supplies the username, or "" if clients send their own.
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

// hasProxiedLogins reports whether each client logs in with the common name of a certificate that a load balancer has verified.
func (l *listener) hasProxiedLogins() bool {
	return !l.tls() && l.word("enable_proxy_protocol") == "2" && l.flag("require_certificate", false) && l.identity() == "cn"
}

// isLocal reports whether only clients on the same machine can connect.
func (l *listener) isLocal() bool { return l.host == "localhost" || net.ParseIP(l.host).IsLoopback() }

// isPublic reports whether the listener accepts anybody who can reach the machine.
func (l *listener) isPublic() bool {
	why, _, _ := l.reasonToDisable()
	return why == "" && l.anonymous && l.kind() != "" && !l.flag("require_certificate", false) &&
		(l.host == "" || net.ParseIP(l.host).IsUnspecified())
}

// kind returns the matching Lacewing listener type, or "" if there is none.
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

// address returns the address in Lacewing's syntax, or "" if the host has none in the family that socket_domain names.
func (l *listener) address() string {
	switch domain := l.word("socket_domain"); {
	case l.host != "" && domain != "" && net.ParseIP(l.host) == nil:
		if a, err := net.ResolveIPAddr(strings.Replace(domain, "ipv", "ip", 1), l.host); err == nil {
			return net.JoinHostPort(a.String(), l.port)
		}
		return ""
	case l.host != "" && domain != "" && strings.Contains(l.host, ":") != (domain == "ipv6"):
		return ""
	case l.host != "":
		return net.JoinHostPort(l.host, l.port)
	case domain == "ipv4":
		return "0.0.0.0:" + l.port
	case domain == "ipv6":
		return "[::]:" + l.port
	}
	return l.port
}

// reasonToDisable explains why the listener must stay off: in Lacewing it would accept more clients than before, or
// none. It returns empty strings if the listener can be opened. option is the one that causes this, if there is one.
func (l *listener) reasonToDisable() (why, todo, option string) {
	needsTLS := l.flag("proxy_protocol_v2_require_tls", false) || !l.tls() && l.flag("require_certificate", false)
	switch {
	case l.conflicting:
		return "it has users or rules of its own, but a node has only one set of them", "merge the files and run the plan again, or move the listener to a separate node", ""
	case l.value("psk_hint") != "":
		return "MQTT listeners do not support pre-shared keys", "give its devices passwords or certificates", "psk_hint"
	case l.value("bind_interface") != "":
		return "it uses bind_interface, but Lacewing listeners bind to addresses", "look up the address of the interface", "bind_interface"
	case needsTLS && !l.hasProxiedLogins():
		return "it requires TLS or a client certificate, but does not terminate TLS itself", "enforce that requirement in the proxy", "require_certificate"
	case l.identity() != "" && !l.flag("require_certificate", false):
		return "it takes usernames from certificates, but require_certificate is not set", "decide whether it should require client certificates", ""
	case strings.Contains(l.value("mount_point"), "${"), strings.ContainsAny(l.value("mount_point"), "%+#"):
		return "%, ${, + and # have a special meaning in a mountpoint", "choose another mountpoint", "mount_point"
	}
	return "", "", ""
}

// listeners translates the listeners, turns off Lacewing's unused default listeners, and returns the zones in use.
func (r *reader) listeners() (zones []string) {
	// The global key also applies to listeners and gateways that the node has of its own.
	anonymous := !slices.ContainsFunc(r.conf.listeners, func(l *listener) bool { return !l.anonymous }) &&
		slices.ContainsFunc(r.conf.listeners, (*listener).isPublic)
	r.restrictInternalZone()
	r.set("allow_anonymous", "mqtt.allow_anonymous", strconv.FormatBool(anonymous))
	if r.conf.localOnly {
		r.changed(inventory.Settings, "listener", 1, "no listener is configured, so only local clients can connect, as in mosquitto 2.0 and later",
			"for mosquitto 1.x, add the lines listener 1883 and allow_anonymous true to a copy of the configuration")
	}
	zones = []string{"external"}
	taken := map[string]*listener{}
	for i, l := range r.conf.listeners {
		kind, address := l.kind(), l.address()
		r.at = l.section
		if kind == "" {
			r.left(inventory.Settings, l.label(), 1, "only MQTT over TCP, TLS and WebSocket is migrated", "move its clients to another listener")
			continue
		}
		if address == "" {
			r.missing(inventory.Settings, l.label(), 1, "its host has no address in the family that socket_domain names", "check these lines")
			continue
		}
		if other := taken[address]; other != nil {
			r.missing(inventory.Settings, l.place()+": "+l.label(), 1, "the listener at "+other.place()+" has the same address", "remove one of the two")
			continue
		}
		taken[address] = l
		name := r.listenerName(i)
		key := "listener." + kind + ".external"
		if !r.isMain(l) || r.inv.Settings[key] != "" { // socket_domain can give two listeners of one host name different addresses
			key = "listener." + kind + "." + name
		}
		if !r.put(l.label(), key, address) {
			continue
		}
		if l.origin != nil && !l.isLocal() {
			r.start.Mosquitto.FurtherAddresses = append(r.start.Mosquitto.FurtherAddresses, key)
		}
		if host, _, _ := net.SplitHostPort(address); net.IPv6unspecified.Equal(net.ParseIP(host)) {
			r.put(l.label(), key+".ipv6_only", "on")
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
			r.whole(inventory.Settings, "default listeners that mosquitto does not use", 1, "disabled")
		}
	}
	return zones
}

// isMain reports whether l gets the name external. A reload keeps that choice, because a listener with a new name loses its clients.
func (r *reader) isMain(l *listener) bool {
	kind, s := l.kind(), r.start
	if s == nil {
		return l == r.mainListener(kind)
	}
	if s.mainLabels == nil {
		s.mainLabels = map[string]string{}
	}
	s.mainLabels[kind] = cmp.Or(s.mainLabels[kind], r.mainListener(kind).label())
	return l.label() == s.mainLabels[kind]
}

// listenerName returns the name of the listener with the index i, which is also the name of its zone if it has one.
func (r *reader) listenerName(i int) string {
	port := r.conf.listeners[i].port
	if r.start != nil && !slices.ContainsFunc(r.conf.listeners[:i], func(o *listener) bool { return o.port == port }) {
		return "port" + port // a new line in the file must not give stored sessions the zone of another listener
	}
	return "mosquitto" + strconv.Itoa(i+1)
}

// mainListener returns the listener of a type that gets the name external. If the node has its own address for that
// name, the address gets this listener's rights, so a listener for remote clients is preferred.
func (r *reader) mainListener(kind string) *listener {
	var first *listener
	for _, l := range r.conf.listeners {
		if l.kind() != kind || l.origin != nil {
			continue
		}
		if why, _, _ := l.reasonToDisable(); why == "" && !l.isLocal() {
			return l
		}
		first = cmp.Or(first, l)
	}
	return first
}

// restrictInternalZone removes the exemptions of Lacewing's local listener, which mosquitto does not have.
func (r *reader) restrictInternalZone() {
	r.inv.Settings["zone.internal.allow_anonymous"], r.inv.Settings["zone.internal.enable_acl"] = "false", "on"
	r.whole(inventory.Settings, "zone internal", 2, "its clients need a login and are subject to the access rules")
}

func (r *reader) listener(l *listener, key string) {
	why, todo, _ := l.reasonToDisable()
	if l.tls() && !r.listenerTLS(l, key) && why == "" {
		why, todo = "a certificate, key or revocation list is missing", "provide the missing file"
	}
	if why != "" {
		r.inv.Settings[key] = "off"
		r.missing(inventory.Settings, l.label(), 1, "the listener stays off: "+why, todo+"; then set an address in "+key+" to enable it")
	} else if !l.anonymous && !l.hasLogins() && l.identity() == "" && slices.Contains(r.inv.Plugins, authPlugin) {
		r.inv.Settings[key] = "off"
		r.left(inventory.Settings, l.label(), 1, "the listener stays off: it rejects every client, but here it would accept the users of the other listeners", "")
	} else {
		r.whole(inventory.Settings, l.label(), 1, "becomes "+key)
	}
	if strings.HasPrefix(l.kind(), "ws") {
		r.inv.Settings[key+".mqtt_path"] = "*" // mosquitto ignores the path
		r.headerSize(key)
	}
	r.set("mount_point", key+".mountpoint", l.value("mount_point"))
	if l.flag("use_username_as_clientid", false) {
		r.set("use_username_as_clientid", key+".require_username", "on")
	}
	r.connectionLimit(l, key+".max_connections")
	r.proxyProtocol(l, key)
}

// connectionLimit translates the lowest of the limits on a listener's connections.
func (r *reader) connectionLimit(l *listener, key string) {
	word := l.word("max_connections")
	if strings.HasPrefix(word, "-") || word != "" && strings.Trim(word, "0") == "" {
		r.setApproximate("max_connections", key, "1024000", "Lacewing always has a connection limit")
	} else {
		r.set("max_connections", key, word)
	}
	for _, name := range []string{"global_max_clients", "global_max_connections"} {
		lowest, err := strconv.Atoi(r.inv.Settings[key])
		if n := r.limit(name, 0); n > 0 && (err != nil || n < lowest) {
			r.setApproximate(name, key, strconv.Itoa(n), "it limits the connections of each listener, and not their sum or the offline sessions")
		}
	}
}

func (r *reader) proxyProtocol(l *listener, key string) {
	const option = "enable_proxy_protocol"
	switch l.word(option) {
	case "":
	case "1", "2":
		r.set(option, key+".proxy_protocol", "on")
		if l.hasProxiedLogins() {
			r.certificateNames(l, key, true)
		} else if l.tls() && l.identity() != "" {
			r.open(inventory.Settings, option, inventory.Changed, "a PROXY header can replace the name in the client's certificate, so only the load balancer may reach this port",
				"block other hosts in the firewall")
		}
	default: // it may be meant to turn the protocol off, with which a client can claim any address
		r.mistake(option, "expected 1 or 2", "check this line")
	}
}

// headerSize translates the size limit for the WebSocket upgrade request. It never lowers the default, because Lacewing
// counts the whole request.
func (r *reader) headerSize(key string) {
	const option, defaultSize, largest = "websockets_headers_size", 8 << 10, 64 << 10
	if size := r.limit(option, 0); size > 0 {
		r.set(option, key+".max_header_size", strconv.Itoa(min(max(size, defaultSize), largest)))
	}
}

// zone creates a zone for the settings that apply only to this listener, and reports whether there are any.
func (r *reader) zone(l *listener, name string, anonymous bool) (made bool) {
	// A reload that moves a listener to another zone disconnects its clients, so one that may come to need a zone has it from the start.
	made = r.start != nil && (r.conf.perListener || l.host != "" && !net.ParseIP(l.host).IsUnspecified())
	set := func(option, key, value string) {
		key = "zone." + name + "." + key
		r.set(option, key, value)
		made = made || value != ""
		if r.start != nil && value != "" && r.start.places[key] == "" { // it follows from several options of the listener
			r.start.places[key] = l.place()
			if strings.HasSuffix(key, ".allow_anonymous") {
				r.start.places[key] = cmp.Or(l.anonymousAt, l.place())
			}
		}
	}
	set("max_qos", "max_qos_allowed", l.word("max_qos"))
	set("max_topic_alias", "max_topic_alias", l.word("max_topic_alias"))
	set("use_username_as_clientid", "use_username_as_clientid", onOff(l.section, "use_username_as_clientid"))
	if !anonymous && l.anonymous && l.identity() == "" {
		set("logins at "+l.label(), "allow_anonymous", "true")
	}
	if r.start != nil && l.anonymous && !l.hasLogins() && l.identity() == "" && slices.Contains(r.inv.Plugins, authPlugin) {
		set("logins at "+l.label(), "enable_authn", "off")
	}
	if l.hasProxiedLogins() { // a password must not replace the certificate
		set("logins at "+l.label(), "enable_authn", "off")
	}
	switch {
	case l.policy != nil: // see writeOwnRules
		set("rules at "+l.label(), "enable_acl", "on")
	case r.policy == nil || l.hasRules():
	case r.start != nil: // see writeOpenListeners
		set("no rules at "+l.label(), "enable_acl", "on")
	default:
		set("no rules at "+l.label(), "enable_acl", "off")
	}
	return made
}
