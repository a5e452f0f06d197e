//go:build linux && integration

package cluster

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const securedPort, tokenSecret = "1887", "the-token-secret-of-this-suite"

// securedListener follows mqtt.allow_anonymous. The zone of the load is exempt, because its clients have no credentials.
var securedListener = map[string]string{
	"listener.tcp.secured": securedPort, "listener.tcp.secured.zone": "secured", "zone.secured.enable_acl": "on",
	"zone.secured.enable_ban": "on", "zone.external.allow_anonymous": "true", "zone.secured.session_user_mismatch": "reject", retiredGrant: "off",
	"mqtt.trust_usernames": "on", // the mountpoints of anonymous clients have their usernames
}

// inheritedKeys are a restriction, and a grant that the load needs.
var inheritedKeys = []string{"zone.secured.session_user_mismatch", "auth.user.anonymous"}

// retiredGrant is inherited too, but the members no longer set it after their upgrade.
const retiredGrant = "zone.internal.enable_ban"

// replaceWithHeir replaces a node with an empty one, which has to inherit access settings from the others.
func (r *lossRun) replaceWithHeir(t *testing.T) (heir *node) {
	heir = r.randomNode()
	for _, key := range inheritedKeys {
		delete(heir.Settings, key)
	}
	for _, n := range r.nodes {
		delete(n.Settings, retiredGrant) // from the next start
	}
	r.must(t, r.lose(lostDisk, heir))
	if out := testkit.Run(t, heir.ctl("config|overrides")); !strings.Contains(out, retiredGrant) {
		t.Fatalf("%s has not inherited %s:\n%s", heir.Name, retiredGrant, out)
	}
	return heir
}

// checkInherited checks that heir has its inherited settings, and that the retired grant ends once all nodes are upgraded.
func (r *lossRun) checkInherited(t *testing.T, heir *node) {
	isMixed := slices.ContainsFunc(r.nodes, func(n *node) bool { return n.Program != command(t) })
	var overrides string
	r.must(t, r.poll("the retired grant has ended", restoreWithin, func() (bool, string) {
		out, err := heir.ctl("config|overrides").CombinedOutput()
		overrides = string(out)
		return err == nil && (isMixed || !strings.Contains(overrides, retiredGrant)), overrides
	}))
	for _, key := range inheritedKeys {
		if !strings.Contains(overrides, key) {
			t.Errorf("%s lacks the inherited value of %s:\n%s", heir.Name, key, overrides)
		}
	}
}

// accessCheck has clients that each node must admit or deny, whichever release it runs.
type accessCheck struct {
	t              *testing.T
	r              *lossRun
	valid, invalid map[string]load.Hello
}

// secure turns anonymous access off, and configures one authentication plugin through each interface. The load gets in only while
// the key "anonymous" of each plugin applies.
func (r *lossRun) secure(t *testing.T) *accessCheck {
	first := r.nodes[0]
	for _, n := range r.nodes {
		testkit.Run(t, n.ctl("plugins|config|auth_jwt|auth.jwt.secret="+tokenSecret+",auth.jwt.verify_claims.sub=%u,auth.jwt.anonymous=ignore"))
	}
	const file = "version: 1\nplugins: {emqx_auth_clientid: true}\nsettings: {auth.client.anonymous: ignore, mqtt.allow_anonymous: false}\n"
	testkit.Run(t, first.Ctl("apply", testkit.WriteFile(t, filepath.Join(t.TempDir(), "cluster.yaml"), []byte(file))))
	r.must(t, first.Request("PATCH", "/api/lacewing/v1/plugins/auth_http/settings", map[string]any{"set": map[string]string{
		"auth.http.auth_req": r.serve(t, http.HandlerFunc(answerLogin)), "auth.http.auth_req.params": "name=%u,secret=%P",
		"auth.http.super_req": "", "auth.http.acl_req": "", "auth.http.anonymous": "ignore",
	}}, nil))
	for _, line := range []string{
		"config|set|mqtt.acl_nomatch|allow", // the step that the manual gives to users of these plugins
		"plugins|load|auth_jwt|--all-nodes", "plugins|load|auth_http|--all-nodes", "clientid|add|valve|secret",
		"users|add|deleted|secret", "users|delete|deleted", "users|add|banned|secret", "banned|add|username|banned",
	} {
		testkit.Run(t, first.ctl(line))
	}

	hello := func(id, user, password string) load.Hello {
		return load.Hello{ID: id, Login: load.Login{User: user, Password: password}, Clean: true}
	}
	token := func(secret string) string {
		text, err := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{"sub": "ann"}).SignedString([]byte(secret))
		testkit.Must(t, err)
		return text
	}
	a := &accessCheck{t: t, r: r, valid: map[string]load.Hello{
		"a user":                hello("user", meterLogin.User, meterLogin.Password),
		"a token":               hello("token", "ann", token(tokenSecret)),
		"a client ID":           hello("valve", "anyone", "secret"),
		"a user of the service": hello("service", "gateway", "secret"),
	}, invalid: map[string]load.Hello{
		"an anonymous client":              hello("invalid", "", ""),
		"an unknown user":                  hello("invalid", "unknown", "secret"),
		"a deleted user":                   hello("invalid", "deleted", "secret"),
		"a banned user":                    hello("invalid", "banned", "secret"),
		"a token with the sample secret":   hello("invalid", "ann", token("emqxsecret")),
		"the token of another user":        hello("invalid", "bob", token(tokenSecret)),
		"a wrong password for a client ID": hello("valve", "anyone", "wrong"),
		"a wrong password for the service": hello("invalid", "gateway", "wrong"),
	}}
	a.check()
	return a
}

// answerLogin is an authentication service that knows one user.
func answerLogin(w http.ResponseWriter, q *http.Request) {
	if q.FormValue("name") != "gateway" {
		fmt.Fprint(w, "ignore")
	} else if q.FormValue("secret") != "secret" {
		w.WriteHeader(http.StatusForbidden)
	}
}

// check tries each client on each node. Only "server unavailable" is retried.
func (a *accessCheck) check() {
	for _, n := range a.r.nodes {
		connect := func(h load.Hello) (result error) {
			a.r.must(a.t, a.r.poll(n.Name+" decides a login", restoreWithin, func() (bool, string) {
				var c *load.Conn
				if c, _, result = load.Connect(n.IP+":"+securedPort, 5, h); result == nil {
					result = c.Bye()
				}
				return !load.IsUnavailable(result), fmt.Sprint(result)
			}))
			return result
		}
		for name, h := range a.valid {
			if err := connect(h); err != nil {
				a.t.Errorf("%s: %s: %v", n.Name, name, err)
			}
		}
		for name, h := range a.invalid {
			if err := connect(h); !load.IsDenied(err) {
				a.t.Errorf("%s: %s: got %v, want a denial", n.Name, name, err)
			}
		}
	}
	a.t.Logf("tried %d valid and %d invalid clients on each node", len(a.valid), len(a.invalid))
}

// serve runs an HTTP server that the nodes can reach, and returns its URL.
func (r *lossRun) serve(t *testing.T, handler http.Handler) string {
	l, err := net.Listen("tcp", r.net.Here()+":0")
	testkit.Must(t, err)
	server := &http.Server{Handler: handler}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) }) // it returns when the server is closed
	t.Cleanup(func() {
		server.Close()
		serving.Wait()
	})
	return "http://" + l.Addr().String()
}
