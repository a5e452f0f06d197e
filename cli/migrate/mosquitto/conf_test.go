package mosquitto

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
)

const somePEM = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"

func TestSettings(t *testing.T) {
	const tls = "listener 8883;certfile pem;keyfile pem;"
	for _, c := range []struct{ name, conf, want, left string }{
		{"defaults", "", `listener.tcp.external=127.0.0.1:1883 listener.tcp.internal=off listener.ws.external=off mqtt.allow_anonymous=false
			listener.tcp.external.zone=mosquitto1 zone.mosquitto1.allow_anonymous=true zone.internal.enable_acl=on
			zone.external.session_expiry_interval=0s mqtt.max_packet_size=256MB zone.external.max_mqueue_len= mqtt.session.max_queue_bytes= zone.external.mqueue_store_qos0=false`, ""},
		{"listeners", "port 1;listener 2 ::1;mount_point a/;max_qos 1;listener 3 # web;protocol websockets;max_queued_messages 0", `mqtt.allow_anonymous=false
			listener.tcp.external=1 listener.tcp.mosquitto2=[::1]:2 listener.tcp.mosquitto2.mountpoint=a/ listener.tcp.mosquitto2.zone=mosquitto2
			zone.mosquitto2.max_qos_allowed=1 zone.mosquitto2.max_mqueue_len=0 listener.ws.external=3`, ""},
		{"limits", "persistent_client_expiration 2m;max_packet_size 900;message_size_limit 100;max_queued_bytes 7",
			"zone.external.session_expiry_interval=60d mqtt.max_packet_size=900 zone.external.max_payload_size=100 zone.external.strict_topics=on mqtt.session.max_queue_bytes=7", ""},
		{"certificates", tls + "capath cas;require_certificate true;use_identity_as_username true;tls_version tlsv1.2", `listener.ssl.external=8883
			listener.ssl.external.fail_if_no_peer_cert=on listener.ssl.external.peer_cert_as_username=cn listener.ssl.external.peer_cert_login=on zone.mosquitto1.allow_anonymous=
			mqtt.allow_anonymous=false listener.ssl.external.tls_versions=tlsv1.3,tlsv1.2`, ""},
		{"subjects", tls + "cafile pem;require_certificate true;use_subject_as_username true", "listener.ssl.external.peer_cert_as_username=rfc2253", ""},
		{"large cookies", "websockets_headers_size 16384;listener 1;protocol websockets", "listener.ws.external.max_header_size=16384", ""},
		{"no WebSocket listener", "websockets_headers_size 16384;listener 1", "", "websockets_headers_size"},
		{"no authority", tls + "cafile gone;require_certificate true", "listener.ssl.external=off", "is missing"},
		{"revocation list", tls + "cafile pem;require_certificate true;crlfile crl", "listener.ssl.external=8883", ""},
		{"no revocation list", tls + "cafile pem;require_certificate true;crlfile pem", "listener.ssl.external=off", "revocation list is missing"},
		{"local beside remote", "per_listener_settings true;listener 1883 127.0.0.1;allow_anonymous true;listener 1884;password_file passwd",
			"listener.tcp.external=1884 listener.tcp.external.zone= listener.tcp.mosquitto1=127.0.0.1:1883 auth.user.unknown=ignore", ""},
		{"anonymous beside passwords", "listener 1;allow_anonymous true;password_file passwd", "mqtt.allow_anonymous=true auth.user.unknown=refuse", ""},
		{"rejects everybody", "per_listener_settings true;listener 1;password_file passwd;listener 2", "listener.tcp.mosquitto2=off", "rejects every client"},
		{"bridge QoS and retained messages", "connection b;address h;remote_clientid c;topic t/# out 1", "bridge.b.max_qos=1 bridge.b.resend_retained=on bridge.b.bridge_mode=true", ""},
		{"bridge state", "connection b;address h;remote_clientid c;notification_topic site/up", "bridge.b.notification_topic=site/up", ""},
		{"bridge state off", "connection b;address h;remote_clientid c;notifications false;notification_topic site/up", "bridge.b.notification_topic=", ""},
		{"local bridge state", "connection b;address h;remote_clientid c;notifications_local_only true;notification_topic site/up", "bridge.b.notification_topic=site/up bridge.b.notification_local_only=true", ""},
		{"bridge QoS for both directions", "connection b;address h;remote_clientid c;topic t/# out;topic c/# in 2", "bridge.b.max_qos=2 bridge.b.forward_qos.1=t/#,0", ""},
		{"bridge with only QoS 0", "connection b;address h;remote_clientid c;topic t/# out 0", "bridge.b.max_qos=1 bridge.b.forward_qos.1=t/#,0", ""},
		{"bridge with a standby", "connection b;addresses h ::1:2 # spare;remote_clientid c;round_robin true", "bridge.b.address=h:1883,[::1]:2", "round_robin is not followed"},
		{"bridge session expiry", "connection b;address h;remote_clientid c;bridge_session_expiry_interval 1", "bridge.b.session_expiry=1s", ""},
		{"endless bridge session", "connection b;address h;remote_clientid c;bridge_session_expiry_interval 4294967295", "bridge.b.session_expiry=auto", ""},
		{"bridge defaults", "connection b;address h;remote_clientid c", "bridge.b.proto_ver=mqttv4 bridge.b.drop_offline=qos0 bridge.b.queue.max_len=", ""},
		{"clean bridge", "connection b;address h;remote_clientid c;cleansession true", "bridge.b.drop_offline=all", ""},
		{"bridge with limits", "max_queued_messages 100;max_queued_bytes 5000;queue_qos0_messages true;connection b;address h;remote_clientid c;cleansession true;local_cleansession false",
			"bridge.b.drop_offline= bridge.b.queue.max_len=120 bridge.b.queue.max_total_size=5000", ""},
		{"bridge without host name check", "connection b;address h;remote_clientid c;bridge_cafile pem;bridge_insecure true;bridge_alpn mqtt", "bridge.b.verify=verify_ca bridge.b.alpn=mqtt", ""},
		{"interface", "listener 1;bind_interface lo", "listener.tcp.external=off", "bind_interface"},
		{"open beside guarded", "per_listener_settings true;listener 1;password_file passwd;acl_file acl;listener 2;allow_anonymous true",
			"mqtt.allow_anonymous=false listener.tcp.external.zone= zone.mosquitto2.allow_anonymous=true zone.mosquitto2.enable_acl=off auth.user.anonymous=ignore", ""},
		{"two sets of users", "per_listener_settings true;listener 1;password_file passwd;listener 2;password_file other", "listener.tcp.mosquitto2=off", "of its own"},
		{"plugins of 2.1", "plugin_load a mosquitto_acl_file.so;plugin_opt_acl_file acl;listener 1;plugin_use a;listener 2;listener_allow_anonymous true",
			"listener.tcp.external.zone= zone.mosquitto2.enable_acl=off zone.mosquitto2.allow_anonymous=true", ""},
		{"foreign plugin", "allow_anonymous true;auth_plugin x.so;auth_opt_key hush", "mqtt.allow_anonymous=false", "plugin_opt_key"},
		{"bad value", "listener 1;max_qos 7", "zone.mosquitto1.max_qos_allowed=", "is not valid for"},
		{"bad line", "listener 1;hush", "", "mosquitto.conf:2"},
		{"bridge", `connection Hub.1;address ::1:8883;password hush;bridge_cafile pem;topic # out 1 "" p/;topic x out 0 a/ p/a/;topic c/# in 2 up/ ""`,
			`bridge.hub_1.address=[::1]:8883 bridge.hub_1.start_type=manual bridge.hub_1.password=hush bridge.hub_1.ssl=on bridge.hub_1.forwards=#,a/x
			bridge.hub_1.mountpoint=p/ bridge.hub_1.subscription.1.topic=c/# bridge.hub_1.subscription.1.qos=2 bridge.hub_1.receive_mountpoint=up/`, "client ID"},
		{"prefix taken off", `connection b;address h;topic # both 0 "" p/`, "bridge.b.forwards=# bridge.b.subscription.1.topic=p/# bridge.b.receive_strip_prefix=p/", "client ID"},
		{"word for a QoS", "connection b;address h;topic # both solar/", "bridge.b.forwards=# bridge.b.subscription.1.qos=0", "client ID"},
		{"two prefixes", `connection b;address h;remote_clientid c;topic a in 0 "" p/;topic b in 0 "" q/`,
			"bridge.b.subscription.2.topic=q/b bridge.b.receive_mapping.1=p/a,p/, bridge.b.receive_mapping.2=q/b,q/, bridge.b.receive_strip_prefix=", ""},
		{"prefix and renamed topic", `connection b;address h;remote_clientid c;topic R/# out 0 solar/;topic x out;topic "" out 1 home/alarm cloud/alarm`,
			"bridge.b.forwards=solar/R/#,x,home/alarm bridge.b.mapping.1=solar/R/#,solar/, bridge.b.mapping.2=home/alarm,home/alarm,cloud/alarm", ""},
		{"wildcard in a prefix", `connection b;address h;topic a in 0 "" +/`, "bridge.b.subscription.1.topic=", "mosquitto.conf:3, in"},
	} {
		t.Run(c.name, func(t *testing.T) {
			inv := read(t, tree(t, files{"mosquitto.conf": strings.ReplaceAll(c.conf, ";", "\n"),
				"pem": somePEM, "crl": strings.ReplaceAll(somePEM, "CERTIFICATE", "X509 CRL"), "cas/0123abcd.0": somePEM, "passwd": sample(t, "passwd"), "acl": sample(t, "acl")}))
			for pair := range strings.FieldsSeq(c.want) {
				key, value, _ := strings.Cut(pair, "=")
				equal(t, key, inv.Settings[key], value)
			}
			if left := counted(inv, inventory.Settings, inventory.Left, c.left); (left > 0) != (c.left != "") {
				t.Errorf("want %q left, got %+v", c.left, inv.Rows)
			}
		})
	}
}

