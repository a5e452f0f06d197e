package operations

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// This file tests what a back end does with the API key fleet.

const lacewingAPI = "/api/lacewing/v1/"

// startFleet starts a cluster with the key, and with access rules that confine each device to its own topics.
func startFleet(t *testing.T, size int, settings ...string) *clustertest.Cluster {
	cl := clustertest.Simulated.New(t, size, settings...)
	for _, n := range cl.Nodes {
		n.Set("management.listener.http=8080")
		n.Machine.Supervised = true
	}
	cl.Start(cl.Nodes...)
	cl.AwaitServing(cl.Nodes...)
	n := cl.Nodes[0]
	n.MustCtl("apikeys", "add", "fleet", "--secret=pw", "--role=backend,provisioner", "--topic=cp/#", "--topic=$tenant/acme/#")
	n.MustCall("PUT", lacewingAPI+"acl", map[string]string{"text": `{allow, all, pubsub, ["cp/%c/#"]}. {deny, all}.`})
	return cl
}

// callAsFleet sends a request to the API listener of a node.
func callAsFleet(t *testing.T, n *clustertest.Node, method, path string, body any) testkit.Response {
	return callWithKey(t, n, "fleet", method, path, body)
}

func callWithKey(t *testing.T, n *clustertest.Node, key, method, path string, body any) testkit.Response {
	if text, isJSON := body.(string); isJSON {
		body = json.RawMessage(text)
	}
	dial := func(context.Context, string, string) (net.Conn, error) { return n.DialListener("http management") }
	request, err := testkit.NewRequest(method, "http://node"+lacewingAPI+path, body)
	if err == nil {
		request.SetBasicAuth(key, "pw")
		var r testkit.Response
		if r, err = testkit.Do(&http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}, request); err == nil {
			return r
		}
	}
	t.Errorf("%s %s: %v", method, path, err)
	return testkit.Response{}
}

func wantStatus(t *testing.T, r testkit.Response, status int, text string) {
	t.Helper()
	if r.Status != status || !strings.Contains(r.Body, text) {
		t.Errorf("got %d %s, want %d %s", r.Status, r.Body, status, text)
	}
}

// requestTo returns a request for a device. prefix is that of its tenant.
func requestTo(prefix, device, payload string) api.NewRequest {
	return api.NewRequest{
		Topic: prefix + "cp/" + device + "/cmd", Payload: payload,
		ReplyTopic: prefix + "cp/" + device + "/reply", ReplyFilter: prefix + "cp/+/reply", ReplyContains: payload,
	}
}

// startDevice connects a device that answers with the command's payload after a delay.
func startDevice(t *testing.T, n *clustertest.Node, id string, delay time.Duration, options ...clustertest.Option) *testclient.Conn {
	conn, err := n.Open(id, options...)
	testkit.Must(t, err)
	testkit.Must(t, conn.Send(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "cp/" + id + "/cmd"}}}))
	_, err = conn.Next(testkit.Timeout)
	testkit.Must(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() { conn.Close(); running.Wait() })
	running.Go(func() {
		for {
			p, err := conn.Next(time.Hour)
			command, isCommand := p.(*packet.Publish)
			if err != nil || !isCommand {
				return
			}
			reply := &packet.Publish{Topic: []byte("cp/" + id + "/reply"), Payload: slices.Clone(command.Payload)}
			if name := command.Properties.ResponseTopic(); name != nil {
				reply.Topic, reply.Properties = slices.Clone(name), reply.Properties.AddCorrelationData(command.Properties.CorrelationData())
			}
			running.Go(func() {
				time.Sleep(delay)
				_ = conn.Send(reply) // the request then fails
			})
		}
	})
	return conn
}

func withLogin(name string) clustertest.Option {
	return func(p *packet.Connect) {
		p.Username, p.HasUsername, p.Password, p.HasPassword = name, true, []byte("pw"), true
	}
}

func version311(p *packet.Connect) { p.Version = packet.V311 }

