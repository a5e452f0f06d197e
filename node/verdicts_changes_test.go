package node_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// These tests compare predictions with real clients after a change of the rules, and after a client has left.

func withSession(c *packet.Connect) {
	c.Version, c.CleanStart, c.SessionExpiry = packet.V5, false, 1000
}

func wantTexts(t *testing.T, got string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !strings.Contains(got, want) {
			t.Errorf("got %s, want %q", got, want)
		}
	}
}

func leave(t *testing.T, n *node.Node, c *client, id string) {
	t.Helper()
	testkit.Must(t, c.Close())
	awaitText(t, n, "clients/"+id, "connected:false")
}

// TestVerdictsAgreeAfterChange checks that a dry run names every topic that a client then loses, and that Explain knows what an offline
// client gets when it returns.
func TestVerdictsAgreeAfterChange(t *testing.T) {
	t.Parallel()
	w := verdictWorld{T: t, r: rand.New(rand.NewPCG(1, 2)), n: start(t, nil)}
	newRules := func() string {
		text := `{allow, all, subscribe, ["end"]}.`
		for range w.r.IntN(4) {
			text += fmt.Sprintf("\n{%s, all, subscribe, [%q]}.", w.pick("allow", "deny", "deny"), w.pick(verdictFilters[1:]...))
		}
		return text + "\n{allow, all}."
	}
	publishAll := func(payload string) {
		for _, name := range verdictTopics {
			w.post(200, "publish", object{"topic": name, "qos": 1, "payload": payload})
		}
	}
	received := func(c *client, payload string) (topics []string) { // a resumed session may repeat older messages
		w.post(200, "publish", object{"topic": "end", "qos": 1, "payload": payload})
		for {
			switch m := c.message(t); {
			case string(m.Payload) != payload:
			case string(m.Topic) == "end":
				return topics
			default:
				topics = append(topics, string(m.Topic))
			}
		}
	}
	narrowed, dropped := 0, 0
	for round := range 60 {
		old, draft, id, filter := newRules(), newRules(), fmt.Sprint("c", round), w.pick("#", "a/#", "+/#", "+/+")
		lacewingAPI(t, w.n, 200, "PUT", "acl", object{"text": old})
		c := connect(t, w.n, id, withSession)
		c.subscribe(t, "end", 1)
		tested := w.post(200, "auth/test", object{"client_id": id, "topic": filter})["subscribe"].(object)
		if err := c.Subscribe(filter, 1); tested["allowed"] != (err == nil) {
			t.Fatalf("%s: got %v, but the test said %v\n%s", filter, err, tested, old)
		}
		publishAll("before")
		before := received(c, "before")
		for _, name := range verdictTopics {
			if tested["allowed"] == true && topic.Match(filter, name) && !slices.Contains(before, name) && !namesTopic(tested["withheld"], name) {
				t.Fatalf("%s is withheld from %s, but the test said %v\n%s", name, filter, tested, old)
			}
		}
		leave(t, w.n, c, id)

		var loss object
		for _, item := range w.post(200, "acl/dry_run", object{"text": draft})["items"].([]any) {
			if item.(object)["client_id"] == id {
				loss = item.(object)
			}
		}
		lacewingAPI(t, w.n, 200, "PUT", "acl", object{"text": draft})
		said := map[string]any{}
		for _, name := range verdictTopics {
			said[name] = w.post(200, "explain", object{"topic": name, "receiver": id, "qos": 1})["arrives"]
		}
		publishAll("after")
		c = connect(t, w.n, id, withSession)
		after := received(c, "after")
		for _, name := range verdictTopics {
			got := slices.Contains(after, name)
			if said[name] != map[bool]string{true: "later", false: "no"}[got] {
				t.Fatalf("%s through %s: delivered is %t, but Explain said %v\n%s\n\n%s", name, filter, got, said[name], old, draft)
			}
			if got || !slices.Contains(before, name) {
				continue
			}
			dropped++
			if loss["withheld"] != nil {
				narrowed++
			}
			if loss == nil || loss["withheld"] != nil && !namesTopic(loss["withheld"], name) {
				t.Fatalf("%s has lost %s, but the dry run said %v\n%s\n\n%s", filter, name, loss, old, draft)
			}
		}
		testkit.Must(t, c.Close())
		testkit.Must(t, connect(t, w.n, id).Close()) // ends the session
	}
	if narrowed < 5 || dropped == narrowed {
		t.Errorf("too few cases: %d topics were lost, %d of them without a suspension", dropped, narrowed)
	}
}

