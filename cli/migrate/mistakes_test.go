package migrate

import (
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

const (
	jwtLogin      = "authentication = [{mechanism = jwt, secret = hush, "
	databaseLogin = "authentication = [{mechanism = password_based, backend = built_in_database, "
	sqlFields     = `server = "127.0.0.1:1", database = d, query = "select 1", `
	tlsListener   = "listeners.ssl.default"
	tlsVariable   = "EMQX_LISTENERS__SSL__DEFAULT__"
)

func TestNoRestrictionOfEMQX5IsDropped(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ conf, variable, fault, notice string }{
		// Keys that nothing reads.
		{conf: databaseLogin + `precondition = "str_eq(username, 'a')"}]`, fault: "authentication.1: this authenticator is not migrated"},
		{conf: jwtLogin + `precondition = "is_jwt(password)"}]`, fault: "it has a precondition"},
		{conf: jwtLogin + `precondition = ""}]`},
		{conf: jwtLogin + `verify_claim.sub = a}]`, fault: "authentication.1.verify_claim.sub"},
		{conf: databaseLogin + `userid_type = clientid}]`, fault: "authentication.1.userid_type"},
		{conf: databaseLogin + `password_hash_algorithm.salt = suffix}]`, fault: "password_hash_algorithm.salt"},
		{conf: `authorization.sources = [{type = file, only = a}]`, fault: "authorization.sources.1.only"},
		{conf: `authorization.sources = [{type = mysql, ` + sqlFields + `ssl.enabled = true}]`, fault: "authorization.sources.1.ssl.enabled"},
		{conf: `authorization.sources = [{type = http, method = get, url = "https://a", ssl.verfy = verify_peer}]`, fault: "ssl.verfy"},
		{conf: `schema_validation.validations = [{name = a}]`, fault: "schema_validation.validations.1.name"},
		{conf: `auto_subscribe.topics = [{topic = a, nl = 1}]`, fault: "auto_subscribe.topics.1.nl"},
		{conf: tlsListener + `.ssl_options.verfy = verify_peer`, fault: "ssl_options.verfy"},
		{conf: tlsListener + `.verify = verify_peer`, fault: tlsListener + ".verify"},
		{conf: tlsListener + `.ssl.verify = verify_peer`, fault: tlsListener + ".ssl.verify"},
		{conf: tlsListener + `.enabel = false`, fault: tlsListener + ".enabel"},
		{conf: `listeners.ssl.verify = verify_peer`, fault: "listeners.ssl.verify"},
		{conf: `enable = false, mqtt.a_later_key = 1`, fault: "mqtt.a_later_key"},
		{variable: tlsVariable + "VERIFY=verify_peer", fault: tlsVariable + "VERIFY"},
		{variable: tlsVariable + "MESSAGES_BURST=10/s", fault: "has no equivalent"},
		{variable: tlsVariable + "KEYFILE=a", notice: tlsVariable + "KEYFILE: EMQX 5.8 has no such key"},

		// Sections with a wrong name or place.
		{conf: strings.Replace(builtIn, "auth", "Auth", 1), fault: "Authentication: this looks like"},
		{conf: strings.Replace(builtIn, "tication", "tification", 1), fault: "authentification: this looks like"},
		{conf: "log {" + builtIn + "}", fault: "log.authentication: this looks like"},
		{conf: "node.authorization.no_match = deny", fault: "node.authorization: this looks like"},
		{conf: "authorisation.no_match = deny", fault: "authorisation: this looks like"},
		{variable: "EMQX_AUTHORISATION__NO_MATCH=deny", fault: "EMQX_AUTHORISATION__NO_MATCH"},
		{conf: "log.listeners.tcp.default.bind = 1", fault: "log.listeners: this looks like"},
		{conf: "api.listeners.http.bind = 1", notice: "no such section"},
		{conf: "listener.tcp.external = 1883", notice: "keys of earlier releases"},

		// Values that would count as the default.
		{conf: "authorization.no_match = deny", variable: "EMQX_AUTHORIZATION__NO_MATCH=", fault: "EMQX_AUTHORIZATION__NO_MATCH: authorization.no_match: the value is empty"},
		{variable: tlsVariable + "SSL_OPTIONS__VERIFY=", fault: "not one of verify_peer"},
		{variable: tlsVariable + "SSL_OPTIONS__FAIL_IF_NO_PEER_CERT=", fault: "the value is empty"},
		{variable: tlsVariable + "BIND=", fault: "the value is empty"},
		{variable: "EMQX_DASHBOARD__DEFAULT_PASSWORD=", notice: "no default admin user"},
		{variable: tlsVariable + "MOUNTPOINT="},
		{conf: tlsListener + `.ssl_options {verify = verify_peer, cacertfile = ""}`, fault: "empty path"},
		{conf: tlsListener + `.ssl_options.fail_if_no_peer_cert = true`, fault: "needs verify = verify_peer"},
		{conf: "authorization.no_match = [deny]", fault: "authorization.no_match"},
		{conf: `authorization.sources = [{type = mysql, ` + sqlFields + `ssl.enable = on}]`, fault: "not one of true, false"},
		{conf: databaseLogin + `user_id_type = client_id}]`, fault: "not one of username, clientid"},

		// What the dashboard writes.
		{conf: tlsListener + ` {enable = true, enable_authn = true, mountpoint = "", zone = default, access_rules = ["allow all"], tcp_options.nodelay = true
			ssl_options {cacerts = false, ciphers = [], client_renegotiation = true, depth = 10, enable_crl_check = false, fail_if_no_peer_cert = false
			handshake_timeout = 15s, hibernate_after = 5s, log_level = notice, partial_chain = false, password = "", verify = verify_none
			ocsp {enable_ocsp_stapling = false, refresh_http_timeout = 15s, refresh_interval = 5m, issuer_pem = ""}, versions = [tlsv1.3, tlsv1.2]}}`},
		{conf: databaseLogin + `enable = true, bootstrap_file = "", bootstrap_type = plain, password_hash_algorithm {name = bcrypt, salt_rounds = 10}}]
			authorization.sources = [{type = built_in_database, enable = true, max_rules = 100}, {type = file, path = "${EMQX_ETC_DIR}/acl.conf"}
			{type = postgresql, ` + sqlFields + `password = "", pool_size = 8, disable_prepared_statements = false, ssl {enable = false, verify = verify_peer}}
			{type = http, method = post, url = "http://a", body.enable = "", enable_pipelining = 100, ssl {enable = true, verify = verify_peer, depth = 10}}]`},

		// Differences and their messages.
		{conf: `listeners.tcp.default.mountpoint = "${client_attrs.a}/", ` + jwtLogin + `}]`, notice: "contains /, + or #"},
		{conf: "authorization.sources = []", notice: "EMQX 6 denies it"},
		{conf: "authorization.sources = [{type = file}, {type = built_in_database}]", notice: "a deny rule of built_in_database also applies"},
		{conf: `authorization.sources = [{type = file, path = "/absent/gone.conf"}]`, fault: "gone.conf: the access rules cannot be read: /absent/gone.conf was not found"},
		{conf: `include "conf.d/*.conf"`, fault: "conf.d/*.conf: an included file was not found"},
	} {
		t.Run(tc.conf[:min(len(tc.conf), 120)]+tc.variable, func(t *testing.T) {
			switch cfg, err := newContainer(t, keys{mainFile: nodeSection + tc.conf}, strings.Fields(tc.variable)...).load(); {
			case (err != nil) != (tc.fault != ""):
				t.Errorf("got the error %v, want %q", err, tc.fault)
			case err != nil:
				says(t, err.Error(), tc.fault)
			default:
				says(t, strings.Join(cfg.Notices(), "\n"), tc.notice)
			}
		})
	}
}

