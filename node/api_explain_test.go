package node_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// startWithStoppedConnectors starts a node whose bridge hub, sink db and web hook queue the messages of up/#, rows/# and hook/#.
func startWithStoppedConnectors(t *testing.T, more map[string]string) *node.Node {
	t.Helper()
	remote := startRemoteSystems(t)
	settings := map[string]string{
		"bridge.hub.address": remote.broker, "bridge.hub.start_type": "auto", "bridge.hub.forwards": "up/#",
		"sink.db.type": "http", "sink.db.url": remote.url + "/sink",
		"web.hook.api.url": remote.url + "/web_hook", "web.hook.rule.message.publish.1": `{"action": "on_message_publish", "topic": "hook/#"}`,
	}
	maps.Copy(settings, more)
	n := start(t, settings)
	plugin(t, n, "emqx_web_hook", "load")
	putRule(t, n, "all", `SELECT payload FROM "rows/#"`, object{"type": "sink", "sink": "db"})
	for kind, name := range map[string]string{plugins.KindBridge: "hub", plugins.KindSink: "db", plugins.KindWebHook: "web_hook"} {
		testkit.Must(t, n.Plugins().Steer(t.Context(), kind, name, plugins.Action{Verb: plugins.Stop}))
	}
	testkit.Eventually(t, "the connectors have stopped", func() bool {
		return !slices.ContainsFunc(n.Plugins().Connectors(), func(c plugins.Connector) bool { return c.State != plugins.StateStopped })
	})
	return n
}

func putRule(t *testing.T, n *node.Node, name, sql string, actions ...object) {
	t.Helper()
	lacewingAPI(t, n, 201, "POST", "rules", object{"name": name, "sql": sql, "actions": actions, "dead_letters": true})
}

// TestExplainFindsLosses asks about messages that are lost in different ways. A viewer learns where, and only an admin sees why.
func TestExplainFindsLosses(t *testing.T) {
	t.Parallel()
	n := startWithStoppedConnectors(t, map[string]string{"bridge.idle.address": "127.0.0.1:1", "bridge.idle.start_type": "manual", "bridge.idle.forwards": "idle/#"})
	putRule(t, n, "hot", `SELECT payload.temp AS temp, payload.unit AS unit FROM "sensors/#" WHERE qos = 1 AND temp > 20`, object{"type": "sink", "sink": "db"})
	putRule(t, n, "own", `SELECT payload FROM "own" WHERE payload != 'off' AND clientid = 'pump'`, object{"type": "sink", "sink": "db"})
	putRule(t, n, "copy", `SELECT payload, payload.to AS target FROM "copy/#"`, object{"type": "republish", "topic": "${target}/hidden"})
	lacewingAPI(t, n, 200, "PUT", "schemas/s", object{"type": "json", "definition": `{"required": ["kwh"]}`})
	lacewingAPI(t, n, 200, "PUT", "validations/v", object{"schema": "s", "topics": []string{"meters/#", "up/meter"}})
	device := connect(t, n, "device")
	device.publish(t, "sensor/9", 1, false, "{}")
	state := func() string {
		_, dead := call(t, n, "GET", "/api/lacewing/v1/connectors/rule/hot/dead_letters", nil)
		out := fmt.Sprint(dead, n.Plugins().Connectors(), n.Engine().Alarms().List(), n.Engine().Metrics()[engine.MessagesUnmatched])
		for _, path := range []string{"rules", "validations", "events"} {
			items := expect(t, n, 200, "GET", "/api/lacewing/v1/"+path, nil).(object)["items"]
			out += fmt.Sprint(len(items.([]any)), strings.Count(fmt.Sprint(items), "matched:0"), strings.Count(fmt.Sprint(items), "failed:0"))
		}
		return out
	}
	before := state()

	for _, c := range []struct {
		topic, payload string // "" for none
		arrives        string
		everybody      string
		onlyAdmins     string
	}{
		{"sensors/1", `{"temp": 25, "unit": "C"}`, "later", "sink db only queues the message; its state is stopped", `{"temp":25,"unit":"C"}`},
		{"sensors/1", `{"temp": 15}`, "no", "rule hot yields no row", "temp > 20"},
		{"sensors/1", `{"tmp": 25}`, "no", "sink db gets no row", "compares an undefined value"},
		{"sensors/1", `{"temp": 25}`, "later", "a value may be missing", "unit"},
		{"sensors/1", `{"temp": 25`, "no", "rule hot fails on the message", "JSON"},
		{"sensors/1", "", "unsure", "sink db gets a row if a rule yields one", ""},
		{"sensors/9", "", "unsure", "recently published to a similar topic: sensor/9", ""},
		{"sensros/1", "{}", "no", "check the spelling", "sensors/# of rule hot almost matches"},
		{"meters/1", "{}", "no", "fails validation v", "kwh"},
		{"up/meter", "", "unsure", "the payload", ""},
		{"up/1", "", "later", "bridge hub only queues the message, which is lost if it expires there", ""},
		{"idle/1", "", "no", "queues nothing until it has been started", ""},
		{"hook/1", "", "later", "the web hook only queues the message", ""},
		{"own", "x", "no", "rule own yields no row", "clientid = 'pump'"},
		{"copy/1", `{"to": "up"}`, "later", "bridge hub only queues", "up/hidden"},
		{"copy/1", `{"to": "copy"}`, "no", "for the message of rule copy", "copy/hidden"},
		{"copy/1", `{"to": "meters"}`, "no", "which validation v rejects", "meters/hidden"},
		{"copy/1", `{}`, "no", "1 action would fail", "${target}"},
		{"copy/1", "", "unsure", "give a payload", ""},
	} {
		q := api.Question{Topic: c.topic, Publisher: new("device"), Qos: new(1)}
		if c.payload != "" {
			q.Payload = &c.payload
		}
		for _, role := range []caller.Role{caller.Viewer, caller.Operator, caller.Admin} {
			out, err := n.Services().Explainer.Explain(caller.With(t.Context(), caller.Actor{Kind: caller.User, Role: role}), q)
			testkit.Must(t, err)
			text := fmt.Sprint(out.Unchecked)
			for _, s := range out.Steps {
				if text += fmt.Sprintln(s.Message, s.Condition, s.Rows, s.Details); s.Advice != nil {
					text += *s.Advice
				}
			}
			showsDetails := c.onlyAdmins != "" && strings.Contains(text, c.onlyAdmins)
			if string(out.Arrives) != c.arrives || out.Receivers != 0 || !strings.Contains(text, c.everybody) || showsDetails != (c.onlyAdmins != "" && role == caller.Admin) {
				t.Errorf("%s on %s for the role %s: got %s for %d clients, want %s with %q, and %q only for admins:\n%s", c.payload, c.topic, role, out.Arrives, out.Receivers, c.arrives, c.everybody, c.onlyAdmins, text)
			}
		}
	}
	wantTexts(t, lacewingAPI(t, n, 200, "POST", "explain", object{"topic": "own", "payload": "eA==", "base64": true}), "arrives:unsure", "the publisher's fields that rule own reads")
	wantTexts(t, lacewingAPI(t, n, 200, "POST", "explain", object{"topic": "own", "payload": "off"}), "arrives:no")
	wantTexts(t, lacewingAPI(t, n, 400, "POST", "explain", object{"topic": "own", "payload": "?", "base64": true}), "not valid base64")
	if after := state(); after != before {
		t.Errorf("the explanations have had an effect:\n%s\n%s", before, after)
	}
}

