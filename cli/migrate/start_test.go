package migrate

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/healthcheck"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	mainFile    = "etc/emqx.conf"
	clusterFile = "data/configs/cluster.hocon"
	usersFile   = "etc/auth-built-in-db-bootstrap.csv"
	builtIn     = "authentication = [{mechanism = password_based, backend = built_in_database}]\n"
	nodeSection = `node {name = "emqx@127.0.0.1", cookie = "emqxsecretcookie", data_dir = "data"}` + "\n"
)

// container is an installation of EMQX 5 whose image has been replaced.
type container struct {
	*testing.T
	dir     string
	environ []string
	node    *node.Node
	log     testkit.Log
}

func newContainer(t *testing.T, files keys, environ ...string) *container {
	c := &container{T: t, dir: t.TempDir(), environ: environ}
	for name, text := range files {
		c.write(name, text)
	}
	return c
}

func (c *container) path(name string) string { return filepath.Join(c.dir, name) }

func (c *container) write(name, text string) {
	testkit.Must(c, os.MkdirAll(filepath.Dir(c.path(name)), 0o700))
	testkit.WriteFile(c, c.path(name), []byte(text))
}

func (c *container) options(set ...string) config.LoadOptions {
	return config.LoadOptions{Brought: []string{c.path(mainFile)}, Environ: append([]string{"LACEWING_NODE__DATA_DIR=" + c.path("data")}, c.environ...), Set: set}
}

func (c *container) load(set ...string) (*config.Config, error) {
	return config.Load(table(), Prepare(table(), c.options(set...)))
}

func (c *container) restart(set ...string) {
	c.Helper()
	if c.node != nil {
		nodetest.Close(c, c.node)
	}
	load := func() (*config.Config, error) {
		return c.load(append(testkit.Pairs(testkit.WithoutPassword(testkit.NodeSettings())), set...)...)
	}
	cfg, err := load()
	testkit.Must(c, err)
	c.node = nodetest.Run(c, node.Options{Config: cfg, Load: load, Output: &c.log})
}

// wantLoss expects that the next start exits, and that its error has each text.
func (c *container) wantLoss(set []string, all ...string) {
	c.Helper()
	if c.node != nil {
		nodetest.Close(c, c.node)
	}
	cfg, err := c.load(append(testkit.Pairs(testkit.WithoutPassword(testkit.NodeSettings())), set...)...)
	testkit.Must(c, err)
	c.node = nil
	if _, err = nodetest.TryRun(c, node.Options{Config: cfg}); node.ExitCode(err) != node.ExitConfig {
		c.Fatalf("got %v, want the exit code %d", err, node.ExitConfig)
	}
	says(c.T, err.Error(), all...)
}

// wantLog waits until the log has each text, because the node writes it in the background.
func (c *container) wantLog(all ...string) {
	c.Helper()
	for _, want := range all {
		testkit.Eventually(c, "the log has "+want, func() bool { return strings.Contains(c.log.String(), want) })
	}
}

// wantLogin checks why a client is rejected, or for "", that it is accepted.
func (c *container) wantLogin(user, password, want string) {
	c.Helper()
	_, err := device(c.T, c.node, "device", user, password)
	if (err == nil) != (want == "") || (err != nil && !strings.Contains(strings.ToLower(err.Error()), want)) {
		c.Errorf("the login %q gets %v, want %q", user, err, want)
	}
}

func (c *container) maySubscribe(user, password, filter string) bool {
	c.Helper()
	client, err := device(c.T, c.node, "valve", user, password)
	testkit.Must(c, err)
	return client.Subscribe(filter, 0) == nil
}

func (c *container) alarm(id string) string {
	for _, a := range c.node.Engine().Alarms().List() {
		if a.ID == id {
			return a.Summary
		}
	}
	return ""
}

