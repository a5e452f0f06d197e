package node_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// An upgradedNode is stopped, and its directory has the stamp and the format that release 0.10.0 leaves.
type upgradedNode struct {
	t   *testing.T
	dir string
	set []string
}

func prepareUpgrade(t *testing.T, rules, permission, settings string) upgradedNode {
	u := upgradedNode{t: t, dir: t.TempDir()}
	u.set = append(testkit.Pairs(testkit.NodeSettings()), append(strings.Fields(settings), "node.data_dir="+u.dir)...)
	if rules != "" {
		u.set = append(u.set, config.ACLFileKey+"="+testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl.conf"), []byte(rules)))
	}
	n, err := u.start()
	testkit.Must(t, err)
	if permission != "" {
		list := &raftstore.AccessList{Username: "pump", Rules: []raftstore.AccessRule{{Permission: permission, Action: "all", Topic: "a"}}}
		testkit.Must(t, n.Store().EditAccessLists(t.Context(), raftstore.ReplaceLists, list))
	}
	nodetest.Close(t, n)
	testkit.WriteFile(t, filepath.Join(u.dir, "access-stamp"), []byte("94406bf95e2f9c92/allow/internal 0\n"))
	testkit.WriteFile(t, filepath.Join(u.dir, "format"), []byte("2\n"))
	testkit.Must(t, os.Remove(filepath.Join(u.dir, "credentials.configured")))
	return u
}

func (u upgradedNode) wantFormat(want string) {
	u.t.Helper()
	if got, err := os.ReadFile(filepath.Join(u.dir, "format")); string(got) != want+"\n" {
		u.t.Errorf("got the format %q and %v, want %s", got, err, want)
	}
}

func (u upgradedNode) start(more ...string) (*node.Node, error) {
	cfg, err := config.Load(node.Table(), config.LoadOptions{Set: append(more, u.set...)})
	testkit.Must(u.t, err)
	return nodetest.TryRun(u.t, node.Options{Config: cfg})
}

// check returns the warnings and the verdict of a check.
func (u upgradedNode) check(more ...string) (string, error) {
	var out strings.Builder
	_, err := node.Check(u.t.Context(), config.LoadOptions{Set: append(more, u.set...)}, &out)
	return out.String(), err
}

func TestFirstStartAsksBeforeItDropsMessages(t *testing.T) {
	t.Parallel()
	const allow, deny = `{allow, all, pubsub, ["dev/%u/#"]}.`, `{deny, all, pubsub, ["secret"]}.`
	const sql = "plugins.loaded=auth_mysql auth.mysql.server=127.0.0.1:1 auth.mysql.auth_query=q,%u auth.mysql.acl_query="
	for name, c := range map[string]struct{ rules, permission, settings, want string }{
		"no rules":                    {},
		"deny rules":                  {rules: deny, permission: "deny"},
		"an allow rule":               {rules: allow, want: "the common access rules"},
		"a final denial":              {rules: allow + "{deny, all}.", permission: "allow"},
		"a final grant":               {rules: allow + "{allow, all}."},
		"a stated value":              {rules: allow, settings: "mqtt.acl_nomatch=allow"},
		"a denial that had an effect": {rules: allow, settings: "mqtt.acl_nomatch=deny"},
		"a denial without an effect":  {settings: "mqtt.acl_nomatch=deny", want: "had no effect"},
		"a user's list":               {permission: "allow", want: "the users' lists"},
		"lists that are off":          {permission: "allow", settings: "mqtt.user_acl=off"},
		"rows":                        {settings: sql + "q", want: "the plugin auth_mysql"},
		"rows with their own policy":  {settings: sql + "q auth.mysql.acl_nomatch=ignore"},
		"no rows":                     {settings: sql},
		"unverified usernames":        {rules: allow + "{deny, all}.", settings: "plugins.loaded=auth_clientid", want: "mqtt.trust_usernames=off"},
		"tokens":                      {settings: "plugins.loaded=auth_jwt auth.jwt.secret=the-secret-of-this-test", want: "the plugin auth_jwt"},
	} {
		t.Run(name, func(t *testing.T) {
			u := prepareUpgrade(t, c.rules, c.permission, c.settings)
			if _, err := u.check(); (node.ExitCode(err) == node.ExitConfig) != (c.want != "") || !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("the check says %v, want %q", err, c.want)
			}
			if c.want != "" {
				for range 2 { // a refusal must not use up the evidence
					if _, err := u.start(); node.ExitCode(err) != node.ExitConfig || !strings.Contains(fmt.Sprint(err), c.want) {
						t.Fatalf("got %v, want the exit code 3 and %q", err, c.want)
					}
				}
				u.wantFormat("2")
				chosen := u
				chosen.set = append(append([]string{}, u.set...), "mqtt.acl_nomatch=auto", "mqtt.trust_usernames=off", "auth.mysql.acl_nomatch=auto")
				n, err := chosen.start()
				testkit.Must(t, err)
				nodetest.Close(t, n)
			}
			_, err := u.start() // the choice is needed once
			testkit.Must(t, err)
			u.wantFormat("6")
		})
	}
}

