package emq

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// put sets a key from the part of EMQX's configuration with the given name. It ignores an empty value.
func (v *reader5) put(name, key, value string) {
	if value == "" {
		return
	}
	s := setting{source: "configuration", name: name, outcome: whole}
	canonical, value, err := v.table.Translate(config.Own, key, value, false)
	if err != nil {
		v.replaceInvalid(s, key, err)
		return
	}
	v.Settings[canonical], v.origins[canonical] = value, s
}

func (v *reader5) loadPlugin(name string) {
	v.Plugins = append(v.Plugins, name)
	v.list(inventory.Plugins, name, whole)
}

// zoneKey5 is a key under mqtt or zones.NAME.mqtt that a zone has too.
type zoneKey5 struct {
	name, unset string // unset is EMQX's default, if it differs from Lacewing's
	value       func(string) string
}

var zoneKeys5 = []zoneKey5{
	{name: "idle_timeout", value: duration5},
	{name: "max_packet_size"},
	{name: "max_clientid_len", unset: "65535"},
	{name: "max_topic_levels", unset: "128", value: atMost(4096)},
	{name: "max_qos_allowed"},
	{name: "max_topic_alias", unset: "65535"},
	{name: "retain_available"},
	{name: "wildcard_subscription"},
	{name: "shared_subscription"},
	{name: "ignore_loop_deliver"},
	{name: "server_keepalive", value: replace("disabled", "0")},
	{name: "max_subscriptions", value: replace("infinity", "0")},
	{name: "upgrade_qos"},
	{name: "max_inflight"},
	{name: "retry_interval", unset: "infinity", value: duration5},
	{name: "max_awaiting_rel", value: atMost(65535)},
	{name: "await_rel_timeout", value: duration5},
	{name: "session_expiry_interval", value: expiry5},
	{name: "max_mqueue_len", value: replace("infinity", "0")},
	{name: "mqueue_store_qos0"},
	{name: "use_username_as_clientid"},
}

func duration5(text string) string {
	if text == "infinity" {
		return "0s"
	}
	return milliseconds(strings.ToLower(text))
}

// expiry5 converts a session expiry interval, for which 0 means at once in EMQX and never in Lacewing.
func expiry5(text string) string {
	if strings.Trim(strings.ToLower(text), "0dhms") == "" {
		return "1s"
	}
	return duration5(text)
}

// zoneValue returns a key of a zone, which inherits from the section mqtt.
func (v *reader5) zoneValue(zone, key string) string {
	return cmp.Or(asObject(v.config.at("zones")[zone]).at("mqtt").text(key), v.config.at("mqtt").text(key))
}

var notInName = lazyregexp.New(`[^a-z0-9_]`)

// name5 returns Lacewing's name for a listener or zone. The names external and internal have defaults of their own.
func name5(name string) string {
	ours := notInName().ReplaceAllString(strings.ToLower(name), "_")
	switch {
	case name == "default":
		return "external"
	case ours != name || name == "external" || name == "internal" || strings.HasPrefix(name, "emqx_"):
		return fmt.Sprintf("emqx_%s_%04x", ours, uint16(crc32.ChecksumIEEE([]byte(name)))) // the checksum keeps similar names apart
	}
	return name
}

// translateZone sets the keys of Lacewing's zone ours from EMQX's zone theirs.
func (v *reader5) translateZone(theirs, ours string) {
	v.firstSeen("zone", theirs)
	for _, k := range zoneKeys5 {
		value := cmp.Or(v.zoneValue(theirs, k.name), k.unset)
		if k.value != nil && value != "" {
			value = k.value(value)
		}
		v.put("mqtt."+k.name, "zone."+ours+"."+k.name, value)
	}
	v.translateQueueAndKeepalive(theirs, ours)
	v.translateAttributes(theirs, ours)
}