func TestRequestsGetTheirOwnReplies(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := startFleet(t, 3, "management.listener.http.max_clients=8")
		a, b, c := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
		a.MustCall("POST", lacewingAPI+"tenants", map[string]string{"name": "acme"})
		const delay = 3 * time.Second
		login := func(n *clustertest.Node, name string) clustertest.Option {
			n.MustCtl("users", "add", name, "pw")
			return withLogin(name)
		}
		startDevice(t, a, "three", delay, login(a, "three"), version311)
		startDevice(t, b, "five", delay, login(b, "five"))
		startDevice(t, c, "meter", delay, login(c, "acme:meter"))
		var calls sync.WaitGroup
		for i := range 90 {
			calls.Go(func() {
				request := requestTo([]string{"", "", "$tenant/acme/"}[i%3], []string{"three", "five", "meter"}[i%3], fmt.Sprintf("<%d>", i))
				var reply api.Reply
				err := callAsFleet(t, cl.Nodes[i/3%3], "POST", "requests", request).Decode(&reply)
				if err != nil || string(reply.Payload) != request.Payload || !strings.Contains(request.Topic, strings.TrimPrefix(reply.From, "acme:")) {
					t.Errorf("%s to %s: got %q from %q, %v", request.Payload, request.Topic, reply.Payload, reply.From, err)
				}
			})
		}
		time.Sleep(delay / 3)
		began := time.Now()
		if wantStatus(t, callAsFleet(t, a, "POST", "publish", `{"topic": "cp/x"}`), 200, ""); time.Since(began) > delay/3 {
			t.Errorf("waiting requests have delayed a publish by %v", time.Since(began))
		}
		intruder := c.Connect("intruder", login(c, "intruder"), version311)
		testkit.Must(t, intruder.Publish("cp/three/reply", 0, false, "<0> forged"))
		calls.Wait()
	})
}

func TestRequestBehindAMountpoint(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		const mountpoint = "cp/pump/site/"
		n := startFleet(t, 1, "listener.tcp.external.mountpoint="+mountpoint).Nodes[0]
		startDevice(t, n, "pump", 45*time.Second) // longer than the timeouts of other requests
		request := requestTo(mountpoint, "pump", "1")
		request.Timeout, request.Properties = 60, &api.MessageProperties{ResponseTopic: "cp/pump/reply"}
		wantStatus(t, callAsFleet(t, n, "POST", "requests", request), 200, `"from":"pump"`)
	})
}

func TestRequestWithoutReply(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := startFleet(t, 2)
		a, b := cl.Nodes[0], cl.Nodes[1]
		request := requestTo("", "pump", "abandoned")
		request.Timeout = 2
		wantStatus(t, callAsFleet(t, a, "POST", "requests", request), 409, "no_subscribers")

		pump := b.Connect("pump", clustertest.PersistentV311)
		testkit.Must(t, pump.Subscribe("cp/pump/cmd", 1))
		pump.Leave()
		for _, request.Qos = range []int{0, 1} {
			wantStatus(t, callAsFleet(t, a, "POST", "requests", request), 424, "no_reply")
		}
		pump = b.Connect("pump", clustertest.PersistentV311)
		wantStatus(t, callAsFleet(t, a, "POST", "publish", `{"topic": "cp/pump/cmd", "payload": "next", "qos": 1}`), 200, "")
		if m, err := pump.Message(); err != nil || m.Payload != "next" {
			t.Errorf("got %+v, %v, want no expired command", m, err)
		}
	})
}

// callsWithTopics has the requests for each operation that the role backend may use. TOPIC stands for a topic, or for a filter.
var callsWithTopics = map[string][]string{
	"publish_message": {`publish {"topic": "TOPIC"}`, `publish {"topic": "$delayed/1/TOPIC"}`},
	"publish_batch":   {`publish/batch {"messages": [{"topic": "cp/a"}, {"topic": "TOPIC"}]}`},
	"send_request": {
		`requests {"topic": "TOPIC", "reply_topic": "cp/r", "timeout": 1}`, `requests {"topic": "cp/a", "reply_topic": "TOPIC", "timeout": 1}`,
		`requests {"topic": "cp/a", "reply_topic": "cp/a", "reply_filter": "FILTER", "timeout": 1}`,
	},
	"get_retained":           {"retained?topic=TOPIC"},
	"delete_retained":        {"retained?filter=TOPIC", "retained?filter=FILTER"},
	"list_retained_messages": {"retained/messages?filter=FILTER", "retained/messages?QUERY"},
	"list_stream_messages":   {"streams/all/messages?filter=FILTER", "streams/all/messages?QUERY"},
	"export_stream":          {"streams/all/export?filter=FILTER", "streams/all/export?QUERY"},
	"get_stream_series":      {"streams/all/series?filter=FILTER", "streams/all/series?QUERY"},
}