func TestTranslationAtStart(t *testing.T) {
	t.Parallel()
	const applied = " LACEWING_COMPAT__EMQX5_CONFIG=on"
	const static = "EMQX_NODE_NAME=emqx@a EMQX_CLUSTER__DISCOVERY_STRATEGY=static "
	for name, tc := range map[string]struct {
		files     keys
		variables string
		want      keys     // values as they were written
		faults    []string // parts of the error
		notices   []string // parts of the warnings
	}{
		"nothing of EMQX 5": {files: keys{"etc/base.hocon": "\ufeff## a comment\r\n// another\r\n{\n}\n"}, want: keys{"compat.release": "documented"}},
		"EMQ 3": {
			files: keys{mainFile: "allow_anonymous = false"}, variables: "EMQX_DASHBOARD__DEFAULT_USERNAME=chief",
			want: keys{"mqtt.allow_anonymous": "false", "dashboard.default_user.login": "chief", "mqtt.max_topic_levels": "0"},
		},
		"plugin files of EMQ 3": {
			files: keys{"etc/plugins/emqx_auth_username.conf": "auth.user.1.username = pump\nauth.user.1.password = 1"}, variables: "EMQX_DASHBOARD__DEFAULT_USERNAME=chief",
			want: keys{"auth.user.1.username": "pump", "dashboard.default_user.login": "chief"},
		},
		"plugin list of EMQ 3": {
			files: keys{"data/loaded_plugins": "emqx_auth_username."}, variables: "EMQX_DASHBOARD__DEFAULT_USERNAME=chief", want: keys{"plugins.loaded": "emqx_auth_username"},
		},
		"EMQX 4": {files: keys{mainFile: "node.backtrace_depth = 16\nalarm.actions = log"}, faults: []string{"configuration of EMQX 4", "lacewing migrate run"}},
		"order of the layers": {
			files: keys{
				"etc/base.hocon": "mqtt {max_inflight = 1, max_mqueue_len = 1, max_subscriptions = 1, max_awaiting_rel = 1, max_qos_allowed = 1}",
				clusterFile:      "mqtt {max_mqueue_len = 2, max_subscriptions = 2, max_awaiting_rel = 2}", mainFile: nodeSection + "mqtt {max_subscriptions = 3, max_awaiting_rel = 3}",
			},
			variables: "EMQX_MQTT__MAX_AWAITING_REL=4 LACEWING_MQTT__MAX_QOS_ALLOWED=0",
			want: keys{
				"zone.external.max_inflight": "1", "zone.external.max_mqueue_len": "2", "zone.external.max_subscriptions": "3", "zone.external.max_awaiting_rel": "4",
				"zone.external.max_qos_allowed": "0", "compat.release": "5.8", "node.cookie": "", "listener.tcp.internal": "off",
			},
		},
		"overrides of 5.0": {
			files: keys{"data/configs/cluster-override.conf": "mqtt.max_inflight = 1", clusterFile: "mqtt.max_subscriptions = 2"}, variables: "EMQX_MQTT__MAX_INFLIGHT=4",
			want: keys{"zone.external.max_inflight": "1", "zone.external.max_subscriptions": "0"},
		},
		"forms of variables": {
			variables: `EMQX_AUTHENTICATION__1__MECHANISM=password_based EMQX_AUTHENTICATION__1__BACKEND="built_in_database" EMQX_API_KEY=of-another-program ` +
				`EMQX_LISTENERS__TCP__DEFAULT={bind="127.0.0.1:1884",max_connections=5} EMQX_LISTENERS__WS__DEFAULT__BIND=127.0.0.1:8080 ` +
				`EMQX_LISTENERS__SSL__DEFAULT__ENABLE=false EMQX_LOG__CONSOLE__LEVEL=debug EMQX_DASHBOARD__DEFAULT_USERNAME=a@b#c EMQX_NODE__PROCESS_LIMIT=9 LACEWING_PLUGINS__LOADED=dashboard`,
			want: keys{
				"mqtt.allow_anonymous": "false", "listener.tcp.external": "127.0.0.1:1884", "listener.tcp.external.max_connections": "5", "listener.ssl.external": "off",
				"management.listener.http": "off", "log.level": "debug", "dashboard.default_user.login": "a@b#c", "plugins.loaded": "dashboard,auth_username",
			},
		},
		"older variables without a file": {
			variables: "EMQX_LOG__CONSOLE__LEVEL=info EMQX_ALLOW_ANONYMOUS=false", want: keys{"mqtt.allow_anonymous": "false"},
			notices: []string{"lack features: EMQX_ALLOW_ANONYMOUS; remove them"},
		},
		"sections that EMQX does not have": {files: keys{mainFile: nodeSection + "scheduler.max = 1"}, notices: []string{"scheduler: EMQX 5 and 6 have no such section"}},
		"limit that EMQX 5.8 ignores": {
			variables: "EMQX_AUTHORIZATION__NO_MATCH=deny EMQX_LIMITER__CLIENT__BYTES_IN__RATE=1MB/s", notices: []string{"EMQX_LIMITER__CLIENT__BYTES_IN__RATE"},
		},
		"API keys of 5.0": {
			files: keys{clusterFile: "dashboard.bootstrap_users_file = keys"}, want: keys{"management.bootstrap_file": ""},
			notices: []string{"set EMQX_API_KEY__BOOTSTRAP_FILE=keys"},
		},
		"placeholders that EMQX sends as text": {
			files: keys{clusterFile: `authorization.sources = [{type = http, method = post, url = "http://web", body.p = "${password}", headers.x-key = "${KEY}"}]`},
			want:  keys{"auth.http.acl_req.params": "p=${$}{password}"}, notices: []string{"${KEY}", "${password}", "as it is written"},
		},
		"older variables beside a file": {
			files: keys{mainFile: nodeSection}, variables: "EMQX_ALLOW_ANONYMOUS=true EMQX_AUTH__X=1 EMQX_LISTENER__TCP__EXTERNAL=1884 EMQX_LOADED_PLUGINS=emqx_recon",
			want: keys{"listener.tcp.external": "1883"}, notices: []string{"ignores too: EMQX_ALLOW_ANONYMOUS, EMQX_AUTH__X"},
		},
		"older restrictions that the file lacks": {
			files: keys{clusterFile: "mqtt.max_inflight = 10"},
			variables: "EMQX_ALLOW_ANONYMOUS=false EMQX_ACL_NOMATCH=deny EMQX_ACL_FILE=mine.conf EMQX_LISTENER__TCP__EXTERNAL=127.0.0.1:1883 " +
				"EMQX_ZONE__EXTERNAL__MOUNTPOINT=%u/ EMQX_LOADED_PLUGINS=emqx_auth_username",
			faults: []string{
				"cluster.hocon could weaken", "EMQX_ALLOW_ANONYMOUS", "EMQX_ACL_NOMATCH", "EMQX_ACL_FILE", "EMQX_LISTENER__TCP__EXTERNAL",
				"EMQX_ZONE__EXTERNAL__MOUNTPOINT", "EMQX_LOADED_PLUGINS", "EMQX5_CONFIG=off",
			},
		},
		"older variables of a loaded plugin": {
			files: keys{clusterFile: builtIn},
			variables: "LACEWING_PLUGINS__LOADED=auth_http,auth_username EMQX_AUTH__HTTP__ACL_REQ=http://127.0.0.1:1/acl " +
				"EMQX_AUTH__USER__1__USERNAME=pump EMQX_AUTH__USER__1__PASSWORD=1" + applied,
			want: keys{"auth.user.1.username": "pump"}, notices: []string{"lack features: EMQX_AUTH__HTTP__ACL_REQ, EMQX_AUTH__USER__1__PASSWORD, EMQX_AUTH__USER__1__USERNAME;"},
		},
		"older restriction beside a main file": {
			files: keys{mainFile: nodeSection}, variables: "EMQX_ALLOW_ANONYMOUS=false", want: keys{"mqtt.allow_anonymous": "false"}, notices: []string{"they apply here"},
		},
		"older restriction and a stated release": {
			files: keys{mainFile: "mqtt.max_inflight = 3"}, variables: "EMQX_ALLOW_ANONYMOUS=false LACEWING_COMPAT__EMQX5_CONFIG=5",
			want: keys{"mqtt.allow_anonymous": "true", "zone.external.max_inflight": "3"}, notices: []string{"have no effect, as in EMQX 5: EMQX_ALLOW_ANONYMOUS"},
		},
		"older plugins and a chosen translation": {
			files: keys{"data/loaded_plugins": "emqx_auth_username."}, variables: "EMQX_RETAINER__ENABLE=false" + applied,
			want: keys{"plugins.loaded": "emqx_auth_username", "compat.release": "5.8"},
		},
		"defaults of EMQX 5": {variables: "LACEWING_COMPAT__EMQX5_CONFIG=5", want: keys{"mqtt.acl_nomatch": "allow", "zone.internal.enable_acl": "on"}},
		"defaults of EMQX 6": {variables: "LACEWING_COMPAT__EMQX5_CONFIG=6", want: keys{"mqtt.acl_nomatch": "deny", "compat.release": "5.8"}},
		"hardened profile":   {variables: "EMQX_SECURITY_PROFILE=hardened", faults: []string{"only the profile legacy", "ACCEPT_LOSSES=EMQX_SECURITY_PROFILE"}},
		"legacy profile":     {variables: "EMQX_SECURITY_PROFILE=legacy", want: keys{"compat.release": "documented"}},
		"ignored profile":    {variables: "EMQX_SECURITY_PROFILE=hardened LACEWING_COMPAT__EMQX5_CONFIG=off", notices: []string{"EMQX_SECURITY_PROFILE"}},
		"name of the listener": {
			files: keys{mainFile: `authentication {mechanism = password_based, backend = http, method = post, url = "http://web", body.l = "${listener}"}`},
			want:  keys{"auth.http.auth_req.params": "l=${listener_id}"},
		},
		"older plugin files beside a file": {
			files: keys{
				clusterFile: "mqtt.max_inflight = 10", "data/loaded_plugins": "emqx_auth_username.",
				"etc/plugins/emqx_auth_username.conf": "auth.user.1.username = pump\nauth.user.1.password = 1",
			},
			variables: applied, notices: []string{"have no effect, as in EMQX 5", "emqx_auth_username.conf:2", "loaded_plugins"},
		},
		"older variables of another plugin": {
			files: keys{clusterFile: builtIn}, variables: "EMQX_AUTH__HTTP__ACL_REQ=http://127.0.0.1:1/acl", notices: []string{"ignores too: EMQX_AUTH__HTTP__ACL_REQ"},
		},
		"older restrictions that the file has too": {
			files:     keys{clusterFile: builtIn + "authorization.no_match = deny, listeners.ws.default.enable = false"},
			variables: "EMQX_ALLOW_ANONYMOUS=false EMQX_ACL_NOMATCH=deny EMQX_LOADED_PLUGINS=emqx_auth_http EMQX_LISTENER__WS__EXTERNAL__MOUNTPOINT=a/" + applied,
			want:      keys{"mqtt.allow_anonymous": "false", "mqtt.acl_nomatch": "deny"},
		},
		"older placeholders beside a file": {
			files:     keys{clusterFile: "mqtt.max_inflight = 10", "etc/acl.conf": `{deny, all, subscribe, ["a/%c/#"]}. {deny, all, all, ["50%used"]}. {allow, all, all, ["%u"]}.`},
			variables: applied, faults: []string{"rule 1 of acl.conf: EMQX 5 takes %c and %u literally", "ACCEPT_LOSSES=rule_1_of_acl.conf,rule_3_of_acl.conf"},
		},
		"rules that no source names": {
			files:   keys{mainFile: "authorization.sources = []", "etc/acl.conf": "{deny, all}."},
			notices: []string{"acl.conf: the rules of this file do not apply"},
		},
		"external backends": {
			files: keys{mainFile: `authentication {mechanism = password_based, backend = http, method = post, url = "http://127.0.0.1:1/a", body.user = "${username}", pool_size = 8}
				mqtt.client_attrs_init = [{expression = "nth(1, tokens(username, '@'))", set_as_attr = site}], listeners.tcp.default.mountpoint = "${client_attrs.site}/"`},
			want: keys{"plugins.loaded": "dashboard,recon,retainer,delayed_publish,auth_http", "auth.http.acl_req": "", "listener.tcp.external.mountpoint": "${client_attrs.site}/"},
		},
		"limits": {
			files: keys{clusterFile: `listeners.tcp.default {messages_rate = "10/s", bytes_rate = "1MB/10s", max_conn_rate = "600/m"}
				listeners.ws.default.websocket.fail_if_no_subprotocol = false, retainer.enable = false, authorization.cache.enable = false
				dashboard.listeners.http.bind = "127.0.0.1:18083", mqtt {session_expiry_interval = 1h, keepalive_multiplier = 2}`},
			want: keys{
				"listener.tcp.external.zone": "emqx_tcp_external", "zone.emqx_tcp_external.publish_limit": "10", "listener.tcp.external.rate_limit": "1MB,10s",
				"listener.tcp.external.max_conn_rate": "10", "mqtt.websocket_protocol_header": "off", "plugins.loaded": "dashboard,recon,delayed_publish", "mqtt.cache_acl": "false",
				"dashboard.listener.http": "127.0.0.1:18083", "management.listener.http": "off", "zone.external.max_session_expiry_interval": "0s", "zone.external.keepalive_backoff": "1",
			},
		},
		"defaults as the dashboard writes them": {
			files: keys{clusterFile: `listeners.ws.default {acceptors = 16, max_conn_rate = infinity, proxy_protocol_timeout = 3s, tcp_options {nodelay = true, keepalive = none}
				websocket {allow_origin_absence = true, check_origins = "http://localhost:18083", mqtt_piggyback = multiple, proxy_address_header = "x-forwarded-for"
				supported_subprotocols = "mqtt, mqtt-v3, mqtt-v3.1.1, mqtt-v5"}}, flapping_detect {ban_time = 5m}, cluster.k8s.namespace = x
				mqtt {exclusive_subscription = false, response_information = "", mqueue_priorities = disabled, message_expiry_interval = infinity, client_attrs_init = []}`},
			want: keys{"listener.ws.external": "8083"},
		},
		"losses": {
			files:     keys{mainFile: nodeSection + "mqtt.message_expiry_interval = 1h, mqtt.a_later_key = 1, listeners.quic.default.bind = 14567, mqtt.max_inflight = many"},
			variables: "EMQX_MQTT__EXCLUSIVE_SUBSCRIPTION=true LACEWING_COMPAT__ACCEPT_LOSSES=mqtt.a_later_key",
			faults: []string{
				"emqx.conf: mqtt.message_expiry_interval: Lacewing has no equivalent", "EMQX_MQTT__EXCLUSIVE_SUBSCRIPTION: mqtt.exclusive_subscription",
				"ACCEPT_LOSSES=listeners.quic.default,mqtt.a_later_key,mqtt.exclusive_subscription,mqtt.max_inflight,mqtt.message_expiry_interval",
			},
		},
		"flapping": {
			files:   keys{mainFile: nodeSection + "flapping_detect {enable = true, max_count = 3}"},
			notices: []string{"flapping_detect: clients that reconnect frequently are not banned"},
		},
		"short node name": {variables: "EMQX_NODE__NAME=plant LACEWING_COMPAT__EMQX5_CONFIG=5", want: keys{"node.name": "plant@127.0.0.1"}},
		"empty node name": {variables: "EMQX_NODE__NAME= EMQX_NAME=n EMQX_HOST=a LACEWING_COMPAT__EMQX5_CONFIG=5", want: keys{"node.name": "n@a"}},
		"accepted loss of a restriction": {
			files: keys{mainFile: "listeners.tcp.default.mountpoint = \"${endpoint_name}\""}, variables: "LACEWING_COMPAT__ACCEPT_LOSSES=listeners.tcp.default",
			want: keys{"listener.tcp.external": "off"},
		},
		"a default that is turned off": {files: keys{clusterFile: "retainer.allow_never_expire = false"}, faults: []string{"retainer.allow_never_expire"}},
		"missing certificate":          {variables: "EMQX_LISTENERS__SSL__DEFAULT__SSL_OPTIONS__CERTFILE=/absent/cert.pem", faults: []string{"/absent/cert.pem was not found"}},
		"missing rules":                {files: keys{mainFile: `authorization.sources = [{type = file, path = "/absent/acl.conf"}]`}, faults: []string{"acl.conf"}},
		"unreadable layer":             {files: keys{clusterFile + "/x": ""}, faults: []string{"cluster.hocon: not a regular file"}},
		"invalid HOCON":                {files: keys{clusterFile: "a {\nb = "}, faults: []string{"cluster.hocon: line 2"}},
		"turned off":                   {files: keys{clusterFile: builtIn}, variables: "LACEWING_COMPAT__EMQX5_CONFIG=off", want: keys{"mqtt.allow_anonymous": "auto"}},
		"static cluster": {
			variables: static + `EMQX_CLUSTER__STATIC__SEEDS=[emqx@a,"emqx@b"] EMQX_NODE__COOKIE=hush`,
			want:      keys{"cluster.discovery": "static", "cluster.static.seeds": "emqx@a,emqx@b", "node.name": "emqx@a", "node.cookie": config.Stars},
		},
		"no default cookie":  {variables: static + "EMQX_CLUSTER__STATIC__SEEDS=[emqx@a,emqx@b]", faults: []string{"set EMQX_NODE__COOKIE"}},
		"only its own seed":  {variables: static + "EMQX_CLUSTER__STATIC__SEEDS=[emqx@a]", want: keys{"cluster.discovery": "manual"}},
		"Kubernetes":         {variables: "EMQX_CLUSTER__DISCOVERY_STRATEGY=k8s", faults: []string{"LACEWING_CLUSTER__DISCOVERY"}},
		"Kubernetes in 4":    {variables: "EMQX_CLUSTER__DISCOVERY=k8s", faults: []string{"LACEWING_CLUSTER__DISCOVERY"}},
		"Kubernetes, no use": {variables: "EMQX_CLUSTER__DISCOVERY_STRATEGY=k8s LACEWING_CLUSTER__DISCOVERY=manual", want: keys{"cluster.discovery": "manual"}},
		"DNS cluster": {
			variables: "EMQX_NAME=n EMQX_HOST=a EMQX_CLUSTER__DISCOVERY_STRATEGY=dns EMQX_CLUSTER__DNS__NAME=all EMQX_CLUSTER__DNS__RECORD_TYPE=srv EMQX_NODE_COOKIE=hush",
			want:      keys{"cluster.discovery": "dns", "cluster.dns.name": "all", "cluster.dns.type": "a", "node.name": "n@a"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, err := newContainer(t, tc.files, strings.Fields(tc.variables)...).load()
			if (err != nil) != (tc.faults != nil) {
				t.Fatalf("got the error %v, want %q", err, tc.faults)
			} else if err != nil {
				says(t, err.Error(), tc.faults...)
			} else {
				says(t, strings.Join(cfg.Notices(), "\n"), tc.notices...)
			}
			for key, want := range tc.want {
				if got := cfg.Raw(key); got != want {
					t.Errorf("%s is %q, want %q", key, got, want)
				}
			}
		})
	}
}

