package migrate

import (
	"fmt"
	"io"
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
		"actions and sources": `connectors.mqtt.hub {server = "HUB", clientid_prefix = site}
			actions.mqtt.up {connector = hub, local_topic = "t/#", parameters {topic = "up/${topic}", qos = "${qos}", retain = "${flags.retain}", payload = "${payload}"}}
			sources.mqtt.down {connector = hub, parameters {topic = "cmd/#", qos = 1}}
			rule_engine.rules.down {sql = "SELECT *\nFROM \"$bridges/mqtt:down\"", actions = [{function = republish, args.topic = "in/${topic}"}]}`,
		"a bridge before 5.4": `bridges.mqtt.hub {server = "HUB", clientid_prefix = site
			egress {local.topic = "t/#", remote {topic = "up/${topic}", qos = "${qos}", retain = "${flags.retain}", payload = "${payload}"}}
			ingress {remote.topic = "cmd/1", local {topic = "in/cmd/1", payload = "${payload}"}}}`,
	} {
		t.Run(name, func(t *testing.T) {
			hub := newContainer(t, keys{mainFile: nodeSection + `authorization {no_match = deny, sources = [{type = file, path = "etc/acl.conf"}]}`,
				"etc/acl.conf": `{allow, {clientid, {re, "^(site:|watcher)"}}, all, ["#"]}.`})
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

func TestSourcesThatFeedRules(t *testing.T) {
	t.Parallel()
	bodies := make(chan string, 100)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // the comparison fails after an error
		bodies <- string(body)
	}))
	defer server.Close()
	hub := newContainer(t, keys{mainFile: nodeSection})
	hub.restart()
	atHub, err := device(t, hub.node, "sensor", "", "")
	testkit.Must(t, err)
	testkit.Must(t, atHub.Publish("a/0", 1, true, `{"v":0}`))
	address := hub.node.Addr(external)
	site := newContainer(t, keys{mainFile: nodeSection + strings.NewReplacer("HUB", address, "URL", server.URL).Replace(`
		connectors {mqtt.hub.server = "HUB", http.api.url = "URL"}
		sources.mqtt.s {connector = hub, parameters {topic = "a/#", qos = 1}}
		actions.http.api {connector = api, parameters.body = "${event} ${server} ${topic} ${qos} ${retain} ${clientid}"}
		rule_engine.rules.all {sql = "SELECT * FROM \"$bridges/mqtt:s\"", actions = ["http:api"]}
		rule_engine.rules.hot {
			sql = "SELECT topic, payload.v AS v FROM \"$sources/mqtt:s\" WHERE payload.v > 30"
			actions = [{function = republish, args {topic = "hot/${topic}", payload = "v=${v}", qos = 1}}]
		}
		bridges.mqtt.old {server = "HUB", ingress {remote.topic = "a/2", local {topic = "hot/old", payload = "${topic}", retain = "${flags.retain}"}}}`)})
	site.restart()
	wantBody := func(want string) {
		t.Helper()
		testkit.Eventually(t, "a request", func() bool { return len(bodies) > 0 })
		if got, want := <-bodies, "$bridges/mqtt:s "+address+" "+want+" undefined"; got != want {
			t.Fatalf("got the request %q, want %q", got, want)
		}
	}
	wantBody("a/0 1 true")
	if site.node.Engine().RetainedOf("$bridges/mqtt:s/a/0") != nil {
		t.Error("a message of the source is retained")
	}

	local, err := device(t, site.node, "pump", "", "")
	testkit.Must(t, err)
	for _, name := range []string{"$bridges/mqtt:s", "$sources/mqtt:s", "$bridges/mqtt:s/a/9"} {
		testkit.Must(t, local.Publish(name, 1, false, `{"v":99}`))
	}
	for _, filter := range []string{"$bridges/#", "$sources/#", "a/#", "hot/#"} {
		testkit.Must(t, local.Subscribe(filter, 1))
	}
	testkit.Must(t, atHub.Publish("a/cold", 1, false, `{"v":20}`))
	wantBody("a/cold 1 false")
	testkit.Must(t, atHub.Publish("a/1", 1, false, `{"v":40}`))
	wantBody("a/1 1 false")
	wantMessage(t, local, "hot/a/1 v=40 1")
	testkit.Must(t, atHub.Publish("a/2", 1, true, `{"v":1}`))
	wantMessage(t, local, "hot/old a/2 1")
}

func TestSourceWithFixedFlags(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{"retain = false": "in/f/1 old 1", "qos = 0": "in/f/1 old 0"} {
		t.Run(args, func(t *testing.T) {
			hub := newContainer(t, keys{mainFile: nodeSection})
			hub.restart()
			atHub, err := device(t, hub.node, "sensor", "", "")
			testkit.Must(t, err)
			site := newContainer(t, keys{mainFile: nodeSection + `connectors.mqtt.hub {server = "` + hub.node.Addr(external) + `", proto_ver = v5}
				sources.mqtt.s {connector = hub, parameters {topic = "f/#", qos = 1}}
				rule_engine.rules.r {sql = "SELECT * FROM \"$bridges/mqtt:s\"", actions = [{function = republish, args {topic = "in/${topic}", ` + args + `}}]}`})
			site.restart()
			local, err := device(t, site.node, "pump", "", "")
			testkit.Must(t, err)
			testkit.Must(t, local.Subscribe("in/#", 1))
			testkit.Must(t, atHub.Publish("f/1", 1, true, "old"))
			wantMessage(t, local, want)
			if args == "retain = false" && site.node.Engine().RetainedOf("in/f/1") != nil {
				t.Error("the message is retained")
			}
		})
	}
}

func TestSourceSelectedByWildcard(t *testing.T) {
	t.Parallel()
	_, err := newContainer(t, keys{mainFile: nodeSection + `connectors.mqtt.c.server = "127.0.0.1:1"
		sources.mqtt.s {connector = c, parameters.topic = "a/#"}
		rule_engine.rules.r {sql = "SELECT * FROM \"$bridges/#\"", actions = [{function = console}]}`}).load()
	says(t, fmt.Sprint(err), "sources.mqtt.s", `write "$bridges/mqtt:s"`)
}

func TestHashCommentInACLFile(t *testing.T) {
	t.Parallel()
	_, err := newContainer(t, keys{mainFile: nodeSection, "etc/acl.conf": "{allow, all, all, [\"a\"]}.\n# the rest\n{deny, all}."}).load()
	says(t, fmt.Sprint(err), "line 2", "comments begin with %")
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
