package node

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func TestEveryStateEndsAWithdrawnRight(t *testing.T) {
	t.Parallel()
	values := map[string]string{"node.data_dir": t.TempDir(), "cluster.listen": "off", "listener.tcp.external": "127.0.0.1:0", "mqtt.trust_usernames": "on"}
	n, err := Start(t.Context(), Options{Settings: testkit.NodeSettings(values), Output: t.Output()})
	testkit.Must(t, err)
	defer n.Close(context.Background())
	call := func(t *testing.T, method, path, item string) {
		t.Helper()
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, "http://localhost/api/lacewing/v1/acl/"+path, strings.NewReader(`{"items": [{`+item+`}]}`))
		if n.httpHandler(impl.Control).ServeHTTP(w, r); w.Code != 200 || !strings.Contains(w.Body.String(), `"pending_nodes":[]`) {
			t.Fatalf("got %d and %s", w.Code, w.Body)
		}
	}
	rulesFor := func(name string) string {
		return `"rules": [{"permission": "allow", "action": "subscribe", "topic": "` + name + `"}]`
	}
	changeGroup := func(t *testing.T, change string) { call(t, "PATCH", "groups", `"name": "g", `+change) }
	changeList := func(t *testing.T, name string) { call(t, "PUT", "users", `"username": "eve", `+rulesFor(name)) }
	changeGroup(t, rulesFor("t")+`, "add_members": [{"username": "ann"}, {"username": "bob"}]`)
	changeList(t, "t")
	connect := func(name string) *testclient.Client {
		for _, l := range n.Listening() {
			if strings.HasPrefix(l.Name, "mqtt:tcp") {
				c, err := testclient.Dial(l.Address, packet.Connect{Version: packet.V5, ClientID: name, Username: name, HasUsername: true})
				testkit.Must(t, err)
				t.Cleanup(func() { c.Close() })
				testkit.Must(t, c.Subscribe("t", 1))
				return c
			}
		}
		panic("the node has no TCP listener")
	}
	ann, bob, eve := connect("ann"), connect("bob"), connect("eve")
	publish := func(t *testing.T, payload string) {
		_, err := n.engine.Publish(&engine.Message{Topic: "t", Payload: []byte(payload), QoS: 1})
		testkit.Must(t, err)
	}
	want := func(t *testing.T, c *testclient.Client, payload string) {
		t.Helper()
		if m, err := c.Message(); err != nil || string(m.Payload) != payload {
			t.Fatalf("got %q and %v, want %q", m.Payload, err, payload)
		}
	}
	describe := func(id string) string {
		s, _ := n.engine.Session(id)
		return fmt.Sprintf("held %t, suspended %t", s.AwaitsAccess, n.engine.SubscriptionsOf(id)[0].Suspended)
	}
	// A node that cannot judge holds the deliveries that a list denies. It always suspends what a group no longer allows.
	withdraw := func(t *testing.T, holds, expires bool) {
		const suspended = "held false, suspended true"
		if expires {
			changeGroup(t, fmt.Sprintf(`"add_members": [{"username": "ann", "until": %q}]`, time.Now().Add(5*time.Second).Format(time.RFC3339)))
			testkit.Eventually(t, "the expiry", func() bool { return describe("ann") == suspended })
		} else {
			changeGroup(t, `"remove_members": ["ann"]`)
		}
		changeList(t, "other")
		publish(t, "denied")
		want(t, bob, "denied")
		if describe("ann") != suspended || describe("eve") != fmt.Sprintf("held %t, suspended %t", holds, !holds) {
			t.Fatalf("the member is %s, and the user of the list is %s; want that one held: %t", describe("ann"), describe("eve"), holds)
		}
		changeGroup(t, `"add_members": [{"username": "ann"}]`)
		changeList(t, "t")
		publish(t, "allowed")
		if want(t, bob, "allowed"); holds {
			want(t, eve, "denied")
		}
		want(t, ann, "allowed")
		want(t, eve, "allowed")
	}
	for c := range gate.Condition(len(gate.Facts{})) {
		if c == gate.Outside || c == gate.Expected || c == gate.Refused { // these disconnect their clients
			continue
		}
		n.gate.Set(c, errors.New("a reason"))
		s := gate.Derive(n.gate.Facts())
		t.Run(fmt.Sprint(s.State, " by condition ", c), func(t *testing.T) {
			if withdraw(t, s.Check(gate.Handover) != nil, false); c == gate.PluginFailed {
				withdraw(t, true, true)
			}
		})
		n.gate.Set(c, nil)
	}
	t.Run("rules that cannot be read", func(t *testing.T) {
		testkit.Must(t, n.meta.PutAccessRules(t.Context(), raftstore.AccessVersion{Number: 1, Rules: 1, Text: []byte("{of a later release}.")}))
		n.access.ApplyRules()
		withdraw(t, true, false)
	})
}