func (v *reader5) translateSettings() {
	v.Complete = v.known
	v.translateZone("default", "external")
	v.translateListeners()
	v.setDefault("zone.internal.allow_anonymous", v.Settings["mqtt.allow_anonymous"])
	v.setDefault("zone.internal.enable_acl", "on")
	v.setDefault("compat.release", string(config.Release5))
	v.translateBroker()
	v.translateMessaging()
	v.reportUnsupported()
}

// translateMessaging translates the retainer, delayed messages and automatic subscriptions.
func (v *reader5) translateMessaging() {
	retainer := v.config.at("retainer")
	if retainer.at("backend").text("storage_type") != "disc" && v.start == nil {
		v.persistRetained()
	}
	if !retainer.isEnabled() && v.start == nil {
		v.list(inventory.Plugins, "retainer.enable", missing("an import unloads no plugin, so the node retains messages", "run: lacewing ctl plugins unload retainer --all-nodes"))
	}
	v.take("emqx_delayed", inventory.Delayed, 4, func(t term.Tuple) { v.delayedRecord("emqx_delayed", term.Tuple{t[0], t[1], t[3]}) })
	if v.config.at("delayed").isEnabled() {
		v.loadPlugin("delayed_publish")
		if limit := v.config.at("delayed").text("max_delayed_messages"); limit != "0" {
			v.put("delayed.max_delayed_messages", "delayed_publish.max_messages", limit)
		}
	}
	n := 0
	for _, s := range objects(v.config.at("auto_subscribe").list("topics")) {
		filter, ok := placeholders5(s.text("topic"))
		if !ok {
			v.list(inventory.Settings, "auto_subscribe", missing("a topic may contain only the placeholders for the client ID and the username", "have the clients subscribe themselves"))
			continue
		}
		if n++; n == 1 {
			v.put("auto_subscribe", "module.subscription", "on")
			v.loadPlugin("modules")
		}
		v.put("auto_subscribe", fmt.Sprintf("module.subscription.%d.topic", n), filter)
		v.put("auto_subscribe", fmt.Sprintf("module.subscription.%d.qos", n), cmp.Or(s.text("qos"), "0"))
	}
}

// placeholders5 rewrites the placeholders in a mountpoint or an automatic subscription, and reports whether a node can
// fill all of them in.
func placeholders5(text string) (string, bool) {
	ours := replace("${username}", "%u", "${clientid}", "%c")(text)
	return ours, !strings.Contains(text, "%") && !strings.Contains(ours, "${")
}

// reportUnsupported adds rows for the features in use that are not migrated.
func (v *reader5) reportUnsupported() {
	defer v.config.skip("gateway", "rewrite", "exhook")
	defer v.config.at("plugins").skip("states")
	defer v.config.at("listeners").skip("quic")
	for _, name := range sorted(v.config.at("gateway")) {
		if asObject(v.config.at("gateway")[name]).isEnabled() {
			v.list(inventory.Plugins, "gateway."+name, missing("gateways are not migrated", "set up the equivalent plugin (see docs/guides/plugins.md)"))
		}
	}
	if len(v.config.list("rewrite")) > 0 {
		v.list(inventory.Settings, "rewrite", missing("topic rewrite rules are not migrated", "set module.rewrite.rule.N, which applies to both publishing and subscribing"))
	}
	extension := open("external code does not run in Lacewing, and it may reject clients or messages", "replace it with a plugin or a Lua script")
	for _, server := range enabled(v.config.at("exhook").list("servers")) {
		v.list(inventory.Plugins, "exhook "+server.text("name"), extension)
	}
	for _, plugin := range enabled(v.config.at("plugins").list("states")) {
		v.list(inventory.Plugins, plugin.text("name_vsn"), extension)
	}
}

var defaultPorts5 = map[string]string{"tcp": "1883", "ssl": "8883", "ws": "8083", "wss": "8084"}