func TestKeyStaysWithinItsTopics(t *testing.T) {
	doc, err := openapi.Lacewing.Load()
	testkit.Must(t, err)
	simcluster.Bubble(t, func(t *testing.T) {
		n := startFleet(t, 1).Nodes[0]
		n.MustCall("PUT", lacewingAPI+"streams/all", map[string]any{"filters": []string{"#"}})
		check := func(topic, filter, query string, isAllowed bool) {
			for _, item := range doc.Paths.Map() {
				for method, op := range item.Operations() {
					if also, _ := op.Extensions["x-also-allowed"].([]any); slices.Contains(also, any("backend")) && callsWithTopics[op.OperationID] == nil {
						t.Fatalf("%s needs a row in callsWithTopics", op.OperationID)
					}
					for _, call := range callsWithTopics[op.OperationID] {
						path, text, hasBody := strings.Cut(call, " ")
						path = strings.NewReplacer("TOPIC", url.QueryEscape(topic), "FILTER", url.QueryEscape(filter), "QUERY", query).Replace(path)
						var body any
						if hasBody {
							body = strings.NewReplacer("TOPIC", topic, "FILTER", filter).Replace(text)
						}
						if r := callAsFleet(t, n, method, path, body); (r.Status != 403) != isAllowed || r.Status == 400 || r.Status >= 500 {
							t.Errorf("%s %s %v: got %d %s, want allowed = %v", method, path, body, r.Status, r.Body, isAllowed)
						}
					}
				}
			}
		}
		check("cp/a", "cp/+", "filter=cp/%23", true)
		check("other/a", "+/a", "", false)
		check("$tenant/acme/$SYS/a", "$tenant/+/a", "filter=%23", false)
		wantStatus(t, callAsFleet(t, n, "POST", "publish", `{"topic": "cp/a", "from": "pump"}`), 403, "own ID")
		wantStatus(t, callAsFleet(t, n, "GET", "streams/all/messages?filter=cp/a", nil), 200, `"from":"fleet"`)
		n.MustCtl("apikeys", "role", "fleet", "backend", "--topic=#")
		check("$SYS/a", "$SYS/+", "filter=$tenant/acme/%23", false)
		for _, roles := range []string{"backend,provisioner --topic=#", "operator,provisioner --all-topics"} {
			n.MustCtl(strings.Fields("apikeys role fleet " + roles)...)
			wantStatus(t, callAsFleet(t, n, "POST", "device_users", `{"name": "root", "password": "pw", "superuser": true}`), 403, "superuser")
		}
	})
}

func TestRevokedKeyGetsNoLaterMessage(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := startFleet(t, 3)
		a, b := cl.Nodes[0], cl.Nodes[1]
		a.MustCall("PUT", lacewingAPI+"streams/all", map[string]any{"filters": []string{"cp/+/reply"}})
		startDevice(t, a, "pump", 3*time.Second)
		for _, revoke := range []string{"role fleet backend --topic=other/#", "delete fleet"} {
			a.MustCtl("apikeys", "role", "fleet", "backend", "--topic=cp/#")
			var end api.StreamMessages
			testkit.Must(t, callAsFleet(t, b, "GET", "streams/all/messages?filter=cp/%23", nil).Decode(&end))
			var calls sync.WaitGroup
			calls.Go(func() {
				wantStatus(t, callAsFleet(t, b, "GET", fmt.Sprint("streams/all/messages?filter=cp/%23&wait=5&offset=", *end.NextOffset), nil), 403, "while")
			})
			calls.Go(func() { wantStatus(t, callAsFleet(t, b, "POST", "requests", requestTo("", "pump", "1")), 403, "while") })
			time.Sleep(time.Second)
			a.MustCtl(append([]string{"apikeys"}, strings.Fields(revoke)...)...)
			calls.Wait()
		}
	})
}

