package node_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// remoteSystems are a broker and an HTTP server that record the serial numbers of the payloads that reach them.
type remoteSystems struct {
	broker, url string
	got         sync.Map // by the kind of connector and the serial number
}

var serialNumber = regexp.MustCompile(`serial-\d+-\d+`)

func startRemoteSystems(t *testing.T) *remoteSystems {
	r, broker := &remoteSystems{}, start(t, nil)
	broker.Engine().AddHooks("test", engine.Hooks{Accepted: func(m *engine.Message) { r.got.Store("bridge"+string(serialNumber.Find(m.Payload)), nil) }})
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) {
		body, _ := io.ReadAll(req.Body) // an incomplete body counts as lost
		r.got.Store(req.URL.Path[1:]+string(serialNumber.Find(body)), nil)
	}))
	t.Cleanup(server.Close)
	r.broker, r.url = broker.Addr("mqtt:tcp external"), server.URL
	return r
}

// explainWorld is a node with random users, listeners, access rules, groups, limits, validations, rules and connectors.
type explainWorld struct {
	verdictWorld
	remote  *remoteSystems
	stopped string // the kind of the connector that is stopped, or ""
	readers int    // the number of persistent sessions that subscribe to a/#
}

func (w *explainWorld) put(path string, body object) {
	w.Helper()
	if status, out := call(w.T, w.n, "PUT", "/api/lacewing/v1/"+path, body); status >= 300 {
		w.Fatalf("PUT %s: got %d %v", path, status, out)
	}
}

func newExplainWorld(t *testing.T, seed uint64, remote *remoteSystems) *explainWorld {
	w := &explainWorld{verdictWorld: verdictWorld{T: t, r: rand.New(rand.NewPCG(seed, 2))}, remote: remote}
	w.n = start(t, map[string]string{
		"zone.external.max_packet_size": "1000", "zone.external.max_payload_size": w.pick("0", "300"), "zone.external.max_topic_levels": w.pick("0", "0", "2"),
		"listener.tcp.second": "127.0.0.1:0", "listener.tcp.second.zone": "external",
		"bridge.hub.address": remote.broker, "bridge.hub.start_type": "auto", "bridge.hub.forwards": w.pick("b", "+/x"),
		"bridge.hub.client_id": fmt.Sprint("site", seed), "bridge.hub.drop_offline": w.pick("off", "all"),
		"web.hook.api.url": remote.url + "/web_hook", "web.hook.rule.message.publish.1": fmt.Sprintf(`{"action": "on_message_publish", "topic": %q}`, w.pick("a/b", "u1/#")),
	})
	plugin(t, w.n, "emqx_auth_username", "load")
	plugin(t, w.n, "emqx_web_hook", "load")
	w.post(204, "device_users", object{"name": "reader", "password": "right"})
	for range w.r.IntN(3) {
		w.rules += fmt.Sprintf("{deny, {user, %q}, publish, [%q]}.\n", w.pick(verdictUsers...), w.pick(verdictFilters...))
	}
	w.rules += `{allow, all, subscribe, ["a/#"]}. {allow, all, publish, ["a/#", "%u/#", "c/#"]}.` + w.pick("", "{allow, all}.")
	w.put("acl", object{"text": w.rules})
	w.put("schemas/s", object{"type": "json", "definition": `{"required": ["temp"]}`})
	w.put("validations/v", object{"schema": "s", "topics": []string{w.pick("a", "c/1")}, "failure_action": w.pick("drop", "ignore")})
	w.put("sinks/db", object{"type": "http", "settings": object{"url": remote.url + "/sink"}})
	w.put("rules/store", object{"sql": `SELECT payload.id AS id FROM "c/#", "a/b" WHERE payload.temp > 20`, "actions": []object{{"type": "sink", "sink": "db"}}})
	w.put("rules/copy", object{"sql": `SELECT payload FROM "u2/x"`, "actions": []object{{"type": "republish", "topic": "c/2", "payload": "${payload}"}}})
	w.post(201, "streams", object{"name": "log", "filters": []string{w.pick("b", "u1/x")}})
	if w.readers = w.r.IntN(2); w.readers > 0 {
		c := connect(t, w.n, "reader", withSession, credentials("reader", "right"))
		c.subscribe(t, "a/#", 1)
		leave(t, w.n, c, "reader")
	}
	if w.stopped = w.pick("", plugins.KindBridge, plugins.KindSink, plugins.KindWebHook); w.stopped != "" {
		name := map[string]string{plugins.KindBridge: "hub", plugins.KindSink: "db", plugins.KindWebHook: "web_hook"}[w.stopped]
		testkit.Must(t, w.n.Plugins().Steer(t.Context(), w.stopped, name, plugins.Action{Verb: plugins.Stop}))
	}
	w.awaitConnectors()
	return w
}