func TestUpgradeAsksAboutClientsWithoutRows(t *testing.T) {
	t.Parallel()
	const choice = "--set auth.mysql.acl_nomatch=auto"
	const sql = "plugins.loaded=auth_mysql auth.mysql.server=127.0.0.1:1 auth.mysql.auth_query=q,%u auth.mysql.acl_query="
	for name, c := range map[string]struct {
		rules, settings string
		asks, warns     bool
	}{
		"a stated auto":               {settings: sql + "q auth.mysql.acl_nomatch=auto", warns: true},
		"a query":                     {settings: sql + "q", asks: true},
		"a query beside deny rules":   {rules: `{deny, all, pubsub, ["secret"]}.`, settings: sql + "q", asks: true},
		"no query":                    {settings: sql},
		"clients that were confined":  {rules: `{allow, all, pubsub, ["dev/%u/#"]}.`, settings: sql + "q"},
		"a policy of the plugin":      {settings: sql + "q auth.mysql.acl_nomatch=deny"},
		"a policy of the node":        {settings: sql + "q mqtt.acl_nomatch=allow"},
		"a plugin that is not loaded": {settings: "auth.mysql.acl_query=q"},
	} {
		t.Run(name, func(t *testing.T) {
			u := prepareUpgrade(t, c.rules, "", c.settings)
			testkit.WriteFile(t, filepath.Join(u.dir, "access-stamp"), []byte("94406bf95e2f9c92/auto/internal/17 0\n")) // of 0.11.0
			testkit.WriteFile(t, filepath.Join(u.dir, "format"), []byte("3\n"))
			log, err := u.check()
			if strings.Contains(fmt.Sprint(log), "set auth.mysql.acl_nomatch = per_client") != c.warns {
				t.Errorf("the check says %v, want the warning: %t", log, c.warns)
			}
			if strings.Contains(fmt.Sprint(err), choice) != c.asks {
				t.Errorf("the check says %v, want the choice: %t", err, c.asks)
			}
			if c.asks {
				wantTexts(t, fmt.Sprint(err), "add auth.mysql.acl_nomatch = per_client")
				if _, err := u.start(); node.ExitCode(err) != node.ExitConfig || !strings.Contains(fmt.Sprint(err), choice) {
					t.Fatalf("got %v, want the exit code 3 and %q", err, choice)
				}
				u.wantFormat("3")
				n, err := u.start("auth.mysql.acl_nomatch=auto")
				testkit.Must(t, err)
				nodetest.Close(t, n)
			}
			_, err = u.start() // the choice is needed once
			testkit.Must(t, err)
		})
	}
}

func TestUpgradeAsksBeforeItConfines(t *testing.T) {
	t.Parallel()
	const allow = `{allow, all, pubsub, ["dev/%u/#"]}.`
	const logins = "plugins.loaded=auth_http auth.http.auth_req=http://127.0.0.1:1/auth auth.http.auth_req.answer=auto auth.http.super_req= "
	const service = logins + "auth.http.acl_req=http://127.0.0.1:1/acl "
	for name, c := range map[string]struct{ format, rules, permission, settings, choice, warning string }{
		"a list":                        {format: "4", permission: "allow", choice: "mqtt.acl_nomatch=auto"},
		"a list of 0.13.0":              {format: "5", permission: "allow"},
		"a list that only denies":       {format: "4", permission: "deny"},
		"a list and a common rule":      {format: "4", permission: "allow", rules: allow},
		"a list and a stated policy":    {format: "4", permission: "allow", settings: "mqtt.acl_nomatch=deny"},
		"a service":                     {format: "5", settings: service, choice: "auth.http.acl_nomatch=auto"},
		"a service for logins":          {format: "5", settings: logins + "auth.http.acl_req="},
		"a service and a common rule":   {format: "5", settings: service, rules: allow},
		"a service that only denies":    {format: "5", settings: service + "auth.http.acl_nomatch=per_client"},
		"a policy that had no effect":   {format: "5", settings: service + "auth.http.acl_nomatch=deny", warning: "had no effect"},
		"a service and a stated policy": {format: "5", settings: service + "mqtt.acl_nomatch=deny"},
	} {
		t.Run(name, func(t *testing.T) {
			u := prepareUpgrade(t, c.rules, c.permission, c.settings+" zone.internal.enable_acl=on")
			testkit.WriteFile(t, filepath.Join(u.dir, "access-stamp"), []byte("94406bf95e2f9c92/auto/internal/17 0\n"))
			testkit.WriteFile(t, filepath.Join(u.dir, "format"), []byte(c.format+"\n"))
			log, err := u.check()
			if text := fmt.Sprint(err); (err != nil) != (c.choice != "") || !strings.Contains(text, c.choice) || strings.Contains(text, "= allow") {
				t.Errorf("the check says %v, want the choice %q", err, c.choice)
			}
			wantTexts(t, log, c.warning)
			if c.choice != "" {
				_, err := u.check(c.choice)
				testkit.Must(t, err)
			}
		})
	}
}