func (v *reader5) translateListeners() {
	listeners := v.config.at("listeners")
	for _, kind := range sorted(defaultPorts5) {
		named := asObject(listeners[kind])
		if _, configured := named["default"]; !configured && v.files == nil { // the API lists the default listeners too
			v.translateListener(kind, "default", nil)
		}
		for _, name := range sorted(named) {
			if l := asObject(named[name]); l != nil {
				v.translateListener(kind, name, l)
			} else if peek(named[name]) == "marked_for_deletion" {
				named.skip(name)
			}
		}
		if v.known || named["default"] != nil && asObject(named["default"]) == nil {
			v.setDefault("listener."+kind+".external", "off")
		}
	}
	v.setDefault("listener.tcp.internal", "off")
	for _, name := range sorted(v.config.at("zones")) {
		if !v.seen[[2]string{"zone", name}] { // no listener uses it
			v.config.at("zones").skip(name)
		}
	}
	for _, name := range sorted(listeners.at("quic")) {
		if asObject(listeners.at("quic")[name]).isEnabled() {
			v.list(inventory.Settings, "listeners.quic."+name, missing("QUIC is not supported", "move its clients to a TLS listener"))
		}
	}
}

func (v *reader5) translateListener(kind, name string, l object) {
	theirs, key := "listeners."+kind+"."+name, "listener."+kind+"."+name5(name)
	if !l.isEnabled() {
		v.put(theirs, key, "off")
		return
	}
	if v.known || name != "default" || l.text("bind") != "" { // otherwise emqx.conf may have a narrower address
		v.put(theirs+".bind", key, strings.TrimPrefix(cmp.Or(l.text("bind"), defaultPorts5[kind]), ":"))
	}
	zone := cmp.Or(l.text("zone"), "default")
	ours := name5(zone)
	publishRate := rate5(l.text("messages_rate"))
	hasOwnLogins := len(enabled(l.list("authentication"))) > 0
	if l.text("enable_authn") == "false" || publishRate != "" || hasOwnLogins { // only a zone has these settings here
		ours = "emqx_" + kind + "_" + name5(name)
	}
	v.put(theirs+".messages_rate", "zone."+ours+".publish_limit", publishRate)
	v.put(theirs+".bytes_rate", key+".rate_limit", rate5(l.text("bytes_rate")))
	v.put(theirs+".max_conn_rate", key+".max_conn_rate", connectionRate5(l.text("max_conn_rate")))
	if l.text("enable_authn") == "false" {
		v.put(theirs+".enable_authn", "zone."+ours+".enable_authn", "off")
		v.put(theirs+".enable_authn", "zone."+ours+".allow_anonymous", "true")
	} else {
		v.selectLogins(theirs, ours, hasOwnLogins)
	}
	if ours != "external" {
		v.translateZone(zone, ours)
	}
	v.put(theirs, key+".zone", ours)
	v.put(theirs+".max_connections", key+".max_connections", replace("infinity", "1024000")(cmp.Or(l.text("max_connections"), "infinity")))
	v.put(theirs+".proxy_protocol", key+".proxy_protocol", l.text("proxy_protocol"))
	if timeout := l.text("proxy_protocol_timeout"); l.is("proxy_protocol") {
		v.put(theirs+".proxy_protocol_timeout", key+".proxy_protocol_timeout", duration5(timeout))
	}
	v.translateAccess(theirs, key, l)
	why := cmp.Or(v.translateIdentity(kind, key, zone, l), v.translateTLS(kind, theirs, key, l.at("ssl_options")))
	if mountpoint, ok := v.mountpoint5(l.text("mountpoint")); ok {
		v.put(theirs+".mountpoint", key+".mountpoint", mountpoint)
		if attributeUse().MatchString(mountpoint) {
			v.list(inventory.Settings, theirs+".mountpoint", changed("a client is rejected if an attribute in its mountpoint is missing or empty, or contains /, + or #",
				"use one attribute for each topic level, and a listener without a mountpoint for clients that need none"))
		}
	} else {
		why = "its mountpoint has a placeholder that a node cannot fill in"
	}
	if hasOwnLogins && v.backends.chains[theirs] == nil {
		why = "one of its own authenticators is not migrated"
	}
	if l.text("enable_authn") == "quick_deny_anonymous" {
		v.put(theirs+".enable_authn", key+".require_username", "on")
	}
	if ws := l.at("websocket"); strings.HasPrefix(kind, "ws") {
		v.put(theirs+".websocket.mqtt_path", key+".mqtt_path", ws.text("mqtt_path"))
		if ws.text("fail_if_no_subprotocol") == "false" { // it applies to all listeners here
			v.put(theirs+".websocket.fail_if_no_subprotocol", "mqtt.websocket_protocol_header", "off")
		}
		// Without them, the clients behind a proxy on this machine would get the rules for 127.0.0.1.
		v.put(theirs+".websocket", key+".proxy_address_header", ws.textOr("proxy_address_header", "x-forwarded-for"))
		v.put(theirs+".websocket", key+".proxy_port_header", ws.textOr("proxy_port_header", "x-forwarded-port"))
		ws.skip("check_origins", "allow_origin_absence")
		if ws.is("check_origin_enable") {
			v.list(inventory.Settings, theirs+".websocket.check_origin_enable", open("the WebSocket Origin header is not checked", "check it in a proxy"))
		}
	}
	if why != "" {
		v.disableListener(theirs, key, why)
	}
}