// TestConnectorLossesAreEvents loses messages in the queue of each kind of connector.
func TestConnectorLossesAreEvents(t *testing.T) {
	t.Parallel()
	n := startWithStoppedConnectors(t, map[string]string{
		"bridge.hub.queue.max_len": "5", "sink.db.queue.max_len": "1", "sink.db.when_full": "drop_oldest", "web.hook.queue.max_len": "1",
	})
	putRule(t, n, "drops", `SELECT * FROM "$events/delivery_dropped"`, object{"type": "none"})
	n.Engine().AddHooks("test", engine.Hooks{DroppedFor: func(_ engine.ClientName, m *engine.Message, reason string) {
		if reason != engine.DropNoSubscribers {
			t.Errorf("a hook has run for %s on %s", reason, m.Topic)
		}
	}})
	publish := func(name string, count int, properties object) {
		for range count {
			lacewingAPI(t, n, 200, "POST", "publish", object{"topic": name, "qos": 1, "payload": `"topic":"other"`, "properties": properties})
		}
	}
	publish("up/old", 3, object{"message_expiry_interval": 1})
	awaitText(t, n, "events?connector=bridge/hub&topic=up/%2B", "connector:bridge/hub count:3")
	wantTexts(t, lacewingAPI(t, n, 200, "GET", "events?kind=dropped", nil), "client_id: ", "reason:the message expired", "topic:up/old")
	wantTexts(t, lacewingAPI(t, n, 200, "GET", "connectors", nil), "dropped:3")
	wantTexts(t, lacewingAPI(t, n, 200, "POST", "explain", object{"topic": "up/old"}), "it has dropped 3 messages", "events --connector bridge/hub")

	// The alarms of the later drops show that the connectors have been looked at since the expiry.
	publish("rows/1", 3, object{})
	publish("hook/1", 5, object{})
	awaitText(t, n, "events?topic=rows/1", "connector:sink/db count:2")
	awaitText(t, n, "events?topic=hook/1", "connector:web_hook count:4")
	alarms := func() string { return fmt.Sprint(n.Engine().Alarms().List()) }
	testkit.Eventually(t, "full queues raise alarms", func() bool { return strings.Contains(alarms(), "sink/db") && strings.Contains(alarms(), "web_hook") })
	if strings.Contains(alarms(), "bridge/hub") {
		t.Errorf("an expiry has raised an alarm: %s", alarms())
	}

	publish("up/full", 6, object{})
	awaitText(t, n, "events?topic=up/full", "reason:the connector has no room")
	wantTexts(t, lacewingAPI(t, n, 200, "POST", "explain", object{"topic": "up/full"}), "arrives:unsure", "has a full queue", "it has dropped 4 messages", "queue_age:")
	testkit.Must(t, n.Plugins().Steer(t.Context(), plugins.KindBridge, "hub", plugins.Action{Verb: plugins.Purge}))
	awaitText(t, n, "events?connector=bridge/hub&limit=1", "an operator deleted the queued messages")
	wantTexts(t, lacewingAPI(t, n, 200, "GET", "rules/drops", nil), "matched:0")
}