// Without an emqx.conf, the settings of EMQX 5 apply only if nothing else restricts clients, or if the operator has chosen them.
func TestLeftoverOfEMQX5WeakensNothing(t *testing.T) {
	t.Parallel()
	const rules, ownFile, aclFile = `{deny, all, subscribe, ["secret/#"]}.`, "etc/lacewing.conf", "etc/acl.conf"
	cert := testkit.SelfSigned(t, testkit.LeafTemplate("broker"))
	leftovers := map[string]struct {
		files    keys
		variable string
	}{
		"open listener":  {files: keys{clusterFile: "listeners.tcp.second {bind = 1884, enable_authn = false}"}},
		"no rules":       {files: keys{clusterFile: "authorization.sources = []"}},
		"other rules":    {files: keys{clusterFile: `authorization.sources = [{type = file, path = "data/authz/acl.conf"}]`, "data/authz/acl.conf": "{allow, all}."}},
		"users":          {files: keys{"etc/base.hocon": builtIn, usersFile: "user_id,password\nold,1"}},
		"port variable":  {variable: "EMQX_LISTENERS__TCP__PLANT__BIND=1884"},
		"rules variable": {variable: "EMQX_AUTHORIZATION__SOURCES=[]"},
	}
	for name, setup := range map[string]struct {
		files     keys
		variables string
		set       []string
		conflict  string // the source that the error names
		except    string // the leftovers that do not conflict
	}{
		"own file":          {files: keys{ownFile: "mqtt.allow_anonymous = false"}, conflict: "lacewing.conf:1"},
		"own variable":      {variables: "LACEWING_MQTT__ACL_NOMATCH=deny", conflict: "LACEWING_MQTT__ACL_NOMATCH"},
		"own plugin":        {variables: "LACEWING_PLUGINS__LOADED=auth_username", conflict: "LACEWING_PLUGINS__LOADED"},
		"private address":   {set: []string{"listener.tcp.external=127.0.0.1:1883"}, conflict: "--set"},
		"private console":   {variables: "LACEWING_DASHBOARD__LISTENER__HTTP=127.0.0.1:18083", conflict: "LACEWING_DASHBOARD__LISTENER__HTTP"},
		"variable of EMQ 2": {variables: "EMQ_MQTT__ALLOW_ANONYMOUS=false", conflict: "EMQ_MQTT__ALLOW_ANONYMOUS"},
		"variable of EMQ 3": {variables: "EMQX_ALLOW_ANONYMOUS=false", conflict: "EMQX_ALLOW_ANONYMOUS", except: "port variable, rules variable"},
		"rules of EMQ 3":    {files: keys{aclFile: `{deny, all, pubsub, ["dev/%u/a"]}.`}, conflict: aclFile, except: "port variable"},
		"rules of both":     {files: keys{aclFile: rules}, conflict: aclFile, except: "open listener, users, port variable"},
		"own tuning":        {files: keys{ownFile: "log.level = info"}, variables: "LACEWING_NODE__COOKIE=hush LACEWING_DASHBOARD__DEFAULT_USER__PASSWORD=a-password"},
		"only EMQX 5": {
			files: keys{"etc/certs/key.pem": string(cert.KeyPEM()), "etc/certs/cert.pem": string(cert.PEM())},
			variables: "EMQX_NAME=a EMQX_NODE__COOKIE=hush EMQX_DASHBOARD__DEFAULT_PASSWORD=a-password EMQX_AUTHORIZATION__NO_MATCH=deny " +
				"EMQX_LISTENERS__TCP__DEFAULT__BIND=127.0.0.1:1883 EMQX_LISTENERS__WS__DEFAULT__ENABLE=false",
		},
	} {
		for kind, leftover := range leftovers {
			t.Run(name+"/"+kind, func(t *testing.T) {
				files := keys{}
				maps.Copy(files, leftover.files)
				maps.Copy(files, setup.files)
				c := newContainer(t, files, strings.Fields(setup.variables+" "+leftover.variable)...)
				load := func(set ...string) (*config.Config, error) {
					o := c.options(append(set, setup.set...)...)
					if files[ownFile] != "" {
						o.File = c.path(ownFile)
					}
					return config.Load(table(), Prepare(table(), o))
				}
				_, err := load()
				if conflicts := setup.conflict != "" && !strings.Contains(setup.except, kind); conflicts != (err != nil) {
					t.Fatalf("got the error %v, want one: %t", err, conflicts)
				} else if !conflicts {
					return
				}
				says(t, err.Error(), setup.conflict, "EMQX5_CONFIG=off", "EMQX5_CONFIG=on")
				if strings.Contains(err.Error(), "ACCEPT_LOSSES") {
					t.Errorf("the error advises to accept a loss: %v", err)
				}
				cfg, err := load(config.EMQX5Key + "=off")
				if err != nil || cfg.Translation().Applies() {
					t.Fatalf("with off, the load fails or translates: %v", err)
				}
				variable, _, _ := strings.Cut(leftover.variable, "=")
				says(t, strings.Join(cfg.Notices(), "\n"), cmp.Or(variable, ".hocon"))
				// Rules of EMQ 3 that become a source of EMQX 5 have their own error.
				if cfg, err = load(config.EMQX5Key + "=on"); name != "rules of EMQ 3" && (err != nil || !cfg.Translation().Applies()) {
					t.Errorf("with on, the load fails or does not translate: %v", err)
				}
			})
		}
	}
}

