package mosquitto

import (
	"fmt"
	"maps"
	"net"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// load translates a configuration, whose lines are separated by semicolons, as a start in the directory of its files does.
func load(t *testing.T, conf string, more files, environ ...string) (*config.Config, error) {
	all := files{"etc/mosquitto.conf": strings.ReplaceAll(conf, ";", "\n"), "passwd": sample(t, "passwd"), "acl": sample(t, "acl"), "pem": somePEM}
	maps.Copy(all, more)
	t.Chdir(tree(t, all))
	o, _, _ := (&Deployment{File: "etc/mosquitto.conf"}).Prepare(table, config.LoadOptions{Environ: environ})
	return config.Load(table, o)
}

func TestStartHasOnlyMosquittosSysTopics(t *testing.T) {
	for variable, want := range map[string]bool{"LACEWING_MODULE__PRESENCE=off": false, "LACEWING_MODULE__PRESENCE=on": true, "LACEWING_BROKER__SYS_EMQ=on": true} {
		t.Run(variable, func(t *testing.T) {
			cfg, err := load(t, "listener 1", nil, variable)
			equal(t, fmt.Sprint("EMQ's topics, with ", err), err == nil && cfg.Bool("broker.sys_emq") == want, true)
		})
	}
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
		{"files of one listener", "per_listener_settings true;listener 1;password_file passwd;listener 2;password_file b", files{"b": ""}, "mosquitto.conf:4", "listener_2"},
		{"broken rule of one listener", "per_listener_settings true;listener 1;acl_file acl;listener 2;acl_file rules", files{"rules": "usr a"}, "rules:1", ""},
		{"PROXY version", "listener 1;enable_proxy_protocol 0", nil, "mosquitto.conf:2: enable_proxy_protocol: expected 1 or 2", "enable_proxy_protocol"},
		{"PROXY header before a certificate login", "listener 1;enable_proxy_protocol 1;certfile pem;keyfile pem;cafile pem;require_certificate true;use_identity_as_username true",
			nil, "mosquitto.conf:2: enable_proxy_protocol: a PROXY header can replace", "enable_proxy_protocol"},
		{"first of two values", "listener 1;max_qos 7;listener 2;max_qos 1", nil, "mosquitto.conf:2: max_qos", "etc/mosquitto.conf:2:_max_qos"},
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
		{"global limits", "global_max_clients 9;global_max_connections 7;listener 1;max_connections 5;listener 2",
			"listener.tcp.external.max_connections=5 listener.tcp.port2.max_connections=7"},
		{"keep-alive", "max_keepalive 60;listener 1;max_qos 1", "zone.external.max_keepalive=60 zone.port1.max_keepalive=60"},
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

func TestStartCitesTheLineOfEachSetting(t *testing.T) {
	cfg, err := load(t, "listener 1;certfile pem;keyfile pem;cafile pem;require_certificate true;max_connections 5;listener 2;max_connections 6;"+
		"connection a;address h;topic x in;topic y in 1;topic z out;keepalive_interval 9;connection b;address h;cleansession true;topic w out", nil)
	testkit.Must(t, err)
	sources := map[string]string{}
	for _, s := range cfg.Translation().Settings {
		sources[s.Key] = strings.TrimPrefix(s.Source, "etc/mosquitto.conf:")
	}
	for key, want := range map[string]string{
		"listener.ssl.external.certfile": "2", "listener.ssl.external.cacertfile": "4", "listener.ssl.external.fail_if_no_peer_cert": "5",
		"listener.ssl.external.max_connections": "6", "listener.tcp.external.max_connections": "8",
		"bridge.a.address": "10", "bridge.a.subscription.1.topic": "11", "bridge.a.subscription.2.qos": "12", "bridge.a.forwards": "13", "bridge.a.keepalive": "14",
		"bridge.b.drop_offline": "17", "bridge.b.forwards": "18", "bridge.b.keepalive": "default of mosquitto",
	} {
		equal(t, key, sources[key], want)
	}
}

func TestStartServesEachAddressOfAHostName(t *testing.T) {
	lookupIP = func(string) ([]net.IP, error) {
		return []net.IP{net.IPv4(127, 0, 0, 1), net.IPv4(127, 0, 0, 2), net.IPv4(127, 0, 0, 3), net.IPv4(203, 0, 113, 1)}, nil
	}
	defer func() { lookupIP = net.LookupIP }()
	cfg, err := load(t, "per_listener_settings true;listener 1 localhost;allow_anonymous true;plugin mosquitto_acl_file.so;plugin_opt_acl_file acl;listener 1 127.0.0.3", nil)
	testkit.Must(t, err)
	var got []string
	for _, l := range cfg.Listeners() {
		rules := string(cfg.Translation().Settings[len(cfg.Translation().Settings)-1].Content)
		got = append(got, fmt.Sprint(l.Address, " ", cfg.Zone(l.Zone).Anonymous == config.AllAnonymous, " ", strings.Contains(rules, "{zone, "+quote(l.Zone))))
	}
	equal(t, "addresses, with anonymous access and without rules", got, []string{"localhost:1 true false", "127.0.0.3:1 false true", "127.0.0.2:1 true false"})
}
