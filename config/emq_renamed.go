package config

import (
	"strconv"
	"strings"
)

// KeyOfEMQX4 is a key of EMQX 4 that has another name or other values in Lacewing.
type KeyOfEMQX4 struct {
	Theirs string // * matches one level, and a final ** matches the rest
	Ours   string // with the same wildcards
	Note   string
	Value  func(string) string // nil if the values are the same
}

// Rename reports whether name matches k, and returns its name in Lacewing.
func (k KeyOfEMQX4) Rename(name string) (ours string, ok bool) {
	ours = k.Ours
	for want := range strings.SplitSeq(k.Theirs, ".") {
		var level string
		level, name, _ = strings.Cut(name, ".")
		switch {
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

// RenamedInEMQX4 returns the keys that environment variables and lacewing migrate translate. The first match applies.
func RenamedInEMQX4() []KeyOfEMQX4 {
	replace := func(pairs ...string) func(string) string {
		return func(text string) string { return strings.NewReplacer(pairs...).Replace(text) }
	}
	verify := replace("true", "verify_peer", "false", "verify_none")
	milliseconds := func(text string) string {
		if _, err := strconv.Atoi(text); err == nil {
			return text + "ms"
		}
		return text
	}
	return []KeyOfEMQX4{
		{Theirs: "zone.*.rate_limit.conn_messages_in", Ours: "zone.*.publish_limit"},
		{Theirs: "broker.shared_subscription_strategy", Ours: "broker.shared_subscription_strategy", Note: "hash_clientid becomes hash", Value: replace("hash_clientid", "hash")},
		{Theirs: "listener.ws.external.fail_if_no_subprotocol", Ours: "mqtt.websocket_protocol_header", Note: "applies to all listeners"},
		{Theirs: "auth.mnesia.password_hash", Ours: "auth.user.password_hash", Note: "applies to new passwords; sha512 becomes sha256", Value: replace("sha512", "sha256")},
		{Theirs: "auth.http.*.url", Ours: "auth.http.*"},
		{Theirs: "auth.http.*.headers.content_type", Ours: "auth.http.*.content_type", Note: "the prefix application/ is removed", Value: replace("application/", "")},
		{Theirs: "auth.http.*.headers.content-type", Ours: "auth.http.*.content_type", Note: "the prefix application/ is removed", Value: replace("application/", "")},
		{Theirs: "auth.http.auth_req.headers.*", Ours: "auth.http.header.*", Note: "applies to all three requests"},
		{Theirs: "auth.http.timeout", Ours: "auth.http.request.timeout"},
		{Theirs: "auth.http.connect_timeout", Ours: "auth.http.request.connect_timeout"},
		{Theirs: "auth.http.ssl.verify", Ours: "auth.http.ssl.verify", Note: "true becomes verify_peer", Value: verify},
		{Theirs: "auth.mongo.username", Ours: "auth.mongo.login"},
		{Theirs: "auth.mongo.ssl.*", Ours: "auth.mongo.ssl_opts.*"},
		{Theirs: "auth.mysql.ssl.*", Ours: "auth.mysql.ssl_opts.*"},
		{Theirs: "auth.pgsql.ssl.*", Ours: "auth.pgsql.ssl_opts.*"},
		{Theirs: "auth.ldap.bind_as_user", Ours: "auth.ldap.method", Note: "true becomes bind", Value: replace("true", "bind", "false", "compare")},
		{Theirs: "web.hook.url", Ours: "web.hook.api.url"},
		{Theirs: "web.hook.body.encoding_of_payload_field", Ours: "web.hook.encode_payload"},
		{Theirs: "web.hook.ssl.verify", Ours: "web.hook.ssl.verify", Note: "true becomes verify_peer", Value: verify},
		{Theirs: "prometheus.push.gateway.server", Ours: "statsd.push.gateway.server"},
		{Theirs: "prometheus.interval", Ours: "statsd.interval", Note: "a plain number means milliseconds", Value: milliseconds},
		{Theirs: "auth_order", Ours: "auth.order", Note: "mnesia becomes username,clientid", Value: replace("none", "", "mnesia", "username,clientid")},
		{Theirs: "coap.bind.udp.1", Ours: "coap.port"},
		{Theirs: "coap.bind.dtls.1", Ours: "coap.dtls.port"},
		{Theirs: "lwm2m.bind.udp.1", Ours: "lwm2m.port"},
		{Theirs: "lwm2m.bind.dtls.1", Ours: "lwm2m.dtls.port"},
	}
}

// renameFromEMQX4 translates a key and its value, if the key is one of RenamedInEMQX4.
func renameFromEMQX4(name, text string) (key, value string, ok bool) {
	for _, k := range RenamedInEMQX4() {
		if key, ok = k.Rename(name); ok {
			if k.Value != nil {
				text = k.Value(text)
			}
			return key, text, true
		}
	}
	return "", "", false
}
