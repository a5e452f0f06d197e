package emq

import (
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/migrate/inventory"
)

// key4 is an EMQX 4 key that has another name in Lacewing, or no equivalent. Keys that are not listed have the same
// name as in EMQ X 3.
type key4 struct {
	theirs string // * matches one segment, and a final ** matches the rest
	ours   string // with the same wildcards; empty if there is no equivalent
	note   string
	value  func(string) string
	// matters marks a key without an equivalent that the plan must point out, unless its value is off.
	matters bool
	// restricts marks such a key if it makes EMQX reject something that a node would allow.
	restricts bool
}

// keys4 is also the source of the tables in docs/reference/migration-keys.md. The first matching entry applies.
var keys4 = []key4{
	{theirs: "zone.*.rate_limit.conn_messages_in", ours: "zone.*.publish_limit"},
	{theirs: "broker.shared_subscription_strategy", ours: "broker.shared_subscription_strategy", note: "hash_clientid becomes hash", value: replace("hash_clientid", "hash")},
	{theirs: "listener.ws.external.fail_if_no_subprotocol", ours: "mqtt.websocket_protocol_header", note: "applies to all listeners"},
	{theirs: "auth.mnesia.password_hash", ours: "auth.user.password_hash", note: "applies to new passwords; sha512 becomes sha256", value: replace("sha512", "sha256")},
	{theirs: "auth.http.*.url", ours: "auth.http.*"},
	{theirs: "auth.http.*.headers.content_type", ours: "auth.http.*.content_type", note: "the prefix application/ is removed", value: replace("application/", "")},
	{theirs: "auth.http.*.headers.content-type", ours: "auth.http.*.content_type", note: "the prefix application/ is removed", value: replace("application/", "")},
	{theirs: "auth.http.auth_req.headers.*", ours: "auth.http.header.*", note: "applies to all three requests"},
	{theirs: "auth.http.timeout", ours: "auth.http.request.timeout"},
	{theirs: "auth.http.connect_timeout", ours: "auth.http.request.connect_timeout"},
	{theirs: "auth.http.ssl.verify", ours: "auth.http.ssl.verify", note: "true becomes verify_peer", value: verify},
	{theirs: "auth.mongo.username", ours: "auth.mongo.login"},
	{theirs: "auth.mongo.ssl.*", ours: "auth.mongo.ssl_opts.*"},
	{theirs: "auth.mysql.ssl.*", ours: "auth.mysql.ssl_opts.*"},
	{theirs: "auth.pgsql.ssl.*", ours: "auth.pgsql.ssl_opts.*"},
	{theirs: "auth.ldap.bind_as_user", ours: "auth.ldap.method", note: "true becomes bind", value: replace("true", "bind", "false", "compare")},
	{theirs: "web.hook.url", ours: "web.hook.api.url"},
	{theirs: "web.hook.body.encoding_of_payload_field", ours: "web.hook.encode_payload"},
	{theirs: "web.hook.ssl.verify", ours: "web.hook.ssl.verify", note: "true becomes verify_peer", value: verify},
	{theirs: "prometheus.push.gateway.server", ours: "statsd.push.gateway.server"},
	{theirs: "prometheus.interval", ours: "statsd.interval", note: "a plain number means milliseconds", value: milliseconds},
	{theirs: "auth_order", ours: "auth.order", note: "mnesia becomes username,clientid", value: replace("none", "", "mnesia", "username,clientid")},
	{theirs: "coap.bind.udp.1", ours: "coap.port"},
	{theirs: "coap.bind.dtls.1", ours: "coap.dtls.port"},
	{theirs: "lwm2m.bind.udp.1", ours: "lwm2m.port"},
	{theirs: "lwm2m.bind.dtls.1", ours: "lwm2m.dtls.port"},

	{theirs: "zone.*.rate_limit.conn_bytes_in", note: "byte rates are limited per listener, with rate_limit", matters: true},
	{theirs: "acl_order", note: "access rules are checked in the authentication order, with acl.conf last", matters: true, restricts: true},
	{theirs: "mqtt.exclusive_subscription", note: "exclusive subscriptions are not supported", matters: true},
	{theirs: "auth.mongo.srv_record", note: "list the servers, or use a mongodb+srv:// URL instead", matters: true},
	{theirs: "zone.*.quota.**", note: "delivery quotas are not supported", matters: true},
	{theirs: "zone.*.bypass_auth_plugins", note: "authentication plugins apply in every zone", matters: true},
	{theirs: "zone.*.enable_flapping_detect", note: "clients that reconnect frequently are not banned", matters: true},
	{theirs: "listener.*.*.peer_cert_as_clientid", note: "use peer_cert_as_username with use_username_as_clientid instead", matters: true},
	{theirs: "listener.*.*.key_password", note: "encrypted private keys are not supported", matters: true},
	{theirs: "listener.*.*.enable_crl_check", note: "lists of revoked certificates are not downloaded; set the listener's crlfile instead", matters: true},
	{theirs: "listener.*.*.verify_peer_ext_key_usage", note: "additional extended key usages cannot be required", matters: true},
	{theirs: "listener.*.*.enable_ocsp_stapling", note: "OCSP stapling is not supported", matters: true},
	{theirs: "listener.*.*.check_origin_enable", note: "the WebSocket Origin header is not checked", matters: true, restricts: true},
	{theirs: "module.rewrite.pub.**", note: "a rewrite rule applies to both publishing and subscribing", matters: true},
	{theirs: "module.rewrite.sub.**", note: "a rewrite rule applies to both publishing and subscribing", matters: true},
	{theirs: "web.hook.rule.client.connect.*", note: "the web hook has no such event", matters: true},
	{theirs: "web.hook.rule.client.connack.*", note: "the web hook has no such event", matters: true},
	{theirs: "auth.http.*.headers.*", note: "the headers of auth_req are sent with all requests", matters: true},

	{theirs: "auth.mnesia.as", note: "used only to tell usernames from client IDs during the migration"},
	{theirs: "modules.loaded_file", note: "used only to find the enabled modules during the migration"},
	{theirs: "mqtt.strict_mode", note: "packets are always validated"},
	{theirs: "zone.*.strict_mode", note: "packets are always validated"},
	{theirs: "listener.*.*.check_origins"},
	{theirs: "listener.*.*.allow_origin_absence"},
	{theirs: "listener.*.*.fail_if_no_subprotocol"},
	{theirs: "listener.*.*.supported_subprotocols"},
	{theirs: "listener.*.*.mqtt_piggyback"},
	{theirs: "listener.*.*.depth"},
	{theirs: "zone.*.conn_congestion.**"},
	{theirs: "auth.http.enable_pipelining"},
	{theirs: "auth.jwt.signature_format"},
	{theirs: "crl_cache_http_timeout"},
	{theirs: "crl_cache_refresh_interval"},
	{theirs: "alarm.**"},
}