func TestOwnFilesAreNeverTranslated(t *testing.T) {
	c := newContainer(t, keys{"etc/lacewing.conf": "mqtt.allow_anonymous = false", "etc/acl.conf": `{deny, all, pubsub, ["%u"]}.`}, "EMQX_DASHBOARD__DEFAULT_USERNAME=chief")
	o := c.options()
	o.File = c.path("etc/lacewing.conf")
	cfg, err := config.Load(table(), Prepare(table(), o))
	testkit.Must(t, err)
	if cfg.Bool("mqtt.allow_anonymous") || cfg.Path(config.ACLFileKey) != c.path("etc/acl.conf") || cfg.String("dashboard.default_user.login") != "chief" {
		t.Errorf("the file, its rules or the variable are not in effect: %v", config.Diff(table().Defaults(), cfg))
	}
	c.write("etc/lacewing.conf", "mqtt.allow_anonymous = false\nlisteners.tcp.default.bind = 1883")
	if _, err := config.Load(table(), Prepare(table(), o)); err == nil {
		t.Error("a line of EMQX 5 in Lacewing's own file is accepted")
	}
}

// A variable alone does not show that acl.conf was written for EMQX 5, which has no pubsub and takes %c literally.
func TestRulesOfEMQ3AreNotTranslated(t *testing.T) {
	for rules, isTranslated := range map[string]bool{
		`{allow, all, pubsub, ["a"]}.`:                       false,
		`{deny, all, subscribe, ["a/%c"]}.`:                  false,
		`{deny, all, subscribe, ["a"]}. %% pubsub, ["%c"]`:   true,
		`{deny, all, all, ["a/%c"]}.`:                        true,
		`{deny, all, subscribe, ["a/%c", "b/${clientid}"]}.`: true,
	} {
		c := newContainer(t, keys{"etc/acl.conf": rules}, "EMQX_DASHBOARD__DEFAULT_USERNAME=chief", "LACEWING_COMPAT__ACCEPT_LOSSES=rule_1_of_acl.conf")
		cfg, err := c.load()
		if err != nil {
			t.Errorf("%s: %v", rules, err)
		} else if path := cfg.Path(config.ACLFileKey); cfg.IsTranslatedFile(config.ACLFileKey) != isTranslated || (path == c.path("etc/acl.conf")) == isTranslated {
			t.Errorf("%s: the node reads %s, want a translation: %t", rules, path, isTranslated)
		}
	}
}