func namesTopic(filters any, name string) bool {
	list, _ := filters.([]any)
	return slices.ContainsFunc(list, func(filter any) bool { return topic.Match(filter.(string), name) })
}

func TestVerdictOfDryRunNamesQueueAtRisk(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	backend := connect(t, n, "backend", withSession, credentials("backend", "x"))
	backend.subscribe(t, "devices/#", 1)
	leave(t, n, backend, "backend")
	for range 4 {
		lacewingAPI(t, n, 200, "POST", "publish", object{"topic": "devices/a/t", "qos": 1, "payload": "x"})
	}
	rules := object{"text": `{deny, {user, "backend"}, subscribe, ["devices/+/+"]}. {allow, all}.`}
	list := object{"user": object{"username": "backend", "rules": []object{{"permission": "deny", "action": "subscribe", "topic": "devices/+/+"}}}}
	for _, draft := range []object{rules, list} {
		wantTexts(t, lacewingAPI(t, n, 200, "POST", "acl/dry_run", draft), "clients:1", "narrowed:1", "queued:4", "subscriptions:0", "withheld:[devices/+/+]")
	}
	lacewingAPI(t, n, 200, "PUT", "acl", rules)
	wantTexts(t, lacewingAPI(t, n, 200, "POST", "acl/dry_run", rules), "clients:0")
	connect(t, n, "backend", withSession, credentials("backend", "x"))
	awaitText(t, n, "clients/backend", "last_withheld:devices/a/t")
}

func TestVerdictForDepartedPublisher(t *testing.T) {
	t.Parallel()
	n := start(t, map[string]string{"mqtt.trust_usernames": "on"})
	lacewingAPI(t, n, 200, "PUT", "acl", object{"text": `{allow, all, subscribe, ["#"]}.
{deny, all, publish, ["plant/secret"]}.
{allow, {user, "pump"}, publish, ["plant/#", "$delayed/#"]}.
{allow, {ipaddr, "127.0.0.1"}, publish, ["local/#"]}.
{deny, all}.`})
	reader := connect(t, n, "reader")
	reader.subscribe(t, "#", 1)
	pump := connect(t, n, "pump", credentials("pump", "x"))
	for _, name := range []string{"plant/x", "local/x"} {
		pump.publish(t, name, 1, false, "1")
		reader.want(t, name, "1")
	}
	pump.publish(t, "$delayed/1/plant/x", 1, false, "2")
	reader.want(t, "plant/x", "2")
	testkit.Must(t, pump.Close())
	awaitText(t, n, "events?client_id=pump", "kind:disconnected")
	for _, c := range []struct {
		question object
		want     []string
	}{
		{object{"topic": "plant/x", "publisher": "pump"}, []string{"arrives:yes", `as it last did, as user "pump" from 127.0.0.1`}},
		{object{"topic": "local/x", "publisher": "pump"}, []string{"arrives:yes"}},
		{object{"topic": "plant/secret", "publisher": "pump"}, []string{"arrives:no", ":2: {deny"}},
		{object{"topic": "plant/x", "publisher": "new"}, []string{"arrives:unsure", "depends on the client's username", "the rules deny it", ":5: {deny"}},
		{object{"topic": "local/x", "publisher": "new", "username": "pump"}, []string{"arrives:unsure", "depends on the client's IP address"}},
		{object{"topic": "other", "publisher": "new"}, []string{"arrives:no", ":5: {deny"}},
		{object{"topic": "$delayed/10/plant/x", "publisher": "pump"}, []string{"arrives:later"}},
		{object{"topic": "$delayed/10/plant/x"}, []string{"arrives:later"}},
	} {
		c.question["receiver"] = "reader"
		wantTexts(t, lacewingAPI(t, n, 200, "POST", "explain", c.question), c.want...)
	}
}

