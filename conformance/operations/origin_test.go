package operations

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Only one node of the site has the bridge's settings, so the origins from the others cross a link.
func TestOriginReachesTheRuleOfAHub(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 4, "cluster.heartbeat=", "cluster.start_wait=10s")
		cl.Nodes[0].Set("bridge.hub.address="+cl.Nodes[3].MQTT, "bridge.hub.client_id=plant", "bridge.hub.forwards=reading", "bridge.hub.origin=on")
		cl.Nodes[3].Set("zone.external.trust_origin=on", `rule.r.sql=SELECT origin, timestamp - origin.timestamp AS delay FROM "reading"`,
			"rule.r.republish.topic=up/row", "rule.r.republish.payload=${origin.site} ${origin.clientid} ${delay}")
		members, _, recorder := startWithRemoteBroker(t, cl)
		cl.AwaitCopies(3, members...)
		members[0].AwaitCtl("running", "bridges", "list")
		members[0].MustCtl("bridges", "stop", "hub")
		time.Sleep(time.Second) // simulated, as is the next one
		for _, n := range members {
			testkit.Must(t, n.Connect("sensor").Publish("reading", 1, false, "x"))
		}
		time.Sleep(10 * time.Second)
		members[0].MustCtl("bridges", "start", "hub")
		for range members {
			if m, err := recorder.Message(); err != nil || !regexp.MustCompile(`^client/plant sensor \d{5}$`).MatchString(m.Payload) {
				t.Errorf("got %q, %v", m.Payload, err)
			}
		}
	})
}

func TestDeadLetterTakesItsOriginToAnotherNode(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3, "zone.external.origin=on")
		leader := cl.Nodes[0].AwaitLeader()
		drained := cl.Others(leader)[0]
		leader.MustCtl("rules", "add", "r", `SELECT payload.t AS t FROM "in"`, "--republish", "out", "--dead-letters")
		testkit.Must(t, drained.Connect("sensor").Publish("in", 1, false, "text"))
		drained.MustCall("POST", "/api/node/cluster/drain", nil)
		time.Sleep(10 * time.Second) // simulated
		testkit.Must(t, cl.Stop(drained))
		leader.MustCtl("rules", "update", "r", `SELECT origin.clientid AS c, strlen(origin.id) AS n FROM "in"`)
		reader := leader.Connect("reader")
		testkit.Must(t, reader.Subscribe("out", 1))
		out, _ := leader.Ctl("rules", "dead-letters", "retry", "r", "--all") // it names the node that is down
		if m, err := reader.Message(); err != nil || !strings.Contains(m.Payload, `{"c":"sensor","n":16}`) {
			t.Errorf("got %q, %v after %q", m.Payload, err, out)
		}
	})
}