func TestUpgradeWarnsOfTheReplaysOfGroups(t *testing.T) {
	t.Parallel()
	u := prepareUpgrade(t, "", "", "")
	for _, hasGroup := range []bool{false, true} {
		n, err := u.start()
		testkit.Must(t, err)
		if hasGroup {
			testkit.Must(t, n.Store().ChangeGroups(t.Context(), raftstore.GroupChange{Name: "g", Rules: []raftstore.AccessRule{}}))
		}
		nodetest.Close(t, n)
		testkit.WriteFile(t, filepath.Join(u.dir, "format"), []byte("5\n"))
		if log, err := u.check(); err != nil || strings.Contains(log, "allow subscribe $replay/#") != hasGroup {
			t.Errorf("with a group: %t; got %v and %s", hasGroup, err, log)
		}
	}
}

func TestUpgradeAsksBeforeAServiceOverridesDenyRules(t *testing.T) {
	t.Parallel()
	const service = "plugins.loaded=auth_http auth.http.auth_req=http://127.0.0.1:1/auth auth.http.auth_req.answer=auto auth.http.super_req= " +
		"auth.http.acl_req=http://127.0.0.1:1/acl auth.http.acl_nomatch=allow zone.internal.enable_acl=on"
	u := prepareUpgrade(t, `{deny, all, pubsub, ["secret/#"]}.`, "", service)
	testkit.WriteFile(t, filepath.Join(u.dir, "access-stamp"), []byte("94406bf95e2f9c92/auto/internal/17 0\n"))
	testkit.WriteFile(t, filepath.Join(u.dir, "format"), []byte("5\n"))
	_, err := u.check()
	wantTexts(t, fmt.Sprint(err), "even if an access rule denies it", "--set auth.http.acl_nomatch=per_client")

	testkit.WriteFile(t, filepath.Join(u.dir, "format"), []byte("6\n"))
	_, err = u.check()
	testkit.Must(t, err)
}

func TestCheckListsTheUpgradeSteps(t *testing.T) {
	t.Parallel()
	u := prepareUpgrade(t, `{allow, all, pubsub, ["a"]}.`, "", "plugins.loaded=auth_http auth.http.auth_req=https://127.0.0.1:1/login")
	check := func() string {
		return fmt.Sprint(u.check())
	}
	steps := []string{"mqtt.acl_nomatch=auto", "mqtt.allow_anonymous = true", "zone.external.session_user_mismatch = recheck", "auth_http verifies its server"}
	before := check()
	u.wantFormat("2")
	testkit.Must(t, os.Remove(filepath.Join(u.dir, "access-stamp")))
	after := check()
	for _, step := range steps {
		if !strings.Contains(before, step) || strings.Contains(after, step) {
			t.Errorf("want %q only with the evidence of an earlier release, got\n%s\nand without it\n%s", step, before, after)
		}
	}
}

func TestCheckSaysThatTheInternalZoneCloses(t *testing.T) {
	t.Parallel()
	const closed = "listener.tcp.internal=127.0.0.1:0 mqtt.allow_anonymous=false"
	for settings, want := range map[string]bool{
		closed: true,
		closed + " zone.internal.allow_anonymous=false": false,
		closed + " zone.internal.allow_anonymous=true":  false,
		closed + " listener.tcp.internal=off":           false,
	} {
		var out strings.Builder
		_, err := node.Check(t.Context(), config.LoadOptions{Set: prepareUpgrade(t, "", "", settings).set}, &out)
		testkit.Must(t, err)
		if strings.Contains(out.String(), "zone.internal.allow_anonymous = true") != want {
			t.Errorf("%s: want the advice: %v, got %s", settings, want, &out)
		}
	}
}