func TestTranslatedValuesNameTheirSource(t *testing.T) {
	c := newContainer(t, keys{clusterFile: "mqtt.max_inflight = 1", "etc/acl.conf": "{deny, all}."}, "EMQX_AUTHORIZATION__NO_MATCH=deny")
	cfg, err := c.load()
	testkit.Must(t, err)
	for key, want := range (keys{
		"zone.external.max_inflight": "file " + c.path(clusterFile) + " (mqtt.max_inflight)", "mqtt.acl_nomatch": "environment EMQX_AUTHORIZATION__NO_MATCH",
		"mqtt.max_topic_levels": "file " + config.DefaultOfEMQX5, config.ACLFileKey: "file " + c.path("etc/acl.conf"), "mqtt.allow_anonymous": "default ",
	}) {
		if origin, source := cfg.Origin(key); origin.String()+" "+source != want {
			t.Errorf("%s comes from %s %s, want %s", key, origin, source, want)
		}
	}
}

const ruleSection = `rule_engine.rules.copy {
	sql = """SELECT * -- all fields
	FROM "in/#" """
	actions = [
		{function = republish, args {topic = "out/1", payload = "a\n${payload}"}}, {function = republish, args {topic = "out/2"}}, "http:hook"
	]
}
actions.http.hook {connector = web, parameters {path = "/in"}, resource_opts.worker_pool_size = 4}
connectors.http.web {url = "http://127.0.0.1:1", pool_size = 8, ssl {enable = false, verify = verify_peer}}
`

