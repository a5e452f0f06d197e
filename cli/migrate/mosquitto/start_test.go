package mosquitto

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
)

// load translates a configuration, whose lines are separated by semicolons, as a start in the directory of its files does.
func load(t *testing.T, conf string, more files, environ ...string) (*config.Config, error) {
	all := files{"etc/mosquitto.conf": strings.ReplaceAll(conf, ";", "\n"), "passwd": sample(t, "passwd"), "acl": sample(t, "acl"), "pem": somePEM}
	maps.Copy(all, more)
	t.Chdir(tree(t, all))
	o, _, _ := (&Deployment{File: "etc/mosquitto.conf"}).Prepare(table, config.LoadOptions{Environ: environ})
	return config.Load(table, o)
}

func TestStartRefuses(t *testing.T) {
	const accept = "LACEWING_COMPAT__ACCEPT_LOSSES="
	for _, c := range []struct {
		name, conf string
		more       files
		want, loss string
	}{
		{"missing password file", "listener 1;password_file none", nil, "mosquitto.conf:2: none: cannot be read", ""},
		{"missing ACL file", "listener 1;acl_file none", nil, "mosquitto.conf:2: none: cannot be read", ""},
		{"namesake beside the configuration", "password_file pw", files{"etc/pw": ""}, "pw: cannot be read", ""},
		{"namesake of an absolute path", "acl_file /none/acl", nil, "/none/acl: cannot be read", ""},
		{"missing file of a plugin", "plugin mosquitto_acl_file.so;plugin_opt_acl_file none", nil, "mosquitto.conf:2: none", ""},
		{"missing directory", "include_dir none", nil, "include_dir none: cannot be read", ""},
		{"missing CA", "listener 1;certfile pem;keyfile pem;cafile none;require_certificate true", nil, "mosquitto.conf:4: none", ""},
		{"broken hash", "password_file pw", files{"pw": "u:$7$1"}, "pw:1", ""},
		{"broken rule", "acl_file rules", files{"rules": "usr a"}, "rules:1", ""},
		{"foreign plugin", "listener 1;plugin /lib/auth.so", nil, "mosquitto.conf:2: auth.so", ""},
		{"bad flag", "listener 1;require_certificate yes", nil, "mosquitto.conf:2: require_certificate: expected true or false", ""},
		{"file of no listener", "acl_file acl;per_listener_settings true;listener 1", nil, "mosquitto.conf:1: acl_file", ""},
		{"option that the releases give to different listeners", "listener 1;port 2;require_certificate true", nil,
			"mosquitto.conf:3: require_certificate: mosquitto 2.0 gives it to the listener at etc/mosquitto.conf:1", ""},
		{"security option without a listener in its file", "per_listener_settings true;listener 1;password_file passwd;include_dir d",
			files{"d/a.conf": "allow_anonymous true"}, "d/a.conf:1: allow_anonymous: no listener line precedes it", ""},
		{"settings per listener turned off again", "per_listener_settings true;per_listener_settings false", nil, "mosquitto.conf:2: per_listener_settings", ""},
		{"option of another file's bridge", "connection b;address h;include_dir d", files{"d/a.conf": "bridge_cafile pem"}, "d/a.conf:1: bridge_cafile", ""},
		{"one address twice", "listener 1 0.0.0.0;listener 1;socket_domain ipv4", nil, "the listener at etc/mosquitto.conf:1 has the same address", "etc/mosquitto.conf:2:_listener_1_ipv4"},
		{"host of the other family", "listener 1 127.0.0.1;socket_domain ipv6", nil, "mosquitto.conf:1: listener 1 127.0.0.1", "listener_1_127.0.0.1"},
		{"misspelled option", "acl_fle acl", nil, "mosquitto.conf:1: not an option", "etc/mosquitto.conf:1"},
		{"restriction", "include_dir d", files{"d/a.conf": "\nclientid_prefixes a"}, "d/a.conf:2: clientid_prefixes", "clientid_prefixes"},
		{"check of retained messages", "acl_file acl;check_retain_source true", nil, "mosquitto.conf:2: check_retain_source", "check_retain_source"},
		{"pre-shared keys", "listener 1;listener 2;psk_hint h", nil, "mosquitto.conf:3: listener 2", "listener_2"},
		{"files of one listener", "per_listener_settings true;listener 1;acl_file acl;listener 2;acl_file b", files{"b": ""}, "mosquitto.conf:4", "listener_2"},
		{"foreign database", "persistence true", files{"mosquitto.db": "text"}, "mosquitto.db: cannot be read", "database"},
		{"truncated database", "persistence true", files{"mosquitto.db": sample(t, "2.1.db")[:200]}, "truncated", "database"},
	} {
		t.Run(c.name, func(t *testing.T) {
			text := fmt.Sprint(second(load(t, c.conf, c.more)))
			if !strings.Contains(text, c.want) || strings.Contains(text, accept) != (c.loss != "") || c.loss != "" && !strings.HasSuffix(text, accept+c.loss) {
				t.Errorf("got %s\nwant %q and the loss %q", text, c.want, c.loss)
			}
		})
		t.Run(c.name+", accepted", func(t *testing.T) {
			_, err := load(t, c.conf, c.more, accept+c.loss+",none,pw,pw:1,rules:1,all_rules,auth.so,include_dir_none")
			equal(t, fmt.Sprint("starts, with ", err), err == nil, c.loss != "")
		})
	}
}

