package emq

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"
)

// These tests cover behavior that was seen with running releases of EMQ.

func TestRetainedMessagesGoToDisk(t *testing.T) {
	inv := read(t, write(t, tree{"emqx.conf": "retainer.storage_type = ram"}))
	hasSettings(t, inv, "retainer.storage_type=disc")
	hasRows(t, inv, "retainer.storage_type: ram becomes disc")
}

// version3 returns the answers of API v3 for two nodes of a release.
func version3(release string) tree {
	answers := tree{"api/v3/nodes": `[{"name": "a", "version": "` + release + `"}, {"name": "b", "version": "` + release + `"}]`}
	for _, node := range []string{"api/v3/nodes/a/", "api/v3/nodes/b/"} {
		for _, path := range []string{"plugins", "configs", "connections", "sessions", "subscriptions", "listeners"} {
			answers[node+path] = "[]"
		}
		answers[node+"stats"] = `{"subscriptions/shared/count": 1}`
	}
	answers["api/v3/banned"] = "[]"
	answers["api/v3/nodes/a/sessions"] = `[{"client_id": "link", "clean_start": false, "max_mqueue": 1000, "mqueue_dropped": 5397}]`
	answers["api/v3/nodes/a/subscriptions"] = `[{"client_id": "link", "topic": "a", "qos": 1}, {"client_id": "link", "topic": "b", "qos": 1}]`
	return answers
}

func TestFaultsOfReleases(t *testing.T) {
	for release, want := range (tree{"v3.0.1": "[true false]", "3.2.2": "[false false]", "v3.2.8": "[false true]"}) {
		inv, _ := fetch(t, standIn(t, version3(release), nil))
		equal(t, release, []bool{inv.FragileSessions, inv.UnflaggedRetained}, want)
	}
}

func TestQueueLimitAndDrops(t *testing.T) {
	inv, _ := fetch(t, standIn(t, version3("3.0.1"), nil))
	q := inv.Queues["link"]
	equal(t, "queue", []int64{q.Limit, *q.Dropped}, "[1000 5397]")
}

func TestSharedSubscriptionsEmptyTheirQueuesFirst(t *testing.T) {
	inv, _ := fetch(t, standIn(t, version3("3.0.1"), nil))
	hasRows(t, inv, "subscriptions whole 2", "other changed 1 shared subscriptions")
	for _, r := range inv.Rows {
		if r.Name == "shared subscriptions" && !strings.Contains(r.Todo, "empty its queue at the old broker, and only then") {
			t.Errorf("got the advice %q", r.Todo)
		}
	}
}

func TestConfigsCallOfACluster(t *testing.T) {
	inv, _ := fetch(t, standIn(t, version3("3.2.8"), func(w http.ResponseWriter, r *http.Request) bool {
		if strings.HasSuffix(r.URL.Path, "/configs") {
			w.WriteHeader(http.StatusInternalServerError)
		}
		return strings.HasSuffix(r.URL.Path, "/configs")
	}))
	hasRows(t, inv, "GET configs: a cluster of EMQ X 3 answers this call with an error")
	isClean(t, inv)
}

func TestSysIntervalOfAPIv2(t *testing.T) {
	for _, shown := range []string{"60000", "60"} {
		r := newReader(table)
		r.major = 2
		r.set(hotConfigs, "mqtt.broker.sys_interval", shown, true)
		hasSettings(t, finish(r), "broker.sys_interval=60000ms")
	}
}

// copied4 is the configuration of EMQX 4 without its data directory.
var copied4 = tree{
	"emqx.conf": "allow_anonymous = true\nplugins.loaded_file = data/loaded_plugins\nmodules.loaded_file = data/loaded_modules\n" +
		"module.subscription.1.topic = dev/%c/auto",
	"acl.conf": "{allow, all}.", "plugins/emqx_auth_http.conf": "auth.http.auth_req.url = http://127.0.0.1:1/auth",
}