func TestNodeFollowsTheFilesOfEMQX5(t *testing.T) {
	t.Parallel()
	const header, rules = "user_id,password,is_superuser\n", `{allow, {username, "pump"}, all, ["in/#", "out/#"]}. {deny, all}.`
	files := keys{mainFile: nodeSection + ruleSection, clusterFile: builtIn, "etc/acl.conf": rules, usersFile: header + "pump,1,false\nboss,1,true\nfan,1,false\nold,1,false"}
	c := newContainer(t, files)
	_, err := node.Check(t.Context(), Prepare(table(), c.options()), io.Discard)
	testkit.Must(t, err)
	c.restart()
	c.wantLogin("", "", "not authorized")
	c.wantLogin("pump", "2", "bad user")
	pump, err := device(t, c.node, "pump", "pump", "1")
	testkit.Must(t, err)
	client := nodetest.NewClient(t, pump)
	testkit.Must(t, pump.Subscribe("out/#", 0))
	client.Say("in/x", 0, "b")
	var got []string
	for range 2 {
		m, err := pump.Message()
		testkit.Must(t, err)
		got = append(got, m.Topic+" "+string(m.Payload))
	}
	if slices.Sort(got); !slices.Equal(got, []string{"out/1 a\nb", "out/2 b"}) || c.node.Config().String("sink.hook.path") != "/in" {
		t.Errorf("the rule has published %q", got)
	}
	if c.maySubscribe("fan", "1", "out/#") || !c.maySubscribe("boss", "1", "out/#") {
		t.Error("the rules or the superuser are not in effect")
	}

	c.write("etc/acl.conf", `{allow, {username, "fan"}, all, ["out/#"]}.`+rules)
	if _, err := c.node.Reload(t.Context()); err != nil || !c.maySubscribe("fan", "1", "out/#") {
		t.Errorf("a reload has not applied the new rule: %v", err)
	}

	changed, err := raftstore.NewCredential("auth_username", "fan", "sha256", "mine")
	testkit.Must(t, err)
	testkit.Must(t, c.node.Store().PutCredential(t.Context(), changed, raftstore.IfPresent))
	testkit.Must(t, c.node.Store().DeleteCredential(t.Context(), "auth_username", "old"))
	c.write(usersFile, header+"pump,2,false\nfan,2,false\nold,2,false")
	c.restart()
	c.wantLogin("pump", "2", "")
	c.wantLogin("fan", "mine", "")
	c.wantLogin("old", "2", "not authorized")
	for _, name := range []string{mainFile, clusterFile} {
		if text, _ := os.ReadFile(c.path(name)); string(text) != files[name] {
			t.Errorf("%s has changed", name)
		}
	}

	testkit.Must(t, os.Remove(c.path(clusterFile)))
	c.wantLoss(nil, "the plugin auth_username")
	c.wantLog("the bootstrap file does not apply")
}