// selectLogins limits the zone of a listener to the plugins of its chain, because a plugin otherwise applies to all listeners.
func (v *reader5) selectLogins(theirs, zone string, hasOwnLogins bool) {
	all, prefix := &v.backends, "zone."+zone+"."
	switch global := all.chains[globalChain]; {
	case hasOwnLogins:
		v.put(theirs+".authentication", prefix+"auth_plugins", strings.Join(all.chains[theirs], ","))
		v.put(theirs+".authentication", prefix+"allow_anonymous", "false")
	case !all.isSplit:
	case len(global) > 0:
		v.put(globalChain, prefix+"auth_plugins", strings.Join(global, ","))
	default: // the global chain is empty, or is not translated
		v.put(globalChain, prefix+"enable_authn", "off")
		v.put(globalChain, prefix+"allow_anonymous", v.Settings["mqtt.allow_anonymous"])
	}
}

func (v *reader5) disableListener(theirs, key, why string) {
	v.Settings[key] = "off"
	f := changed("listener disabled, because "+why, "resolve that setting, then enable the listener")
	if v.start != nil {
		f = changed("the listener cannot be opened, because "+why, "correct or remove that setting")
	}
	v.origins[key] = setting{name: theirs, outcome: f.asMissing()}
}

// translateAccess translates a listener's rules for client addresses.
func (v *reader5) translateAccess(theirs, key string, l object) {
	var rules []string
	for _, rule := range l.list("access_rules") {
		text, _ := rule.(string)
		for text := range strings.SplitSeq(text, ",") {
			rules = append(rules, cmp.Or(strings.Join(strings.Fields(text), " "), "deny all"))
		}
	}
	if i := slices.Index(rules, "allow all"); i >= 0 { // the default, and no later rule can match
		rules = rules[:i]
	}
	for i, rule := range rules {
		v.put(theirs+".access_rules", key+".access."+strconv.Itoa(i+1), rule)
	}
}

// translateIdentity translates the settings that replace a client's username or client ID. It returns why the listener
// must stay off, or "".
func (v *reader5) translateIdentity(kind, key, zone string, l object) (why string) {
	isSet := func(name string) bool { return cmp.Or(v.zoneValue(zone, name), "disabled") != "disabled" }
	hasCertificates := kind == "ssl" || kind == "wss" || l.is("proxy_protocol")
	switch field := v.zoneValue(zone, "peer_cert_as_username"); {
	case isSet("clientid_override"):
		return "mqtt.clientid_override is not supported"
	case !hasCertificates:
	case isSet("peer_cert_as_clientid"):
		return "mqtt.peer_cert_as_clientid is not supported"
	case isSet("peer_cert_as_username"):
		v.put("mqtt.peer_cert_as_username", key+".peer_cert_as_username", field)
	}
	return ""
}