// awaitConnectors waits until the connectors that run have sent everything, and returns the queue of the stopped one.
func (w *explainWorld) awaitConnectors() (queued int) {
	testkit.Eventually(w.T, "the connectors are idle", func() bool {
		return !slices.ContainsFunc(w.n.Plugins().Connectors(), func(c plugins.Connector) bool {
			if c.Kind == w.stopped {
				queued = c.Queue
				return c.State != plugins.StateStopped
			}
			return c.State != plugins.StateRunning || c.Queue > 0
		})
	})
	return queued
}

// publisher is a device, and what has happened to it.
type publisher struct {
	id, user, password, listener, history string
	conn                                  *testclient.Client // nil unless it is connected
}

// logIn connects p, and returns when the event log has the result.
func (w *explainWorld) logIn(p *publisher) {
	hello := packet.Connect{Version: packet.V5, ClientID: p.id, CleanStart: true, SessionExpiry: uint32(w.r.IntN(2) * 1000)}
	credentials(p.user, p.password)(&hello)
	address, kind := w.n.Addr(p.listener), "connected"
	if address == "" {
		return
	}
	var err error
	if p.conn, err = testclient.Dial(address, hello); err != nil {
		p.conn, kind = nil, "refused_login"
	}
	awaitText(w.T, w.n, "events?kind="+kind+"&client_id="+p.id, "count:")
}

func (w *explainWorld) logOut(p *publisher) {
	if p.conn != nil {
		p.conn.Leave()
		p.conn = nil
	}
	testkit.Eventually(w.T, "the publisher has left", func() bool { _, isConnected := w.n.Engine().Client(p.id); return !isConnected })
}

var publisherHistories = []string{"connected", "connected", "connected", "new", "departed", "deleted", "wrong password", "only rejected", "listener stopped", "banned", "new password"}

// newPublisher creates a user, and gives its device one of the publisherHistories. undo removes the traces that would affect later ones.
func (w *explainWorld) newPublisher(round int) (p *publisher, undo func()) {
	p = &publisher{id: fmt.Sprint("device", round), user: fmt.Sprint("user", round), password: "right", listener: "mqtt:tcp external"}
	if round < len(verdictUsers) { // the access rules name these
		p.user = verdictUsers[round]
	}
	p.history, undo = w.pick(publisherHistories...), func() {}
	w.post(204, "device_users", object{"name": p.user, "password": p.password})
	if w.r.IntN(3) == 0 {
		lacewingAPI(w.T, w.n, 200, "PATCH", "acl/groups", object{"items": []object{{
			"name": "group-" + p.user, "rules": []object{{"permission": "allow", "action": "publish", "topic": w.pick("b", "c/#")}}, "add_members": []object{{"username": p.user}},
		}}})
	}
	switch p.history {
	case "new":
		return p, undo
	case "only rejected":
		p.password = "wrong"
	case "listener stopped":
		p.listener = "mqtt:tcp second"
	}
	if w.logIn(p); p.history == "connected" {
		return p, undo
	}
	w.logOut(p)
	switch p.history {
	case "deleted":
		lacewingAPI(w.T, w.n, 204, "DELETE", "device_users?name="+p.user, nil)
	case "wrong password":
		p.password = "wrong"
		w.logIn(p)
	case "new password":
		w.put("device_users", object{"name": p.user, "password": "another"})
	case "banned":
		w.post(200, "bans", object{"type": "username", "value": p.user})
	case "listener stopped":
		path := "nodes/" + w.n.Name() + "/listeners/" + url.PathEscape(p.listener)
		w.post(204, path+"/stop", nil)
		undo = func() { w.post(204, path+"/restart", nil) }
	}
	return p, undo
}

