package mosquitto

import (
	"cmp"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
)

// scope is the part of the configuration that an option applies to.
type scope int

const (
	scopeUnknown scope = iota
	scopeBroker
	scopeListener
	scopeSecurity // a listener if per_listener_settings is on, otherwise the broker
	scopeBridge
	scopePlugin
)

// family is a group of options. If one of them is not migrated, its row shows why and todo.
type family struct {
	scope     scope
	names     string
	why, todo string
}

var families = []family{
	{scope: scopeBroker, names: `listener connection include_dir per_listener_settings plugin global_plugin plugin_load
		persistence persistence_file persistence_location persistent_client_expiration max_inflight_messages
		max_queued_messages max_queued_bytes max_packet_size message_size_limit queue_qos0_messages retain_available
		retry_interval sys_interval upgrade_outgoing_qos max_keepalive global_max_clients global_max_connections`},
	{scope: scopeListener, names: `port bind_address bind_interface protocol socket_domain mount_point max_connections max_qos
		max_topic_alias use_username_as_clientid listener_allow_anonymous plugin_use enable_proxy_protocol cafile capath
		certfile keyfile ciphers tls_version require_certificate use_identity_as_username use_subject_as_username crlfile
		psk_hint proxy_protocol_v2_require_tls`},
	{scope: scopeSecurity, names: "allow_anonymous password_file acl_file"},
	{scope: scopeBridge, names: `address topic remote_clientid remote_username remote_password local_clientid cleansession local_cleansession
		keepalive_interval restart_timeout start_type try_private bridge_protocol_version bridge_outgoing_retain
		bridge_max_packet_size bridge_cafile bridge_capath bridge_certfile bridge_keyfile bridge_ciphers bridge_tls_version
		bridge_tls_use_os_certs bridge_insecure bridge_alpn notifications notifications_local_only notification_topic
		round_robin bridge_session_expiry_interval`},

	{scopeBroker, "autosave_interval autosave_on_changes store_clean_interval retain_expiry_interval",
		"not needed: the store writes messages as they arrive, and compacts itself", ""},
	{scopeBroker, "log_dest log_facility log_type log_timestamp log_timestamp_format connection_messages websockets_log_level",
		"Lacewing has its own log; see log.level and log.format", ""},
	{scopeBroker, "pid_file user memory_limit", "configure this in the service manager", ""},
	{scopeBroker, "set_tcp_nodelay packet_buffer_size max_inflight_bytes allow_duplicate_messages",
		"Lacewing has no such setting", ""},
	{scopeBroker, "websockets_headers_size", "the limit applies only to WebSocket listeners, and none is configured", ""},
	{scopeBroker, "check_retain_source", "the publisher's permissions are not checked again when a retained message is delivered", ""},
	{scopeBroker, "enable_control_api", "there are no $CONTROL topics", "use lacewing ctl or the REST API"},
	{scopeBroker, "clientid_prefixes", "any client ID is accepted", "give the clients passwords if the prefix served as a secret"},
	{scopeSecurity, "allow_zero_length_clientid auto_id_prefix listener_auto_id_prefix", "Lacewing assigns its own ID to a client that has none", ""},
	{scopeSecurity, "auth_plugin_deny_special_chars", "not needed: a username or client ID is never treated as a wildcard", ""},
	{scopeSecurity, "psk_file", "MQTT listeners do not support pre-shared keys", "give these devices passwords or certificates"},
	{scopeListener, "accept_protocol_versions", "every listener accepts MQTT 3.1, 3.1.1 and 5", ""},
	{scopeListener, "ciphers_tls1.3 dhparamfile max_topic_alias_broker", "not configurable in Lacewing", ""},
	{scopeListener, "tls_engine tls_engine_kpass_sha1 tls_keyform", "keys are read from PEM files only", "provide the listener's key as a PEM file"},
	{scopeListener, "disable_client_cert_date_checks", "expired certificates are always rejected", "renew expired certificates before the migration"},
	{scopeListener, "http_dir", "listeners do not serve static files", "serve the files with a web server"},
	{scopeListener, "websockets_origin", "the WebSocket Origin header is not checked", "check it in a proxy"},
	{scopeBridge, "local_username local_password", "a bridge does not log in to its own broker, and access rules do not apply to it", ""},
	{scopeBridge, "bridge_identity bridge_psk bridge_require_ocsp", "bridges do not support pre-shared keys or OCSP",
		"use a port of the remote broker that requires neither"},
	{scopeBridge, `idle_timeout threshold bridge_attempt_unsubscribe bridge_bind_address bridge_ciphers_tls1.3
		bridge_max_topic_alias bridge_receive_maximum bridge_reload_type bridge_tcp_keepalive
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

// restricts reports whether an option that Lacewing lacks makes mosquitto reject some clients, or withhold some messages.
func (r *reader) restricts(o *option) bool {
	switch o.name {
	case "check_retain_source":
		return r.policy != nil && (section{o}).flag(o.name, true)
	case "allow_zero_length_clientid":
		return !(section{o}).flag(o.name, true)
	case "accept_protocol_versions":
		return !strings.Contains(o.value, "3") || !strings.Contains(o.value, "4") || !strings.Contains(o.value, "5")
	}
	return o.name == "clientid_prefixes" || o.name == "websockets_origin"
}

// reportUnused adds a row for each option that was not handled. It never shows values or unknown words, which may be
// secrets.
func (r *reader) reportUnused() {
	for _, o := range r.conf.options {
		switch f := familyOf[o.name]; {
		case o.used:
		case scopeOf(o.name) == scopeUnknown || o.value == "":
			r.mistake(o.place, "not an option of mosquitto 1.4 to 2.1, or the value is missing", "check this line")
		case r.restricts(o):
			r.open(inventory.Settings, o.name, inventory.Left, f.why, f.todo)
		case scopeOf(o.name) == scopePlugin:
			r.left(inventory.Settings, o.name, 1, "an option of a mosquitto plugin", "")
		default:
			r.left(inventory.Settings, o.name, 1, cmp.Or(f.why, "has no effect at "+o.place+", or belongs to something that is not migrated"), f.todo)
		}
	}
}