func api4(t *testing.T) string {
	answers := tree{}
	for path, data := range (tree{
		"nodes": `[{"node": "a", "version": "4.4.19"}]`, "nodes/a/stats": "{}", "nodes/a/clients": "[]", "nodes/a/subscriptions": "[]",
		"nodes/a/listeners": "[]", "banned": "[]", "apps": "[]",
		"nodes/a/plugins": `[{"name": "emqx_auth_mnesia", "active": true}, {"name": "emqx_auth_http", "active": true}]`,
		"nodes/a/modules": `[{"name": "emqx_mod_subscription", "active": true}, {"name": "emqx_mod_acl_internal", "active": true}, {"name": "emqx_mod_rewrite", "active": false}]`,
	}) {
		answers["api/v4/"+path] = `{"code": 0, "data": ` + data + `}`
	}
	return standIn(t, answers, nil)
}

func TestModulesOfACopiedConfiguration(t *testing.T) {
	etc := write(t, copied4)
	hasRows(t, read(t, etc), "emqx_mod_subscription stay off MISSING", "check logins and topics OPEN")
	hasSettings(t, readAll(t, Options{}, etc, api4(t))[1], "module.subscription=on", "module.rewrite=")
}

func TestRowsAskOnlyForAbsentSources(t *testing.T) {
	export := filepath.Join(write(t, tree{"x": `{"version": "4.4", "auth_mnesia": [], "acl_mnesia": [], "users": [], "apps": [], "blacklist": []}`}), "x")
	all := readAll(t, Options{}, write(t, copied4), export, api4(t))
	isClean(t, all...)
	for _, inv := range all {
		for _, r := range inv.Rows {
			if r.Todo == withEtc || r.Todo == withAPI || !r.Elsewhere && strings.Contains(r.Todo, "source") {
				t.Errorf("got the row %+v", r)
			}
		}
		if inv.Settings["mqtt.allow_anonymous"] == "false" {
			t.Error("anonymous clients are rejected, although the sources are complete")
		}
	}
}

func TestLostAuthenticationClosesEverySource(t *testing.T) {
	answers := version4()
	answers["api/v4/nodes/a/plugins"] = `{"code": 0, "data": [{"name": "emqx_auth_ours", "active": true}]}`
	hasSettings(t, readAll(t, Options{}, write(t, copied4), standIn(t, answers, nil))[0], "mqtt.allow_anonymous=false")
}

func TestEitherPasswordOfEMQX4(t *testing.T) {
	hasSettings(t, read(t, "testdata/emqx4"), "auth.user.or_clientid=on", "auth.client.or_username=on")
	three := tree{"emqx.conf": "allow_anonymous = false", "loaded_plugins": "emqx_auth_username.\nemqx_auth_clientid."}
	hasSettings(t, read(t, write(t, three)), "auth.user.or_clientid=")
}

func TestExportedAddressBan(t *testing.T) {
	inv := read(t, write(t, tree{"x": `{"version": "4.4", "blacklist": [{"who": {"peerhost": [49,48,46,48,46,48,46,55]}, "until": 4102444800}]}`}), "x")
	equal(t, "bans", inv.Bans, "[{ip_address 10.0.0.7    4102444800 false 0 0 false}]")
}

func TestRulesThatDecideDifferently(t *testing.T) {
	for text, want := range (tree{
		`{allow, {user, "link"}, pubsub, ["#"]}.`:                                                                    "they do not allow $SYS topics here",
		`{allow, {user, "jürgen"}, pubsub, ["a"]}.`:                                                                  "but a node does OPEN",
		`{deny, {user, "jürgen"}, pubsub, ["a"]}.`:                                                                   "but a node does\n",
		`{"version": "4.4", "acl_mnesia": [{"type": "all", "topic": "#", "action": "sub", "access": "deny"}]}`:       "matched no topic that starts with $",
		`{"version": "4.4", "acl_mnesia": [{"type": "all", "topic": "m/%c/#", "action": "sub", "access": "allow"}]}`: "contains /, + or #",
	}) {
		hasRows(t, read(t, write(t, tree{"x": text}), "x"), want)
	}
}

func TestExampleBridge(t *testing.T) {
	inv := read(t, write(t, tree{"emqx.conf": "bridge.aws.start_type = manual\nbridge.aws.address = 127.0.0.1:1883\nbridge.aws.cacertfile = etc/gone.pem\n" +
		"bridge.up.start_type = manual\nbridge.up.address = hub:1883"}))
	hasSettings(t, inv, "bridge.aws.address=", "bridge.up.address=hub:1883")
	hasRows(t, inv, "bridge.aws: EMQ's example bridge", "settings whole 2 emqx.conf")
	isClean(t, inv)
}