func TestCopiedTree(t *testing.T) {
	for name, at := range map[string]struct{ conf, data, was, dataWas string }{
		"root":      {"etc/mosquitto/", "var/lib/mosquitto/", "/etc/mosquitto/", "/var/lib/mosquitto"},
		"flat":      {"", "", "/etc/mosquitto/", "/var/lib/mosquitto/"},
		"container": {"config/", "data/", "/mosquitto/config/", "/mosquitto/data/"},
		"windows":   {"", "", `C:\Program Files\mosquitto\`, `C:\data\`},
	} {
		t.Run(name, func(t *testing.T) {
			inv := read(t, tree(t, files{
				at.conf + "mosquitto.conf":    "persistence true\npersistence_location " + at.dataWas + "\ninclude_dir " + at.was + "conf.d",
				at.conf + "conf.d/a.conf":     "password_file " + at.was + "passwd",
				at.conf + "conf.d/B.conf":     "listener 8883\ncertfile " + at.was + "certs/pem\nkeyfile certs/pem",
				at.conf + "conf.d/c.conf.old": "allow_anonymous true",
				at.conf + "certs/pem":         somePEM,
				at.conf + "passwd":            sample(t, "passwd"),
				at.data + "mosquitto.db":      sample(t, "2.1.db"),
			}))
			equal(t, "users, sessions", []int{len(inv.Users), len(inv.Sessions)}, []int{4, 3})
			equal(t, "certificate", string(inv.Files["listener.ssl.external.certfile"]), somePEM)
			equal(t, "anonymous", inv.Settings["mqtt.allow_anonymous"], "false")
		})
	}
}

func TestDirectoryNameIsNotAPattern(t *testing.T) {
	inv := read(t, tree(t, files{
		"etc [old]/mosquitto.conf": "include_dir conf.d", "etc [old]/conf.d/a.conf": "listener 1884",
	}), "etc [old]")
	equal(t, "listener", inv.Settings["listener.tcp.external"], "1884")
}

func TestUnknownRulesAllowNothing(t *testing.T) {
	for _, line := range []string{"acl_file gone", "acl_file bad", "include_dir gone", "plugin x.so",
		"plugin mosquitto_dynamic_security.so\nplugin_opt_config_file bad"} {
		inv := read(t, tree(t, files{"mosquitto.conf": "persistence true\n" + line, "bad": "pattern #\npattern dney a", "mosquitto.db": sample(t, "2.1.db")}))
		equal(t, line, inv.Rules, denyAll)
		equal(t, line, session(t, inv, "away").Subscriptions, nil)
		equal(t, line, len(session(t, inv, "away").Queue), 3)
	}
}