func TestVanishedRulesOfEMQX5(t *testing.T) {
	t.Parallel()
	for _, sources := range []string{"", "authorization.sources = [{type = built_in_database}, {type = file}]"} {
		c := newContainer(t, keys{mainFile: nodeSection + sources, "etc/acl.conf": "{deny, all}."})
		c.restart()
		c.wantLogin("", "", "")
		testkit.Must(t, os.Remove(c.path("etc/acl.conf")))
		c.wantLoss(nil, "acl")
	}
}

func withDatabase(t *testing.T) *container {
	// There is no emqx.conf, and the test's listeners are private, so the node needs the operator's choice.
	c := newContainer(t, keys{usersFile: "user_id,password\npump,from-the-file\nnew,1"}, "LACEWING_COMPAT__EMQX5_CONFIG=on")
	testkit.Must(t, os.CopyFS(c.path("data"), os.DirFS("emq/testdata/emqx5/data")))
	return c
}

func TestDatabaseOfEMQX5IsImportedOnce(t *testing.T) {
	t.Parallel()
	c := withDatabase(t)
	c.restart()
	check := func() {
		t.Helper()
		c.wantLogin("pump", "from-the-file", "bad user")
		c.wantLogin("new", "1", "")
		if c.maySubscribe("new", "1", "public/#") || !c.maySubscribe("new", "1", "public/a") {
			t.Error("the database's rule for a client ID is not in effect")
		}
	}
	c.wantLogin("pump", "hush-pump", "")
	check()
	c.restart()
	check()

	// A replaced node has the old database again.
	testkit.Must(t, c.node.Store().DeleteCredential(t.Context(), "auth_username", "pump"))
	testkit.Must(t, os.Remove(c.path("data/database.imported")))
	c.restart()
	c.wantLogin("pump", "hush-pump", "not authorized")
	c.wantLogin("pump", "from-the-file", "not authorized")
}