func second[A, B any](_ A, b B) B { return b }

func TestStartOpensOnlyWhatIsStated(t *testing.T) {
	const password, cookie = "LACEWING_DASHBOARD__DEFAULT_USER__PASSWORD=", "LACEWING_NODE__COOKIE="
	for _, c := range []struct{ name, conf, environ, want string }{
		{"nothing", "listener 1", "", "dashboard.listener.http=off management.listener.http=off cluster.listen=off listener.tcp.internal=off listener.ws.external=off"},
		{"empty secrets", "listener 1", password + " " + cookie, "dashboard.listener.http=off cluster.listen=off"},
		{"password", "listener 1", password + "x", "dashboard.listener.http=18083 management.listener.http=8080 cluster.listen=off"},
		{"port in use", "listener 8080", password + "x", "dashboard.listener.http=18083 management.listener.http=off"},
		{"cookie", "listener 1", cookie + "x", "dashboard.listener.http=off cluster.listen="},
		{"variable of EMQX", "listener 1", "EMQX_ALLOW_ANONYMOUS=true", "mqtt.allow_anonymous=false"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg, err := load(t, c.conf, nil, strings.Fields(c.environ)...)
			if err != nil {
				t.Fatal(err)
			}
			for pair := range strings.FieldsSeq(c.want) {
				key, value, _ := strings.Cut(pair, "=")
				equal(t, key, cfg.Text(key), value)
			}
		})
	}
}

func TestStartTranslates(t *testing.T) {
	const tls = "listener 1;certfile pem;keyfile pem;"
	for _, c := range []struct{ name, conf, want string }{
		{"each file has its own listener", "listener 1;include_dir d;max_connections 9",
			"listener.tcp.port1.max_connections=9 listener.tcp.external=3 listener.tcp.external.max_connections=5 listener.tcp.port2.max_connections=102400"},
		{"default listener without port", "max_connections 5;listener 2", "listener.tcp.external=1883 listener.tcp.port2=2"},
		{"default values open no listener", "max_connections -1;listener 2", "listener.tcp.external=2"},
		{"two families", "listener 1;socket_domain ipv4;listener 1;socket_domain ipv6",
			"listener.tcp.external=0.0.0.0:1 listener.tcp.mosquitto2=[::]:1 listener.tcp.mosquitto2.ipv6_only=true"},
		{"quotes", `listener 1;mount_point "a"`, `listener.tcp.external.mountpoint="a"`},
		{"no limits", "listener 1;max_connections 0;persistent_client_expiration 999y", "listener.tcp.external.max_connections=1024000 zone.external.session_expiry_interval=0"},
		{"unused capath", tls + "capath none", "listener.ssl.external=1"},
		{"capath beside cafile", tls + "cafile pem;capath d;require_certificate true", "listener.ssl.external.fail_if_no_peer_cert=true"},
		{"connections by default", "", "log.connections=true"},
		{"connections turned off", "connection_messages false", "log.connections=false"},
		{"no notices", "log_type error", "log.connections=false"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg, err := load(t, c.conf, files{"d/1.conf": "listener 2", "d/2.conf": "max_connections 5\nport 3"})
			if err != nil {
				t.Fatal(err)
			}
			for pair := range strings.FieldsSeq(c.want) {
				key, value, _ := strings.Cut(pair, "=")
				equal(t, key, cfg.Text(key), value)
			}
		})
	}
}

func TestStartTakesPasswordsLiterally(t *testing.T) {
	for _, password := range []string{`""`, `'a'`, "a #b", "file:///none", `"http://a" # b`} {
		t.Run(password, func(t *testing.T) {
			cfg, err := load(t, "connection b;address h;topic t;remote_username u;remote_password "+password, nil)
			if err != nil {
				t.Fatal(err)
			}
			cfg, faults := cfg.ReadSecretFiles()
			equal(t, "faults", faults, nil)
			equal(t, "password", cfg.Secret("bridge.b.password").Reveal(), password)
		})
	}
}
