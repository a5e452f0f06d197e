package mosquitto

import (
	"cmp"
	"strings"

	"github.com/lacewing-mqtt/lacewing/migrate/inventory"
)

// scope is what an option is about.
type scope int

const (
	scopeUnknown scope = iota
	scopeBroker
	scopeListener
	scopeSecurity // a listener with per_listener_settings, else the broker
	scopeBridge
	scopePlugin
)

// family is options that are left for the same reason, if nothing has taken them.
type family struct {
	scope     scope
	names     string
	why, todo string
}

var families = []family{
	{scope: scopeBroker, names: `listener connection include_dir per_listener_settings plugin global_plugin plugin_load
		persistence persistence_file persistence_location persistent_client_expiration max_inflight_messages
		max_queued_messages max_queued_bytes max_packet_size message_size_limit queue_qos0_messages retain_available
		retry_interval sys_interval upgrade_outgoing_qos`},
	{scope: scopeListener, names: `port bind_address bind_interface protocol socket_domain mount_point max_connections max_qos
		max_topic_alias use_username_as_clientid listener_allow_anonymous plugin_use enable_proxy_protocol cafile capath
		certfile keyfile ciphers tls_version require_certificate use_identity_as_username use_subject_as_username crlfile
		psk_hint proxy_protocol_v2_require_tls`},
	{scope: scopeSecurity, names: "allow_anonymous password_file acl_file"},
	{scope: scopeBridge, names: `address topic remote_clientid remote_username remote_password local_clientid cleansession
		keepalive_interval restart_timeout start_type try_private bridge_protocol_version bridge_outgoing_retain
		bridge_max_packet_size bridge_cafile bridge_capath bridge_certfile bridge_keyfile bridge_ciphers bridge_tls_version
		bridge_tls_use_os_certs`},

	{scopeBroker, "autosave_interval autosave_on_changes store_clean_interval retain_expiry_interval",
		"not needed: the store writes as messages come, and cleans itself", ""},
	{scopeBroker, "log_dest log_facility log_type log_timestamp log_timestamp_format connection_messages websockets_log_level",
		"Lacewing logs to standard output, by log.level and log.format", ""},
	{scopeBroker, "pid_file user memory_limit", "a matter of the service manager", ""},
	{scopeBroker, "set_tcp_nodelay packet_buffer_size max_inflight_bytes allow_duplicate_messages",
		"Lacewing has no such setting", ""},
	{scopeBroker, "websockets_headers_size", "only WebSocket listeners have such a limit, and there is none", ""},
	{scopeBroker, "check_retain_source", "the right to publish a retained message is not checked again after the move", ""},
	{scopeBroker, "max_keepalive", "clients may choose any keep-alive", "set zone.external.server_keepalive to give those of MQTT 5 one"},
	{scopeBroker, "global_max_clients global_max_connections", "connections are limited for each listener", "set max_connections of the listeners"},
	{scopeBroker, "enable_control_api", "there are no $CONTROL topics", "use ctl or the REST API"},
	{scopeBroker, "clientid_prefixes", "any client id is let in", "give the clients passwords if the prefix was their secret"},
	{scopeSecurity, "allow_zero_length_clientid auto_id_prefix listener_auto_id_prefix", "a client without an id gets one of Lacewing's making", ""},
	{scopeSecurity, "auth_plugin_deny_special_chars", "not needed: a name never becomes a wildcard", ""},
	{scopeSecurity, "psk_file", "MQTT listeners have no pre-shared keys", "give these devices passwords or certificates"},
	{scopeListener, "accept_protocol_versions", "each listener takes MQTT 3.1, 3.1.1 and 5", ""},
	{scopeListener, "ciphers_tls1.3 dhparamfile max_topic_alias_broker", "Lacewing chooses that itself", ""},
	{scopeListener, "tls_engine tls_engine_kpass_sha1 tls_keyform", "keys are read from PEM files only", "give the listener such a key"},
	{scopeListener, "disable_client_cert_date_checks", "expired certificates are refused", "renew them before the move"},
	{scopeListener, "http_dir", "listeners serve no files", "serve them by a web server"},
	{scopeListener, "websockets_origin", "the origin of a page is not checked", "check it in a proxy"},
	{scopeBridge, "notifications notifications_local_only notification_topic", "a bridge publishes no state", "watch lacewing ctl bridges list, or the metrics"},
	{scopeBridge, "local_username local_password local_cleansession", "a bridge is no client of its own broker, and passes no access rules", ""},
	{scopeBridge, "bridge_insecure", "the name in the far end's certificate is checked", "set server_name_indication of the bridge if it is not that of the address"},
	{scopeBridge, "bridge_identity bridge_psk bridge_alpn bridge_require_ocsp", "the TLS of bridges has no pre-shared keys, ALPN or OCSP",
		"use a port of the far end that needs none of them"},
	{scopeBridge, `round_robin idle_timeout threshold bridge_attempt_unsubscribe bridge_bind_address bridge_ciphers_tls1.3
		bridge_max_topic_alias bridge_receive_maximum bridge_reload_type bridge_session_expiry_interval bridge_tcp_keepalive
		bridge_tcp_user_timeout`, "bridges have no such setting", ""},
}

var familyOf = func() map[string]family {
	m := map[string]family{}
	for _, f := range families {
		for name := range strings.FieldsSeq(f.names) {
			m[name] = f
		}
	}
	return m
}()

var aliases = map[string]string{
	"addresses": "address", "auth_plugin": "plugin", "maximum_qos": "max_qos", "retained_persistence": "persistence",
	"clientid": "remote_clientid", "username": "remote_username", "password": "remote_password",
}

func canonical(name string) string {
	if rest, ok := strings.CutPrefix(name, "auth_opt_"); ok {
		return "plugin_opt_" + rest
	}
	return cmp.Or(aliases[name], name)
}

func scopeOf(name string) scope {
	if name = canonical(name); strings.HasPrefix(name, "plugin_opt_") {
		return scopePlugin
	}
	return familyOf[name].scope
}

// leftovers gives a row to each option that nothing has taken. Values and unknown words may be secrets.
func (r *reader) leftovers() {
	for _, o := range r.conf.options {
		switch f := familyOf[o.name]; {
		case o.taken:
		case scopeOf(o.name) == scopeUnknown || o.value == "":
			r.left(inventory.Settings, o.place, 1, "no option of mosquitto 1.4 to 2.1 with its value", "look at the line")
		case scopeOf(o.name) == scopePlugin:
			r.left(inventory.Settings, o.name, 1, "an option of a plugin of mosquitto", "")
		default:
			r.left(inventory.Settings, o.name, 1, cmp.Or(f.why, "without effect at "+o.place+", or part of something that is left"), f.todo)
		}
	}
}