func TestStateOfTheFleet(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := startFleet(t, 3)
		a, b, c := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
		var batch api.NewMessages
		var want, got []string
		for i := range 100 {
			want = append(want, fmt.Sprintf("cp/%03d/status", 2*i))
			batch.Messages = append(batch.Messages, api.NewMessage{Topic: want[i], Payload: "on", Retain: true, Qos: 1})
		}
		wantStatus(t, callAsFleet(t, a, "POST", "publish/batch", batch), 200, `"failed":0`)
		for page := (api.RetainedMessages{}); len(got) == 0 || page.Next != ""; {
			r := callAsFleet(t, a, "GET", "retained/messages?filter=cp/%2B/status&limit=10&cursor="+page.Next, nil)
			page = api.RetainedMessages{}
			testkit.Must(t, r.Decode(&page))
			for _, m := range page.Items {
				got = append(got, m.Topic)
			}
			wantStatus(t, callAsFleet(t, a, "DELETE", "retained?filter="+page.Items[9].Topic, nil), 200, `"deleted":1`)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got the topics %q, want %q", got, want)
		}

		for i, name := range []string{"here", "never", "remote", "unknown"} {
			wantStatus(t, callAsFleet(t, a, "POST", "device_users", map[string]string{"name": name, "password": "pw"}), 204, "")
			if n := []*clustertest.Node{a, nil, b, c}[i]; n != nil {
				n.Connect(name, withLogin(name))
			}
		}
		wantUsers := func(state, want string) {
			t.Helper()
			var names []string
			for page := (api.DeviceUsers{Next: " "}); page.Next != ""; {
				r := callAsFleet(t, a, "GET", "device_users?limit=1&state="+state+"&cursor="+strings.TrimSpace(page.Next), nil)
				page = api.DeviceUsers{}
				testkit.Must(t, r.Decode(&page))
				for _, u := range page.Items {
					names = append(names, u.Name)
				}
			}
			if got := strings.Join(names, " "); got != want {
				t.Errorf("%s: got %q, want %q", state, got, want)
			}
		}
		wantUsers("connected", "here remote unknown")
		wantUsers("offline", "never")
		cutOff(cl, c)
		if r := callAsFleet(t, a, "GET", "device_users?state=offline", nil); r.Header.Get("Retry-After") == "" || strings.Contains(r.Body, "unknown") {
			t.Errorf("with a silent node, got %d %s with %v", r.Status, r.Body, r.Header)
		}
		cl.Site.Heal()
	})
}

func TestStoppingNodeFinishesItsRequests(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := startFleet(t, 3, "node.stop_delay=2s")
		a, b := cl.Nodes[0], cl.Nodes[1]
		startDevice(t, b, "quick", 4*time.Second)
		startDevice(t, b, "slow", 9*time.Second)
		cut := a.Connect("cut", clustertest.Persistent)
		cl.Terminate(a)
		a.AwaitProbe("/readyz", "about to stop")
		cut.Close() // as a load balancer may do
		var calls sync.WaitGroup
		calls.Go(func() {
			wantStatus(t, callAsFleet(t, a, "POST", "requests", requestTo("", "quick", "1")), 200, "quick")
		})
		calls.Go(func() {
			wantStatus(t, callAsFleet(t, a, "POST", "requests", requestTo("", "slow", "2")), 424, "had to stop")
		})
		time.Sleep(3 * time.Second)
		wantStatus(t, callAsFleet(t, a, "POST", "requests", requestTo("", "quick", "3")), 503, "stopping")
		calls.Wait()
		testkit.Must(t, cl.Stop(a))
		if !a.HasLogged("moved=1 streams=0") {
			t.Error("the session of the client that was cut off has not been handed over")
		}
	})
}
