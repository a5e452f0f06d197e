package node_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// These tests check that a request affects exactly what it names, and that counts and limits survive it.

// lacewingAPI calls the Lacewing API, and returns the response as fmt prints it.
func lacewingAPI(t *testing.T, n *node.Node, status int, method, path string, body any) string {
	t.Helper()
	return fmt.Sprint(expect(t, n, status, method, "/api/lacewing/v1/"+path, body))
}

func awaitText(t *testing.T, n *node.Node, path, want string) {
	t.Helper()
	testkit.Retry(t, func() error {
		if got := lacewingAPI(t, n, 200, "GET", path, nil); !strings.Contains(got, want) {
			return fmt.Errorf("%s: got %s, want %q", path, got, want)
		}
		return nil
	})
}

func TestBanOfOneUsersClients(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	for id, user := range map[string]string{"a": "pump1", "b": "pump1", "c": "pump10", "d": "Pump1"} {
		connect(t, n, id, credentials(user, "x"))
	}
	lacewingAPI(t, n, 200, "POST", "bans", object{"type": "client_id", "value": "b", "reason": "stolen", "disconnect": false})
	lacewingAPI(t, n, 200, "POST", "bans", object{"type": "ip_address", "value": "10.1.0.0/16"})
	awaitText(t, n, "clients?q="+url.QueryEscape("user=pump1"), "total:2")
	lacewingAPI(t, n, 200, "POST", "clients/actions", object{"action": "ban", "q": "user=pump1", "expected": 2})
	for path, want := range map[string]string{
		"bans?type=client_id": "total:2", "bans?q=STOLEN": "value:b", "bans?q=10.1.2.3": "total:1", "bans?q=10.2.2.3": "total:0",
		"audit?action=act_on_clients": "target:ban: a b ",
	} {
		awaitText(t, n, path, want)
	}
}

func TestStoppedListenerKeepsItsCountAndLimit(t *testing.T) {
	t.Parallel()
	n := start(t, map[string]string{"listener.tcp.external.max_connections": "2"})
	listener := "nodes/" + n.Name() + "/listeners/" + url.PathEscape("mqtt:tcp external")
	first := connect(t, n, "first")
	connect(t, n, "second")
	lacewingAPI(t, n, 204, "POST", listener+"/stop", nil)
	awaitText(t, n, "listeners", "remaining_clients:2")
	for range 2 { // the second restart finds it open
		lacewingAPI(t, n, 204, "POST", listener+"/restart", nil)
		if _, err := dial(t, n, "third"); err == nil {
			t.Fatal("a client beyond the limit was admitted")
		}
	}
	testkit.Must(t, first.Close())
	testkit.Retry(t, func() error { _, err := dial(t, n, "third"); return err })
}

func TestSavedRuleKeepsItsCounters(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	rule := object{"name": "r", "sql": `SELECT payload.a AS a FROM "t"`, "actions": []object{{"type": "republish", "topic": "out"}}}
	lacewingAPI(t, n, 201, "POST", "rules", rule)
	device := connect(t, n, "device")
	device.publish(t, "t", 1, false, `{"a":1}`)
	device.publish(t, "t", 1, false, "no JSON")
	rule["dead_letters"] = true
	lacewingAPI(t, n, 200, "PUT", "rules/r", rule)
	for _, want := range []string{"actions_succeeded:1 failed:1 matched:2", "no JSON"} {
		awaitText(t, n, "rules/r", want)
	}
}

func TestExpiredAndOversizedMessagesCountAsDropped(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	small := connect(t, n, "small", func(c *packet.Connect) { c.Version, c.MaximumPacketSize = packet.V5, 100 })
	small.subscribe(t, "big", 1)
	offline := connect(t, n, "offline", func(c *packet.Connect) { c.Version, c.SessionExpiry = packet.V5, 1000 })
	offline.subscribe(t, "brief", 1)
	testkit.Must(t, offline.Close())
	awaitText(t, n, "clients/offline", "connected:false")
	lacewingAPI(t, n, 200, "POST", "publish", object{"topic": "big", "qos": 1, "payload": strings.Repeat("x", 200)})
	lacewingAPI(t, n, 200, "POST", "publish", object{"topic": "brief", "qos": 1, "payload": "x", "properties": object{"message_expiry_interval": 1}})
	for _, id := range []string{"small", "offline"} {
		awaitText(t, n, "clients/"+id, "dropped:1")
		awaitText(t, n, "clients?sort=dropped", "client_id:"+id)
	}
}

func TestExplainNamesRefusedLogins(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	plugin(t, n, "emqx_auth_username", "load")
	lacewingAPI(t, n, 204, "POST", "device_users", object{"name": "u", "password": "new"})
	persistent := func(c *packet.Connect) { c.Version, c.CleanStart, c.SessionExpiry = packet.V5, false, 1000 }
	awaitVerdict := func(want ...string) {
		t.Helper()
		testkit.Retry(t, func() error {
			got := lacewingAPI(t, n, 200, "POST", "explain", object{"topic": "t", "receiver": "device", "qos": 1})
			for _, text := range want {
				if !strings.Contains(got, text) {
					return fmt.Errorf("got %s, want %q", got, text)
				}
			}
			return nil
		})
	}
	refuse := func() {
		t.Helper()
		if _, err := dial(t, n, "device", credentials("u", "old"), persistent); err == nil {
			t.Fatal("an old password was accepted")
		}
	}
	refuse()
	awaitVerdict("arrives:no", "latest login was rejected")
	device := connect(t, n, "device", credentials("u", "new"), persistent)
	device.subscribe(t, "t", 1)
	testkit.Must(t, device.Close())
	awaitVerdict("arrives:later")
	if _, err := dial(t, n, "device", credentials("other", "old"), persistent); err == nil {
		t.Fatal("an unknown user was accepted")
	}
	awaitVerdict("arrives:later", "another username was rejected")
	refuse()
	awaitVerdict("arrives:unsure", "latest login was rejected")
}

func TestLoginTestSeesATenantsQuota(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	plugin(t, n, "emqx_auth_username", "load")
	lacewingAPI(t, n, 201, "POST", "tenants", object{"name": "acme", "max_connections": 1})
	lacewingAPI(t, n, 204, "POST", "device_users", object{"name": "acme:u", "password": "x"})
	connect(t, n, "first", credentials("acme:u", "x"))
	for id, want := range map[string]string{"first": "allowed:true", "second": "has reached max_connections"} {
		if got := lacewingAPI(t, n, 200, "POST", "auth/test", object{"client_id": id, "username": "acme:u", "password": "x"}); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %q", id, got, want)
		}
	}
	lacewingAPI(t, n, 204, "POST", "device_users", object{"name": "root", "password": "x"})
	lacewingAPI(t, n, 204, "PUT", "device_users/superuser?kind=username", object{"name": "root", "superuser": true})
	awaitText(t, n, "audit?action=test_login", "target:second acme:u")
	awaitText(t, n, "audit?action=set_device_user_superuser", "target:root kind=username")
}