func TestUnreadableDatabaseOfEMQX5(t *testing.T) {
	t.Parallel()
	c := withDatabase(t)
	c.write("data/mnesia/emqx/emqx_banned.DCD", "damaged")
	c.restart()
	c.restart()
	c.wantLogin("new", "1", "unavailable")
	says(t, fmt.Sprint(at(c.node).where.CheckHealth(t.Context(), healthcheck.Ready)), "emqx_banned", "emqx ctl data export")
	out, _ := command("run", "emq/testdata/emqx5/export", "--allow-open", "-d", c.path("data")) // some of its records cannot be imported
	c.wantLogin("pump", "hush-pump", "")
	c.restart()
	c.wantLogin("pump", "hush-pump", "")
	if t.Failed() {
		t.Log(out)
	}
}

// makeOld makes the data directory look as if release 0.8.0 had created it.
func (c *container) makeOld() {
	testkit.Must(c, os.Remove(c.path("data/translates")))
	c.write("data/created", "0.8.0\n")
}

func TestEarlierDirectoryKeepsIgnoringItsInput(t *testing.T) {
	t.Parallel()
	c := newContainer(t, nil)
	c.restart()
	c.makeOld()
	c.write(clusterFile, builtIn)
	c.write("etc/base.hocon/unreadable", "")
	c.environ = append(c.environ, "EMQX_CLUSTER__DISCOVERY_STRATEGY=dns")
	for range 2 {
		c.restart()
		c.wantLogin("", "", "")
		c.wantLog("ignoring the settings of EMQX 5", "cluster.hocon", "upgrade.json")
	}
	testkit.Must(t, os.RemoveAll(c.path("etc/base.hocon")))
	c.restart("compat.emqx5_config=on", "cluster.discovery=manual")
	c.wantLogin("", "", "not authorized")
}

// No earlier release has started with such a variable, so it is new, and only the operator may choose to ignore it.
func TestEarlierDirectoryRefusesRestrictingVariable(t *testing.T) {
	t.Parallel()
	c := newContainer(t, nil)
	c.restart()
	c.makeOld()
	c.environ = append(c.environ, "EMQX_AUTHENTICATION__1__BACKEND=built_in_database")
	_, err := c.load()
	says(t, fmt.Sprint(err), "EMQX_AUTHENTICATION__1__BACKEND", "restricts access")
	_, err = c.load("compat.emqx5_config=off")
	testkit.Must(t, err)
}

func TestEarlierDirectoryWithoutInputIsLikeAnyOther(t *testing.T) {
	t.Parallel()
	c := newContainer(t, nil)
	c.restart()
	c.makeOld()
	c.restart()
	c.write(clusterFile, builtIn)
	c.restart("compat.emqx5_config=on")
	if c.restart(); !c.node.Config().Translation().Applies() {
		t.Error("the translation has ended")
	}
}

func TestPrintedTranslationIsEquivalent(t *testing.T) {
	t.Parallel()
	c := newContainer(t, keys{mainFile: nodeSection + strings.Replace(ruleSection, `a\n`, "", 1), clusterFile: builtIn, "etc/acl.conf": "{deny, all}."}, "EMQX_MQTT__MAX_INFLIGHT=3")
	testkit.Must(t, WriteTranslation(c.options(), c.path("own"), io.Discard, io.Discard))
	if err := WriteTranslation(c.options(), c.path("own"), io.Discard, io.Discard); err == nil {
		t.Error("the command has replaced files")
	}
	translated, err := c.load()
	testkit.Must(t, err)
	own, err := config.Load(table(), Prepare(table(), config.LoadOptions{File: c.path("own/lacewing.conf"), Environ: c.options().Environ[:1]}))
	testkit.Must(t, err)
	got := keys{}
	for _, change := range config.Diff(translated, own) {
		k, _, _ := table().Lookup(change.Key)
		if hasOriginalDefaults := strings.HasPrefix(k.Plugin, "auth_") || k.Plugin == "lua_hook"; !hasOriginalDefaults || own.ListsPlugin(k.Plugin) {
			got[change.Key] = change.New
		}
	}
	if want := (keys{config.EMQX5Key: "off", config.ACLFileKey: "acl.conf", config.MatchDollarKey: "false", "rule.copy.sql": `SELECT * FROM "in/#"`, "rule.copy_2.sql": `SELECT * FROM "in/#"`}); !maps.Equal(got, want) {
		t.Errorf("the files differ in %q, want %q", got, want)
	}
	if text, err := os.ReadFile(own.Path(config.ACLFileKey)); err != nil || !strings.Contains(string(text), "{deny, all") {
		t.Errorf("the rules are %q, %v", text, err)
	}
}