var verify = replace("true", "verify_peer", "false", "verify_none")

func replace(pairs ...string) func(string) string { return strings.NewReplacer(pairs...).Replace }

func milliseconds(text string) string {
	if _, err := strconv.Atoi(text); err == nil {
		return text + "ms"
	}
	return text
}

// lookup4 returns the entry that matches an EMQX 4 key, and the key's name in Lacewing.
func lookup4(name string) (k key4, ours string, ok bool) {
	for _, k := range keys4 {
		if ours, ok := k.rename(name); ok {
			return k, ours, true
		}
	}
	return key4{}, "", false
}

func (k key4) rename(name string) (ours string, ok bool) {
	ours = k.ours
	for want := range strings.SplitSeq(k.theirs, ".") {
		var level string
		switch level, name, _ = strings.Cut(name, "."); {
		case level == "":
			return "", false
		case want == "**":
			return ours, true
		case want == "*":
			ours = strings.Replace(ours, "*", level, 1)
		case want != level:
			return "", false
		}
	}
	return ours, name == ""
}

// unsupportedKey reports a key that has no equivalent in Lacewing.
func (r *reader) unsupportedKey(k key4, name, text string) {
	if !k.matters || text == "off" || text == "false" || text == "none" {
		r.list(inventory.Settings, family(name), notApplicable)
		return
	}
	f := left(k.note, "check whether your clients depend on it")
	f.open = k.restricts
	r.list(inventory.Settings, name, f)
	if level := lastLevel(name); level == "enable_crl_check" || level == "verify_peer_ext_key_usage" || level == "peer_cert_as_clientid" {
		r.lostChecks = append(r.lostChecks, name)
	}
}