// isExampleCert matches the path of the certificate that EMQX ships.
var isExampleCert = lazyregexp.New(`^(\$\{EMQX_ETC_DIR\}|(\./|/opt/emqx/)?etc|/etc/emqx)/certs/cert\.pem$`)

// translateTLS translates a listener's TLS options. It returns why the listener must stay off, or "".
func (v *reader5) translateTLS(kind, theirs, key string, o object) (why string) {
	if kind != "ssl" && kind != "wss" {
		return ""
	}
	theirs += ".ssl_options"
	verifies := o.text("verify") == "verify_peer"
	// Without verify_peer the first four have no effect. An encrypted key has a row of its own.
	o.skip("fail_if_no_peer_cert", "cacertfile", "enable_crl_check", "verify_peer_ext_key_usage", "keyfile", "password")
	v.put(theirs+".ciphers", key+".ciphers", strings.Join(texts(o.list("ciphers")), ","))
	v.put(theirs+".handshake_timeout", key+".handshake_timeout", duration5(o.text("handshake_timeout")))
	v.put(theirs+".reuse_sessions", key+".reuse_sessions", o.text("reuse_sessions"))
	v.put(theirs+".verify", key+".verify", o.text("verify"))
	if verifies {
		v.put(theirs+".fail_if_no_peer_cert", key+".fail_if_no_peer_cert", o.text("fail_if_no_peer_cert"))
		v.importFile5(key+".cacertfile", o.textOr("cacertfile", "${EMQX_ETC_DIR}/certs/cacert.pem"))
	}
	const exampleCert, exampleKey = "${EMQX_ETC_DIR}/certs/cert.pem", "${EMQX_ETC_DIR}/certs/key.pem"
	if cert := cmp.Or(o.text("certfile"), exampleCert); isExampleCert().MatchString(cert) && v.locate5(cert) == "" {
		f := left("there is no certificate at EMQX's default path, so the node uses a self-signed one", "")
		f.elsewhere = v.start != nil // the node logs that itself
		if v.etc == "" {
			f.todo = "if you replaced EMQX's example certificate, " + withEtc
		}
		v.list(inventory.Certificates, theirs, f)
	} else {
		v.importFile5(key+".certfile", cert)
		v.importFile5(key+".keyfile", cmp.Or(o.text("keyfile"), exampleKey))
	}
	v.put(theirs+".versions", key+".tls_versions", strings.Join(texts(o.list("versions")), ","))
	switch {
	case !verifies && o.is("fail_if_no_peer_cert") && v.start != nil && strings.HasPrefix(theirs, "listeners."): // EMQX does not start either
		return "fail_if_no_peer_cert needs verify = verify_peer"
	case verifies && o.is("enable_crl_check"):
		return "revocation lists are not downloaded; a node reads them from the listener's crlfile"
	case verifies && o.text("verify_peer_ext_key_usage") != "":
		return "additional extended key usages cannot be required"
	}
	return ""
}

// importFile5 imports a certificate or key. value is a path, or in an export the file's content.
func (v *reader5) importFile5(key, value string) {
	v.origins[key] = setting{name: v.nameWithValue(value)}
	if isPEM(value) {
		v.addKeyFile(key, key, []byte(value), nil)
		return
	}
	b, err := []byte(nil), errors.New(cmp.Or(value, "a file with an empty path")+" was not found")
	file := v.locate5(value)
	if file != "" {
		b, err = readFile(file, maxFile)
		if v.start != nil { // the node reads the file itself, so that it can be renewed
			v.start.paths[key] = file
		}
	}
	v.addKeyFile(key, path.Base(value), b, err)
	v.followFile(key, file)
}