func TestUntranslatablePartsAreNamed(t *testing.T) {
	_, err := newContainer(t, keys{
		mainFile: nodeSection + builtIn + "zones.other.mqtt.max_inflight = 1", usersFile: "user_id,password\npump,\n",
		"etc/acl.conf": `{allow, all, all, ["z/${zone}"]}. {allow, all, all, [{eq, "e/%c"}]}. {deny, {'and', [{user, "a"}, {listener, "b"}]}, all, ["a"]}.`,
	}).load()
	if err == nil {
		t.Fatal("the node starts")
	}
	says(t, err.Error(), `rule 1 of acl.conf: a node cannot express the topic "z/${zone}"`, `the topic "e/%c"`, "the condition {listener, ...}", "csv user pump")
}

func TestRulesAndAddressesDecideAsInEMQX5(t *testing.T) {
	t.Parallel()
	c := newContainer(t, keys{
		mainFile:       nodeSection + jwtLogin + `}], authorization.include_mountpoint = true, listeners.tcp.other {bind = 1, mountpoint = "m/", access_rules = ["deny 10.0.0.1, allow all"]}`,
		"etc/acl.conf": `{deny, all, all, ["z/${zone}"]}. {allow, all}.`,
	})
	cfg, err := c.load()
	testkit.Must(t, err)
	_, source := cfg.Origin("auth.jwt.secret")
	if !cfg.Bool("mqtt.acl_include_mountpoint") || cfg.Raw("listener.tcp.other.access.1") != "deny 10.0.0.1" || !strings.HasPrefix(source, c.path(mainFile)) {
		t.Errorf("got %v, and the secret comes from %s", config.Diff(table().Defaults(), cfg), source)
	}
	c.write(mainFile, nodeSection+"authorization.no_match = deny")
	c.restart()
	if got := []bool{c.maySubscribe("", "", "$SYS/#"), c.maySubscribe("", "", "z/default")}; !slices.Equal(got, []bool{true, false}) {
		t.Errorf("the subscriptions to $SYS/# and to the zone's topic get %v", got)
	}
	if strings.Contains(c.log.String(), "rules that start with") {
		t.Error("the short rule causes a warning")
	}
}

func TestFilesOfEMQX5AreRecognizedAgain(t *testing.T) {
	c := newContainer(t, keys{mainFile: nodeSection + builtIn, "etc/acl.conf": `{allow, all, all, ["a"]}.`})
	t.Chdir(c.dir)
	c.restart()
	o, out := c.options(testkit.Pairs(testkit.WithoutPassword(testkit.NodeSettings()))...), &strings.Builder{}
	o.File = mainFile
	_, err := node.Check(t.Context(), Prepare(table(), o), out)
	if log := c.log.String() + out.String(); err != nil || strings.Contains(log, "not in use") || strings.Contains(log, "restrictions are gone") {
		t.Errorf("got %v and the log %s", err, log)
	}
	c.write(mainFile, "")
	c.wantLoss(nil, "the plugin auth_username", "emqx.conf")
}

func TestEmptyDashboardPasswordCreatesNoUser(t *testing.T) {
	t.Parallel()
	c := newContainer(t, keys{mainFile: nodeSection + "dashboard.default_password = a-long-password"}, "EMQX_DASHBOARD__DEFAULT_PASSWORD=")
	c.restart()
	if _, exists := c.node.Store().View().User("admin"); exists {
		t.Error("the user admin exists")
	}
}