// publish really publishes a message, and returns the kinds of the receivers that get it, each with "yes" or "later".
func (w *explainWorld) publish(p *publisher, name, serial, payload string) map[string]string {
	count := func() (client int, stream int64, stopped int) {
		s, _ := w.n.Engine().Session("reader")
		return s.QueueLen, w.n.Engine().Streams().Local()[0].Messages, w.awaitConnectors()
	}
	client, stream, stopped := count()
	if p.conn == nil {
		w.logIn(p)
	}
	if p.conn != nil {
		_ = p.conn.Publish(name, 1, false, payload) // the receivers show the result
	}
	w.logOut(p)
	got := map[string]string{}
	clientAfter, streamAfter, stoppedAfter := count()
	for kind, hasGrown := range map[string]bool{"client": clientAfter > client, "stream": streamAfter > stream} {
		if hasGrown {
			got[kind] = "yes"
		}
	}
	for _, kind := range []string{plugins.KindBridge, plugins.KindSink, plugins.KindWebHook} {
		if _, ok := w.remote.got.Load(kind + serial); ok {
			got[kind] = "yes"
		}
	}
	if stoppedAfter > stopped {
		got[w.stopped] = "later"
	}
	return got
}

// compare asks for an explanation, publishes the message, and reports each difference. It returns the verdict.
func (w *explainWorld) compare(p *publisher, serial string) any {
	name := w.pick(append([]string{"c/1", "c/1", "u2/x"}, verdictTopics...)...)
	payload := fmt.Sprintf(w.pick(`{"id":%q,"temp":25}`, `{"id":%q,"temp":25}`, `{"id":%q,"temp":15}`, `{"id":%q,"tmp":25}`, `%q,`), serial) +
		strings.Repeat(" ", []int{0, 0, 0, 0, 0, 0, 500, 2000}[w.r.IntN(8)])
	question := object{"topic": name, "qos": 1, "payload": payload, "size": len(payload)}
	asked := w.pick("publisher", "publisher", "username")
	question[asked] = map[string]string{"publisher": p.id, "username": p.user}[asked]
	if asked == "username" && w.readers > 0 && w.r.IntN(2) == 0 {
		question["receiver"] = "reader"
	}
	status, out := call(w.T, w.n, "POST", "/api/lacewing/v1/explain", question)
	said, _ := out.(object)
	got := w.publish(p, name, serial, payload)
	fail := func(what string) {
		w.Errorf("%s (%s, asked by %s): %d bytes on %s reach %v, but the explanation is %v\n%s", what, p.history, asked, len(payload), name, got, said, w.rules)
	}
	if status != http.StatusOK {
		fail("no explanation")
		return nil
	}
	arrives := len(got) > 0
	if question["receiver"] != nil {
		arrives = got["client"] != ""
	}
	steps := fmt.Sprint(said["steps"])
	isKnown := p.history != "new" || asked == "username"
	isRefused := isKnown && !slices.Contains([]string{"connected", "new", "departed", "new password"}, p.history)
	switch verdict := said["arrives"]; {
	case verdict != "unsure" && arrives == (verdict == "no"):
		fail("wrong verdict")
	case isRefused && !regexp.MustCompile(`outcome:ends [^\]]*stage:login`).MatchString(steps):
		fail("the login does not stop the message")
	case p.password == "wrong" && (!strings.Contains(steps, "wrong password") || strings.Contains(steps, "no username")):
		fail("wrong cause")
	case verdict == "unsure" && (said["unchecked"] == nil || p.history == "connected" && asked == "publisher"):
		fail("needless or unexplained doubt")
	case p.history == "connected" && question["receiver"] == nil:
		predicted := map[string]string{}
		if said["receivers"] != 0.0 {
			predicted["client"] = "yes"
		}
		connectors, _ := said["connectors"].([]any)
		for _, c := range connectors {
			if c := c.(object); c["arrives"] != "no" {
				predicted[c["kind"].(string)] = c["arrives"].(string)
			}
		}
		if fmt.Sprint(predicted) != fmt.Sprint(got) {
			fail("wrong receivers")
		}
	}
	return said["arrives"]
}

// TestExplainAgreesWithPublish compares explanations with what then happens to real messages.
func TestExplainAgreesWithPublish(t *testing.T) {
	t.Parallel()
	remote, counts := startRemoteSystems(t), map[any]int{}
	for seed := range uint64(8) {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			w := newExplainWorld(t, seed, remote)
			for round := range 30 {
				p, undo := w.newPublisher(round)
				counts[w.compare(p, fmt.Sprintf("serial-%d-%d", seed, round))]++
				counts[p.history]++
				undo()
			}
		})
	}
	for _, kind := range append([]string{"yes", "no", "later", "unsure"}, publisherHistories...) {
		if counts[kind] == 0 {
			t.Errorf("no case of %q: %v", kind, counts)
		}
	}
}
