package command

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestChecklistVerdicts confirms the checklist's verdicts with real clients, and applies its fixes as they are printed.
func TestChecklistVerdicts(t *testing.T) {
	const (
		plugins     = " plugins.loaded=management,dashboard"
		jwt         = plugins + ",auth_jwt auth.jwt.secret=" + strongSecret + " "
		byClientID  = plugins + ",auth_clientid auth.client.1.clientid=pump1 auth.client.1.password=" + strongSecret + " zone.external.use_username_as_clientid=off "
		trusting    = " mqtt.trust_usernames=on "
		proxied     = " listener.tcp.external.proxy_protocol=on "
		withTLS     = " listener.ssl.external=8883 listener.ssl.external.certfile=CERTFILE listener.ssl.external.keyfile=KEYFILE "
		localRule   = `{allow, {ipaddr, "127.0.0.1"}, pubsub, ["$SYS/#", "#"]}. `
		certificate = withTLS + plugins + " listener.tcp.external=off mqtt.allow_anonymous=true " +
			"listener.ssl.external.verify=verify_peer listener.ssl.external.fail_if_no_peer_cert=on "
	)
	var isServiceFixed atomic.Bool
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		allowed := map[string]bool{
			"/user":  r.FormValue("username") == "pump1" && r.FormValue("password") == strongSecret,
			"/id":    r.FormValue("clientid") == "pump1" && r.FormValue("password") == strongSecret,
			"/super": !isServiceFixed.Load(),
		}
		if !allowed[r.URL.Path] {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	t.Cleanup(service.Close)
	byService := plugins + ",auth_http auth.http.auth_req=" + service.URL
	token := signToken(strongSecret, "pump1")
	moveToTLS := func(s *site) { s.device.useTLS = true }

	setups := []setup{
		{name: "token for any name", settings: jwt + trusting, device: login{password: token},
			want: "client_ids=failed", misuse: controlsPump2(login{user: "backend", password: token})},
		{name: "token for any client ID", rules: rulesByID, settings: jwt, device: login{password: token},
			want: "client_ids=failed", misuse: controlsPump2(login{user: "backend", password: token})},
		{name: "password of a client ID with rules by username", settings: byClientID + unboundIDs + trusting,
			want: "client_ids=failed", misuse: controlsPump2(login{user: "backend"}),
			byHand: func(s *site) {
				s.ctl("acl", "import", s.write(rulesByID))
				s.device.user = "fleet"
			}},
		{name: "everyone is a superuser", settings: byService + "/user auth.http.super_req.answer=status auth.http.super_req=" + service.URL + "/super",
			want: "topics=failed", misuse: controlsPump2(login{}), byHand: func(*site) { isServiceFixed.Store(true) }},
		{name: "rule for a local proxy", rules: localRule + rulesByUser, settings: withTLS + "listener.tcp.external=off", device: login{useTLS: true},
			want: "topics=failed", misuse: controlsPump2(login{useTLS: true})},
		{name: "rule for a network", rules: `{allow, {ipaddr, "10.0.0.0/8"}, pubsub, ["#"]}. ` + rulesByUser, settings: proxied, device: login{from: "10.1.2.3"},
			want: "topics=failed", misuse: controlsPump2(login{from: "10.1.2.3"})},
		{name: "short secret", settings: jwt + "auth.jwt.secret=mysecret auth.jwt.verify_claims.sub=%u", device: login{password: signToken("mysecret", "pump1")},
			want: "known_credentials=failed", misuse: controlsPump2(login{user: "backend", password: signToken("mysecret", "backend")}),
			byHand: func(s *site) { s.device.password = token }},
		{name: "sample API key from a command", command: []string{"apikeys", "add", "admin", "--secret", "public"},
			want: "known_credentials=failed", misuse: usesSampleAPIKey},
		{name: "sample API key from a file", settings: "management.bootstrap_file=APIKEYS", want: "known_credentials=failed", misuse: usesSampleAPIKey},
		{name: "cookie of the manual", settings: "node.cookie=" + sampleCookie, want: "cookie=failed", misuse: joinsWithSampleCookie,
			byHand: func(s *site) {
				s.Kill()
				s.Settings["node.cookie"] = strongSecret
				s.Dir = s.t.TempDir() // the other node has become a member
				startAndAwait(s.t, s.Node)
			}},
		{name: "no TLS", settings: "listener.tcp.external=1883", want: "tls=failed", byHand: moveToTLS,
			misuse: func(s *site) bool { return s.publish(login{}, "dev/pump1/status") == nil }},

		{name: "old TLS", isDaily: true, settings: withTLS + "listener.ssl.external.tls_versions=tlsv1.2,tlsv1.1", device: login{useTLS: true}, want: "tls=failed", misuse: usesOldTLS},
		{name: "own list by client ID", settings: unboundIDs, command: []string{"acl", "user", "set", "pump1", "allow all dev/${clientid}/#"},
			want: "client_ids=failed", misuse: controlsPump2(login{id: "pump2"})},
		{name: "list for all clients", settings: unboundIDs, command: []string{"acl", "all-clients", "set", "allow all dev/%c/#", "allow all #"},
			want: "topics=failed client_ids=failed", misuse: controlsPump2(login{id: "pump2"})},
		{name: "service that gets both names", isDaily: true, settings: byService + "/id" + unboundIDs, want: "client_ids=unknown", misuse: controlsPump2(login{user: "backend"})},
		{name: "certificate for any name", isDaily: true, settings: certificate + "listener.ssl.external.cacertfile=CAFILE", device: login{useTLS: true},
			want: "client_ids=failed", misuse: controlsPump2(login{user: "backend", useTLS: true})},
		{name: "rules that are off and incomplete", isDaily: true, rules: `{allow, all, pubsub, ["dev/%u/#"]}.`, settings: "zone.external.enable_acl=off",
			want: "topics=failed", misuse: controlsPump2(login{})},
		{name: "defaults", isDaily: true,
			settings: "mqtt.acl_file= mqtt.allow_anonymous= zone.external.use_username_as_clientid= dashboard.default_user.password= plugins.loaded= " +
				"auth.user.1.username= auth.user.1.password= listener.tcp.external=1883 listener.ssl.external=8883 listener.tcp.internal=127.0.0.1:0",
			want:   "admin_password=failed anonymous=failed known_credentials=failed topics=failed client_ids=failed certificates=failed tls=failed",
			misuse: controlsPump2(login{}, login{useTLS: true}, login{user: "backend", useTLS: true}), byHand: moveToTLS},

		{name: "safe password of a client ID", rules: rulesByID, settings: byClientID, device: login{user: "fleet"},
			misuse: controlsPump2(login{id: "pump2"}, login{user: "backend"})},
		{name: "safe unverified username", settings: byClientID + unboundIDs, misuse: controlsPump2(login{user: "backend"})},
		{name: "safe token for a client ID", rules: rulesByID, settings: jwt + "auth.jwt.verify_claims.sub=%c zone.external.use_username_as_clientid=off",
			device: login{user: "fleet", password: token}, misuse: controlsPump2(login{id: "pump2", password: token}, login{user: "backend", password: token})},
		{name: "safe local proxy with the PROXY protocol", rules: localRule + rulesByUser, settings: proxied, device: login{from: "192.0.2.7"},
			misuse: controlsPump2(login{from: "192.0.2.7"})},
	}
	for _, c := range setups {
		t.Run(c.name, func(t *testing.T) {
			if c.isDaily {
				testkit.SkipInMergeCheck(t)
			}
			t.Parallel()
			c.confirm(t)
		})
	}
}

func usesSampleAPIKey(s *site) bool {
	status, _, err := request(s.t, "GET", "http://"+s.Settings["management.listener.http"]+"/api/v3/nodes", "")
	testkit.Must(s.t, err)
	return status == http.StatusOK
}

func usesOldTLS(s *site) bool {
	conn, err := tls.Dial("tcp", s.tlsAddress, &tls.Config{RootCAs: s.ca.Pool(), MinVersion: tls.VersionTLS11, MaxVersion: tls.VersionTLS11})
	if err == nil {
		conn.Close()
	}
	return err == nil
}

const sampleCookie = "2f6c0de1a85b4f0c9bb6b7a0e5d3c1f4"

func joinsWithSampleCookie(s *site) bool {
	other := testkit.NewNodes(s.t, "other", 1, map[string]string{"node.cookie": sampleCookie, "mqtt.acl_file": s.Settings["mqtt.acl_file"]})[0]
	startAndAwait(s.t, other)
	defer other.Kill()
	out, err := other.Ctl("cluster", "join", "n1@"+s.Settings["cluster.listen"], "--force").CombinedOutput()
	s.t.Logf("%s", out)
	return err == nil
}
