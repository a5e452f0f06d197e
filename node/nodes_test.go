package node_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestNodesOfACluster: each node shows them all, and has another one drained and taken out.
func TestNodesOfACluster(t *testing.T) {
	t.Parallel()
	nodes := threeNodes(t)
	a, b := nodes[0], nodes[2]
	list := func() (all []map[string]any) {
		t.Helper()
		for _, item := range expect(t, a, 200, "GET", "/api/lacewing/v1/nodes", nil).(map[string]any)["items"].([]any) {
			all = append(all, item.(map[string]any))
		}
		return all
	}
	if all := list(); len(all) != 3 || all[2]["node"] != b.Name() || all[2]["running"] != true || all[0]["self"] != true || all[2]["self"] != false || all[2]["draining"] != nil {
		t.Fatalf("the nodes are %v", all)
	}
	path := "/api/lacewing/v1/nodes/"
	if status, body := call(t, a, "POST", path+"nobody@nowhere/drain", nil); status != 404 {
		t.Errorf("drain of a stranger: %d %v", status, body)
	}
	path += b.Name()
	testkit.Eventually(t, "a client is let in", func() bool { // the registry of clients may still be on its way
		_, err := dial(t, b, "stays", func(p *packet.Connect) { p.CleanStart = false })
		return err == nil
	})
	for _, n := range nodes {
		testkit.Eventually(t, n.Name()+" has its links", func() bool { return len(n.Engine().Links()) == 2 })
		if got := fmt.Sprint(expect(t, n, 200, "GET", "/api/v3/stats", nil), expect(t, n, 200, "GET", "/api/v3/sessions/", nil)); strings.Contains(got, "$node") {
			t.Errorf("%s shows the sessions of links: %s", n.Name(), got)
		}
	}
	if status, body := call(t, a, "POST", path+"/leave", nil); status != 409 || !strings.Contains(fmt.Sprint(body), "drain") {
		t.Errorf("a node with a session leaves: %d %v", status, body)
	}
	expect(t, a, 204, "POST", path+"/drain", nil)
	drained := func() bool { return list()[2]["drained"] == true }
	testkit.Eventually(t, "the node has given its session away", drained)
	expect(t, a, 204, "DELETE", path+"/drain", nil)
	if n := list()[2]; n["draining"] != nil {
		t.Errorf("after the drain was stopped: %v", n)
	}
	expect(t, a, 204, "POST", path+"/drain", nil)
	testkit.Eventually(t, "nothing is left there", drained)
	expect(t, a, 204, "POST", path+"/leave", nil)
	testkit.Eventually(t, "two nodes are left", func() bool { return len(list()) == 2 })
}

// TestRetainedOf: the value of a topic is shown as it was published.
func TestRetainedOf(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	expect(t, n, 200, "POST", "/api/v3/mqtt/publish", map[string]any{"topic": "a/b c", "payload": "21 °C", "qos": 1, "retain": true, "client_id": "meter"})
	m := expect(t, n, 200, "GET", "/api/lacewing/v1/retained?topic=a/b%20c", nil).(map[string]any)
	if m["payload"] != "MjEgwrBD" || m["size"] != 6.0 || m["from"] != "meter" {
		t.Errorf("retained is %v", m)
	}
	expect(t, n, 404, "GET", "/api/lacewing/v1/retained?topic=a/b", nil)
}

// TestWatchAndListenersOfOthers: one node shows the packets of a client of another one, and closes a listener there.
func TestWatchAndListenersOfOthers(t *testing.T) {
	t.Parallel()
	nodes := threeNodes(t)
	a, b := nodes[0], nodes[1]
	watch := func() string { return fmt.Sprint(expect(t, a, 200, "POST", "/api/lacewing/v1/clients/far/watch", nil)) }
	testkit.Eventually(t, "the packets of the client are seen", func() bool {
		watch()
		_, err := dial(t, b, "far")
		seen := watch()
		return err == nil && strings.Contains(seen, "type:CONNACK") && strings.Contains(seen, "node:"+b.Name())
	})

	path := "/api/lacewing/v1/nodes/" + b.Name() + "/listeners/mqtt:tcp%20external"
	expect(t, a, 204, "POST", path+"/stop", nil)
	expect(t, a, 409, "POST", path+"/stop", nil)
	all := fmt.Sprint(expect(t, a, 200, "GET", "/api/lacewing/v1/listeners", nil))
	if strings.Count(all, "open:false") != 1 || b.Addr("mqtt:tcp external") != "" {
		t.Errorf("after one was closed: %s", all)
	}
	expect(t, a, 204, "POST", path+"/restart", nil)
	if b.Addr("mqtt:tcp external") == "" {
		t.Error("it is not open again")
	}
}
