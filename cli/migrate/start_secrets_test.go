package migrate

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func TestSecretInAVariableIsItsWholeText(t *testing.T) {
	t.Parallel()
	const jwt = "EMQX_AUTHENTICATION__1__MECHANISM=jwt EMQX_AUTHENTICATION__1__USE_JWKS=false#comment EMQX_AUTHENTICATION__1__ALGORITHM=hmac-based "
	const redis = `EMQX_AUTHORIZATION__SOURCES=[{type=redis,redis_type=single,server="127.0.0.1:1",cmd="HGETALL\tacl:${username}"}] `
	for key, variables := range (keys{
		"dashboard.default_user.password": "EMQX_DASHBOARD__DEFAULT_PASSWORD=",
		"node.cookie":                     jwt + "EMQX_AUTHENTICATION__1__SECRET=a EMQX_NODE_COOKIE=",
		"auth.jwt.secret":                 jwt + "EMQX_AUTHENTICATION__1__SECRET=",
		"auth.redis.password":             redis + "EMQX_AUTHORIZATION__SOURCES__1__PASSWORD=",
	}) {
		for text, want := range (keys{"k#9Vt2!xQ7pLm4Zr": "k#9Vt2!xQ7pLm4Zr", `"k#9"`: "k#9", `"a\"b"`: `a"b`, "[k]#9": "[k]#9", "{k=9}": "{k=9}"}) {
			cfg, err := newContainer(t, nil, strings.Fields(variables+text)...).load()
			if err != nil {
				t.Errorf("%s = %s: %v", key, text, err)
			} else if got := cfg.Secret(key).Reveal(); got != want {
				t.Errorf("%s = %s has become %q, want %q", key, text, got, want)
			}
		}
	}
}

// The first start stores what release 0.9.0 has made of the variables of the second one.
func TestSecretsThatWereCut(t *testing.T) {
	t.Parallel()
	const password, cookie, fresh = "k#9Vt2!xQ7pLm4Zr", "Fleet#8c1f0a77d2e94b6a", "a-new-cookie-of-this-test"
	c := newContainer(t, nil)
	restart := func(variables, wantCookie, wantAlternate string, wantAlert bool) {
		t.Helper()
		c.environ = strings.Fields(variables + " LACEWING_COMPAT__EMQX5_CONFIG=on")
		c.restart("cluster.listen=127.0.0.1:0")
		cfg := c.node.Config()
		if got, alternate := cfg.Secret("node.cookie").Reveal(), cfg.Secret("node.alternate_cookie").Reveal(); got != wantCookie || alternate != wantAlternate {
			t.Errorf("%s: the cookies are %q and %q, want %q and %q", variables, got, alternate, wantCookie, wantAlternate)
		}
		if alert := c.alarm("cookie_is_cut"); (alert != "") != wantAlert {
			t.Errorf("%s: got the alert %q, want one: %t", variables, alert, wantAlert)
		}
	}
	hasPassword := func(text string) bool {
		admin, _ := c.node.Store().View().User("admin")
		return admin.Check(text)
	}
	restart("EMQX_DASHBOARD__DEFAULT_PASSWORD=k EMQX_NODE__COOKIE=Fleet", "Fleet", "", false)
	_, err := c.node.Store().CreateApplication(t.Context(), raftstore.Application{ID: "app", Name: "app", Status: true}, "a-stored-secret")
	testkit.Must(t, err)

	restart("EMQX_DASHBOARD__DEFAULT_PASSWORD="+password+" EMQX_NODE__COOKIE="+cookie, "Fleet", "", true)
	c.wantLog("admin password had been cut")
	if hasPassword("k") || !hasPassword(password) {
		t.Error("the admin password is not the whole text")
	}
	testkit.Must(t, c.node.ReloadConfig(t.Context()))

	// The second restart of a change is repeated, because the metadata has only the new cookie by then.
	testkit.Must(t, c.node.Store().SetUserPassword(t.Context(), "admin", "chosen"))
	restart("EMQX_NODE__COOKIE="+cookie+" LACEWING_NODE__ALTERNATE_COOKIE="+fresh, "Fleet", fresh, true)
	for range 2 {
		restart("EMQX_NODE__COOKIE="+fresh+" LACEWING_NODE__ALTERNATE_COOKIE="+cookie, fresh, "Fleet", true)
	}
	restart("EMQX_DASHBOARD__DEFAULT_PASSWORD="+password+" EMQX_NODE__COOKIE="+fresh, fresh, "", false)
	view := c.node.Store().View()
	app, _ := view.Application("app")
	if secret, err := view.Secret(app); secret != "a-stored-secret" || !hasPassword("chosen") {
		t.Errorf("the stored secret is %q (%v), or the chosen password is gone", secret, err)
	}

	// Only a variable of EMQX has ever been cut.
	restart("LACEWING_NODE__COOKIE="+fresh+"#2", fresh+"#2", "", false)
}

func TestEmptyReplacementIsToldOfTheCutCookie(t *testing.T) {
	t.Parallel()
	address := testkit.Address(t)
	member := newContainer(t, nil, "EMQX_NODE__COOKIE=Fleet", "LACEWING_COMPAT__EMQX5_CONFIG=on")
	member.restart("node.name=a@127.0.0.1", "cluster.listen="+address)
	replacement := newContainer(t, nil, "EMQX_NODE__COOKIE=Fleet#8c1f0a77d2e94b6a", "LACEWING_COMPAT__EMQX5_CONFIG=on")
	replacement.restart("node.name=b@127.0.0.1", "cluster.discovery=static", "cluster.static.seeds=a@"+address, "cluster.start_wait=1ms")
	testkit.Eventually(t, "the replacement gets the advice", func() bool {
		return strings.Contains(replacement.log.String(), "Give this node only that part")
	})
}
