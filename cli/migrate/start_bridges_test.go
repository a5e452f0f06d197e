package migrate

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func wantMessage(t *testing.T, c *testclient.Client, want string) {
	t.Helper()
	m, err := c.Message()
	testkit.Must(t, err)
	if got := fmt.Sprintf("%s %s %d", m.Topic, m.Payload, m.QoS); got != want {
		t.Fatalf("got the message %q, want %q", got, want)
	}
}

func TestMQTTBridgesOfEMQX(t *testing.T) {
	t.Parallel()
	for name, conf := range map[string]string{
		"actions and sources": `connectors.mqtt.hub.server = "HUB"
			actions.mqtt.up {connector = hub, local_topic = "t/#", parameters {topic = "up/${topic}", qos = "${qos}", retain = "${flags.retain}", payload = "${payload}"}}
			sources.mqtt.down {connector = hub, parameters {topic = "cmd/#", qos = 1}}
			rule_engine.rules.down {sql = "SELECT *\nFROM \"$bridges/mqtt:down\"", actions = [{function = republish, args.topic = "in/${topic}"}]}`,
		"a bridge before 5.4": `bridges.mqtt.hub {server = "HUB"
			egress {local.topic = "t/#", remote {topic = "up/${topic}", qos = "${qos}", retain = "${flags.retain}", payload = "${payload}"}}
			ingress {remote.topic = "cmd/1", local {topic = "in/cmd/1", payload = "${payload}"}}}`,
	} {
		t.Run(name, func(t *testing.T) {
			hub := newContainer(t, keys{mainFile: nodeSection})
			hub.restart()
			atHub, err := device(t, hub.node, "watcher", "", "")
			testkit.Must(t, err)
			testkit.Must(t, atHub.Subscribe("up/#", 2))
			testkit.Must(t, atHub.Publish("cmd/1", 1, true, "open"))

			site := newContainer(t, keys{mainFile: nodeSection + strings.ReplaceAll(conf, "HUB", hub.node.Addr(external))})
			site.restart()
			atSite, err := device(t, site.node, "pump", "", "")
			testkit.Must(t, err)
			testkit.Must(t, atSite.Subscribe("in/#", 1))
			wantMessage(t, atSite, "in/cmd/1 open 1")
			for _, qos := range []packet.QoS{2, 0, 1} {
				testkit.Must(t, atSite.Publish(fmt.Sprint("t/", int(qos)), qos, qos == 1, "hot"))
				wantMessage(t, atHub, fmt.Sprintf("up/t/%d hot %d", qos, qos))
			}
			if e := hub.node.Engine(); e.RetainedOf("up/t/1") == nil || e.RetainedOf("up/t/2") != nil {
				t.Error("the retain flags differ from those of the published messages")
			}
		})
	}
}

func TestSourcesThatCannotBecomeBridges(t *testing.T) {
	t.Parallel()
	const source = `connectors.mqtt.c.server = "127.0.0.1:1", sources.mqtt.s {connector = c, parameters.topic = "a/#"}` + "\n"
	for _, tc := range []struct{ clause, action, want string }{
		{"WHERE qos = 1", `{function = republish, args.topic = "${topic}"}`, "filters or changes"},
		{"", `{function = republish, args.topic = "all"}`, "not the remote topic with a prefix"},
		{"", `{function = republish, args {topic = "${topic}", payload = "${.}"}}`, "another payload"},
		{"", `"http:api"`, "other than republish"},
	} {
		rule := fmt.Sprintf(`rule_engine.rules.r {sql = "SELECT * FROM \"$bridges/mqtt:s\" %s", actions = [%s]}`, tc.clause, tc.action)
		_, err := newContainer(t, keys{mainFile: nodeSection + source + rule}).load()
		says(t, fmt.Sprint(err), "sources.mqtt.s", tc.want)
	}
}

func TestWebHooksOfEMQX(t *testing.T) {
	t.Parallel()
	paths := make(chan string, 100)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { paths <- r.URL.Path }))
	defer server.Close()
	c := newContainer(t, keys{mainFile: nodeSection + strings.ReplaceAll(`connectors.http.all.url = "URL"
		actions.http.all {connector = all, parameters.path = "/${event}"}
		rule_engine.rules.all {actions = ["http:all"], sql = """SELECT * FROM "#", "$events/client_connected", "$events/client_check_authn_complete" """}
		bridges.webhook.old {url = "URL/old", local_topic = "t/#"}`, "URL", server.URL)})
	c.restart()
	c.wantLog("which Lacewing does not have: $events/client_check_authn_complete")
	pump, err := device(t, c.node, "pump", "", "")
	testkit.Must(t, err)
	testkit.Must(t, pump.Publish("t/1", 1, false, "{}"))
	seen := map[string]bool{}
	testkit.Eventually(t, "the three requests", func() bool {
		for len(paths) > 0 {
			seen[<-paths] = true
		}
		return seen["/client.connected"] && seen["/message.publish"] && seen["/old"]
	})
}