func TestVerdictsOnQuotasAndStreams(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	plugin(t, n, "emqx_auth_username", "load")
	lacewingAPI(t, n, 201, "POST", "tenants", object{"name": "acme", "max_subscriptions": 1})
	lacewingAPI(t, n, 204, "POST", "device_users", object{"name": "acme:u", "password": "x"})
	for i, c := range []struct{ filter, want string }{
		{"$replay/all/a", "no stream records"}, {"$share/g/a", "subscribe:map[allowed:true"}, {"b", "has reached max_subscriptions"},
	} {
		id := fmt.Sprint("c", i)
		said := lacewingAPI(t, n, 200, "POST", "auth/test", object{"client_id": id, "username": "acme:u", "password": "x", "topic": c.filter})
		err := connect(t, n, id, withSession, credentials("acme:u", "x")).Subscribe(c.filter, 1)
		wantTexts(t, said, c.want, fmt.Sprint("subscribe:map[allowed:", err == nil))
	}
	said := lacewingAPI(t, n, 200, "POST", "auth/test", object{"client_id": "c", "username": "acme:u", "topic": "a"})
	wantTexts(t, said, "map[allowed:false login:", "no password was given", "publish:map[allowed:true")

	if _, err := dial(t, n, "token", credentials("eyJhbGciOiJIUzI1NiJ9.e30.c2ln", "")); err == nil {
		t.Error("an unknown user is admitted")
	}
	awaitText(t, n, "events?client_id=token", "username:(token)")
}

func TestDryRunUsesOptionsOfMessagesAndWills(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	lacewingAPI(t, n, 200, "PUT", "acl", object{"text": `{allow, all}.`})
	c := connect(t, n, "c", func(c *packet.Connect) { c.Will = &packet.Will{Topic: "will", QoS: 1} })
	c.publish(t, "a", 1, false, "x")
	for _, c := range []struct{ rules, want string }{
		{`{deny, all, {publish, [{retain, true}]}, ["#"]}. {allow, all}.`, "clients:0"},
		{`{allow, all, {publish, [{qos, 1}]}, ["#"]}. {deny, all}.`, "clients:0"},
		{`{deny, all, {publish, [{qos, 1}]}, ["will"]}. {allow, all}.`, "topic:will"},
		{`{deny, all, {publish, [{retain, false}]}, ["a"]}. {allow, all}.`, "topic:a"},
	} {
		wantTexts(t, lacewingAPI(t, n, 200, "POST", "acl/dry_run", object{"text": c.rules}), c.want)
	}
}

func TestVerdictOnSubscriptionThatAHookMayReject(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	n.Engine().AddHooks("filter", engine.Hooks{AffectsSubscription: func(_ *engine.ClientInfo, filter string) bool { return filter == "a" }})
	for name, want := range map[string]string{"a": "depends_on:filter, which may", "b": "subscribe:map[allowed:true"} {
		wantTexts(t, lacewingAPI(t, n, 200, "POST", "auth/test", object{"client_id": "c", "topic": name}), want)
	}
}

func TestVerdictOnRuleWithQoS(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	lacewingAPI(t, n, 200, "PUT", "acl", object{"text": `{deny, all, {publish, [{qos, 1}]}, ["a"]}. {allow, all}.`})
	wantTexts(t, lacewingAPI(t, n, 200, "POST", "auth/test", object{"client_id": "c", "topic": "a"}), "depends_on:the QoS")
	c := connect(t, n, "c", withSession)
	c.subscribe(t, "a", 1)
	for qos, want := range [][]string{{"arrives:yes"}, {"arrives:no", ":1: {deny"}} {
		wantTexts(t, lacewingAPI(t, n, 200, "POST", "explain", object{"topic": "a", "publisher": "c", "receiver": "c", "qos": qos}), want...)
		if err := c.Publish("a", packet.QoS(qos), false, "x"); (err == nil) != (qos == 0) {
			t.Errorf("QoS %d: got %v", qos, err)
		}
	}
}

func TestValidationKeepsLatestFailures(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	lacewingAPI(t, n, 200, "PUT", "schemas/s", object{"type": "json", "definition": `{"required": ["kwh"]}`})
	lacewingAPI(t, n, 200, "PUT", "validations/v", object{"schema": "s", "topics": []string{"m/#"}, "failure_action": "ignore"})
	meter := connect(t, n, "meter")
	for i := range 25 {
		meter.publish(t, fmt.Sprint("m/", i), 1, false, "{}")
	}
	failures := expect(t, n, 200, "GET", "/api/lacewing/v1/validations/v", nil).(object)["failures"].([]any)
	if len(failures) != 20 {
		t.Fatalf("got %d failures, want 20", len(failures))
	}
	wantTexts(t, fmt.Sprint(failures[0]), "client_id:meter", "topic:m/24", "kwh")
}
