//go:build linux && integration

package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/realcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestVerdictsOnARealNetwork checks what one machine cannot show: a device that is not local, and a node that a partition has cut off.
func TestVerdictsOnARealNetwork(t *testing.T) {
	needNetwork(t)
	network, hosts := realcluster.InNamespaces(t, command(t), 3, 3)
	nodes := newNodes(hosts, map[string]string{"cluster.heartbeat": beat().String(), copiesKey: "1"})
	first, cutOff := nodes[0], nodes[2]
	for _, n := range nodes {
		testkit.Must(t, n.Start())
	}
	type object = map[string]any
	check := func(method, path string, body object, wanted ...string) error {
		var answer any
		if err := first.Request(method, "/api/lacewing/v1/"+path, body, &answer); err != nil {
			return err
		}
		for _, want := range wanted {
			if got := fmt.Sprint(answer); !strings.Contains(got, want) {
				return fmt.Errorf("%s: got %s, want %q", path, got, want)
			}
		}
		return nil
	}
	for _, n := range nodes {
		testkit.Retry(t, func() error { return n.Get("/readyz", nil) })
	}

	// A node without logins admits only local clients.
	login := object{"client_id": "pump"}
	testkit.Must(t, check("POST", "auth/test", login, "map[allowed:true"))
	login["address"] = network.Here()
	testkit.Must(t, check("POST", "auth/test", login, "map[allowed:false", "only local clients"))
	hello := packet.Connect{Version: packet.V5, ClientID: "pump", SessionExpiry: 1000}
	if c, err := testclient.Dial(first.MQTT, hello); err == nil {
		c.Leave()
		t.Fatal("a device on another host is admitted without a login")
	}

	testkit.Must(t, check("PATCH", "overrides", object{"set": object{"mqtt.allow_anonymous": "true"}}))
	testkit.Must(t, check("POST", "auth/test", login, "map[allowed:true"))
	pump, err := testclient.Dial(cutOff.MQTT, hello)
	testkit.Must(t, err)
	defer pump.Leave()
	testkit.Must(t, pump.Subscribe("cmd/pump", 1))
	question := object{"topic": "cmd/pump", "receiver": "pump", "qos": 1}
	testkit.Must(t, check("POST", "explain", question, "arrives:yes"))

	testkit.Must(t, network.Filter(map[realcluster.Pair]string{
		{From: 0, To: 2}: realcluster.Drop, {From: 2, To: 0}: realcluster.Drop, {From: 1, To: 2}: realcluster.Drop, {From: 2, To: 1}: realcluster.Drop,
	}))
	rules := object{"text": `{deny, all, subscribe, ["cmd/#"]}. {allow, all}.`}
	testkit.Must(t, check("POST", "explain", question, "arrives:unsure", cutOff.Name))
	testkit.Must(t, check("POST", "auth/test", login, "a node does not answer"))
	testkit.Must(t, check("POST", "acl/dry_run", rules, "unchecked_nodes:["+cutOff.Name+"]"))
	testkit.Retry(t, func() error { // the node may have been the leader
		return check("PUT", "acl", rules, "pending_nodes:["+cutOff.Name+"]")
	})

	testkit.Must(t, network.Heal())
	testkit.Retry(t, func() error { return check("POST", "explain", question, "arrives:no") })
}
