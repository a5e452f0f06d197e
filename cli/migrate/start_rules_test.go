package migrate

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const userRules = "authorization/sources/built_in_database/rules/users/u"

func allowRule(topic string) string {
	return `{"rules": [{"permission": "allow", "action": "all", "topic": "` + topic + `"}]}`
}

// call makes a request to API v5 as the default admin, and returns the status.
func (c *container) call(method, path, body string) int {
	c.Helper()
	status, _ := c.exchange(method, path, body)
	return status
}

func (c *container) exchange(method, path, body string) (status int, answer string) {
	c.Helper()
	request, err := http.NewRequest(method, "http://"+c.node.Addr("http dashboard")+"/api/v5/"+path, strings.NewReader(body))
	testkit.Must(c, err)
	request.SetBasicAuth("admin", "public")
	request.Header.Set("Content-Type", "application/json")
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	testkit.Must(c, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	testkit.Must(c, err)
	return response.StatusCode, string(text)
}

func (c *container) mustCall(method, path, body string) {
	c.Helper()
	if status := c.call(method, path, body); status >= http.StatusMultipleChoices {
		c.Fatalf("%s %s: got the status %d", method, path, status)
	}
}

// wantAccess checks to which filters the user u may subscribe. A filter that begins with ! must be denied.
func (c *container) wantAccess(filters ...string) {
	c.Helper()
	for _, filter := range filters {
		filter, isDenied := strings.CutPrefix(filter, "!")
		if c.maySubscribe("u", "1", filter) == isDenied {
			c.Errorf("the subscription to %s is denied: %t, want %t", filter, !isDenied, isDenied)
		}
	}
}

func TestRulesOfEMQX6(t *testing.T) {
	t.Parallel()
	const own, shipped = `{allow, all, all, ["dev/${username}/#"]}.`, `{deny, all, subscribe, [{eq, "#"}]}. {allow, {security_profile, legacy}}.`
	for _, tc := range []struct{ mode, variables, rules, want string }{
		{mode: "6", rules: own, want: "dev/u/1 !dev/#"},
		{mode: "5", rules: own, want: "dev/u/1 dev/#"},
		{mode: "6", rules: `{deny, {security_profile, hardened}}. ` + shipped, want: "dev/# $thing/a !#"},
		{mode: "6", rules: own + shipped, variables: "LACEWING_COMPAT__ACCEPT_LOSSES=rule_3_of_acl.conf", want: "dev/u/1 !dev/#"},
		{mode: "6", rules: shipped, variables: "EMQX_SECURITY_PROFILE=hardened LACEWING_COMPAT__ACCEPT_LOSSES=EMQX_SECURITY_PROFILE", want: "!dev/#"},
	} {
		c := newContainer(t, keys{"etc/acl.conf": tc.rules}, strings.Fields(tc.variables)...)
		c.restart("compat.emqx5_config=" + tc.mode)
		c.wantAccess(strings.Fields(tc.want)...)
		if strings.Contains(c.log.String(), "EMQX 6 denies it") {
			t.Error("the node warns although the release is stated")
		}
	}
}

func TestOrderOfFileAndDatabase(t *testing.T) {
	t.Parallel()
	const rules = `{deny, all, all, ["site/secret"]}.`
	sources := func(list string) string {
		return nodeSection + "authorization {no_match = deny, sources = [" + list + "]}"
	}
	c := newContainer(t, keys{mainFile: sources("{type = built_in_database}, {type = file}"), "etc/acl.conf": rules})
	c.restart()
	c.mustCall("PUT", userRules, allowRule("site/#"))
	c.wantAccess("site/secret", "site/a", "!other")

	c.write(mainFile, sources("{type = file}, {type = built_in_database}"))
	c.restart()
	c.wantAccess("!site/secret", "site/a", "!other")

	// EMQX's own file ends by allowing everything.
	c.mustCall("PUT", userRules, strings.Replace(allowRule("private"), "allow", "deny", 1))
	c.write("etc/acl.conf", rules+" {allow, all}.")
	c.restart()
	c.wantAccess("!site/secret", "!private", "other")

	c.write("etc/acl.conf", rules)
	c.write(mainFile, sources("{type = file}"))
	c.restart()
	c.mustCall("PUT", userRules, allowRule("site/a")) // the cluster has rules already
	c.wantAccess("site/a", "!other")
	c.mustCall("DELETE", userRules, "")
	if status := c.call("PUT", userRules, allowRule("other")); status != http.StatusBadRequest {
		t.Errorf("without the source, a first rule gets the status %d", status)
	}
	c.mustCall("POST", "authorization/sources", `{"type": "built_in_database"}`)
	c.mustCall("PUT", userRules, allowRule("other"))
	c.wantAccess("other")
}

func TestFileThatDeniesAllBeforeTheDatabaseIsReported(t *testing.T) {
	const conf = nodeSection + "authorization {no_match = deny, sources = [{type = file}, {type = built_in_database}]}"
	for rules, want := range map[string]bool{`{deny, all}.`: true, `{deny, all, all, ["a"]}.`: false} {
		cfg, err := newContainer(t, keys{mainFile: conf, "etc/acl.conf": rules}).load()
		testkit.Must(t, err)
		if notices := strings.Join(cfg.Notices(), "\n"); strings.Contains(notices, "built_in_database allow nothing") != want {
			t.Errorf("%s: got the notices %q", rules, notices)
		}
	}
}

// A node that has stored rules gets this advice at each start, although EMQX's settings are its only authentication.
func TestAdviceToIgnoreEMQX5NamesTheAuthentication(t *testing.T) {
	t.Parallel()
	c := newContainer(t, nil, "EMQX_AUTHENTICATION__1__MECHANISM=password_based", "EMQX_AUTHENTICATION__1__BACKEND=built_in_database")
	c.restart("compat.emqx5_config=on")
	c.mustCall("PUT", userRules, allowRule("a"))
	c.restart()
	testkit.Eventually(t, "the node warns", func() bool { return strings.Contains(c.log.String(), "=off, which also ends the authentication") })
}

func TestWildcardsAndDollarTopics(t *testing.T) {
	t.Parallel()
	const rules = `{deny, all, subscribe, ["+/secret"]}. {allow, all, subscribe, ["+/status/#", "$thing/${username}/#"]}. {deny, all}.`
	c := newContainer(t, keys{"etc/acl.conf": rules})
	c.restart("compat.emqx5_config=off", "mqtt.acl_file="+c.path("etc/acl.conf"))
	c.mustCall("PUT", userRules, allowRule("+/list"))
	c.wantAccess("$thing/status/x", "$thing/list", "$thing/u/a", "!$thing/secret")
	c.restart("compat.emqx5_config=5")
	c.wantAccess("!$thing/status/x", "!$thing/list", "$thing/u/a", "a/status/x", "a/list", "$delayed/list")

	c.write("etc/acl.conf", `{deny, all, subscribe, ["+/secret"]}. {allow, {username, "u"}, all, all}. {deny, all}.`)
	c.restart("compat.emqx5_config=5")
	c.wantAccess("$thing/other", "$SYS/#", "!$thing/secret")
}

func TestShippedRulesDenyAllTopicsAtOnce(t *testing.T) {
	t.Parallel()
	c := newContainer(t, nil)
	for _, mode := range []string{"5", "on", "off"} {
		c.restart("compat.emqx5_config=" + mode)
		c.wantLogin("", "", "")
		remote := &engine.ClientInfo{ClientID: "remote", Zone: "external"} // the rules allow everything to this machine
		if isAllowed, _ := c.node.Engine().ExplainAccess(t.Context(), remote, engine.ActionSubscribe, "+/#"); isAllowed != (mode != "5") {
			t.Errorf("with %s, a subscription to +/# is allowed: %t", mode, isAllowed)
		}
	}
}

func TestQuickDenyAnonymous(t *testing.T) {
	t.Parallel()
	c := newContainer(t, keys{mainFile: nodeSection + "listeners.tcp.default.enable_authn = quick_deny_anonymous"})
	c.restart()
	c.wantLogin("anybody", "anything", "")
	c.wantLogin("", "", "not authorized")
}

func TestUserAllIsAName(t *testing.T) {
	t.Parallel()
	c := newContainer(t, keys{mainFile: nodeSection, "etc/acl.conf": `{allow, {user, all}, subscribe, ["a"]}. {deny, all}.`})
	c.restart()
	c.wantAccess("!a")
	if !c.maySubscribe("all", "1", "a") {
		t.Error("the user all may not subscribe")
	}
	c.wantLog("matches only a client with that name")
}

func TestServerWithoutListeners(t *testing.T) {
	t.Parallel()
	c := newContainer(t, keys{mainFile: nodeSection})
	c.restart("listener.tcp.external=off", "listener.tcp.internal=off", "listener.ssl.external=off", "listener.ws.external=off", "listener.wss.external=off")
	says(t, c.alarm("no_listener"), "no client can connect")
	c.restart()
	if got := c.alarm("no_listener"); got != "" {
		t.Errorf("a node with a listener has the alarm %q", got)
	}
}
