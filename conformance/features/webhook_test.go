package features

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// receiver is a web service.
type receiver struct {
	*httptest.Server
	t     testing.TB
	taken chan request // those that were answered with 200
}

type request struct {
	http.Header
	body string
}

type event struct {
	ID, Action, Payload string
	From                string `json:"from_client_id"`
	Connection          int64
}

// newReceiver answers with the status that judge gives for a body; nil takes all.
func newReceiver(t testing.TB, serve func(http.Handler) *httptest.Server, judge func(string) int) *receiver {
	r := &receiver{t: t, taken: make(chan request, 10_000)}
	r.Server = serve(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		body, err := io.ReadAll(q.Body)
		status := http.StatusOK
		if judge != nil {
			status = judge(string(body))
		}
		if err == nil && status == http.StatusOK {
			r.taken <- request{q.Header, string(body)}
		}
		w.WriteHeader(status)
	}))
	t.Cleanup(r.Close)
	return r
}

// hook gives the settings that post to it; keys are without "web.hook.".
func (r *receiver) hook(keys ...string) []string {
	settings := []string{"plugins.loaded=emqx_web_hook,emqx_retainer"}
	for _, k := range append([]string{"api.url=" + r.URL, "timeout=1m", "retry.max_pause=20ms", "retry.max_tries=100000"}, keys...) {
		settings = append(settings, "web.hook."+k)
	}
	return settings
}

const published = `rule.message.publish.1={"action": "on_message_publish", "topic": "t/#"}`

func (r *receiver) next() request {
	r.t.Helper()
	select {
	case q := <-r.taken:
		return q
	case <-time.After(testkit.Timeout):
		r.t.Fatal("no request")
		return request{}
	}
}

// events takes requests until they have brought so many.
func (r *receiver) events(n int) (all []event) {
	r.t.Helper()
	for len(all) < n {
		var some []event
		testkit.Must(r.t, json.Unmarshal([]byte("["+strings.Trim(r.next().body, "[]")+"]"), &some))
		all = append(all, some...)
	}
	return all
}

func (r *receiver) want(payloads ...string) {
	r.t.Helper()
	if got := r.events(len(payloads)); !slices.EqualFunc(got, payloads, func(e event, p string) bool { return e.Payload == p }) {
		r.t.Fatalf("got %v, want %v", got, payloads)
	}
}

func TestBodies(t *testing.T) {
	const ann, from = `"client_id":"a","username":"ann"`, `"from_client_id":"a","from_username":"ann"`
	const v3 = `"nl":0,"qos":1,"rap":0,"rc":0,"rh":0`
	times := regexp.MustCompile(`\d{10,}`)
	for _, c := range []struct{ release, asked, made, gone, kicked, ended string }{
		{"3.0", `{` + v3 + `}`, `{"first":true,` + v3 + `}`, `{}`, "kicked", "kicked"},
		{"2.3", `{"qos":1}`, `{"qos":1}`, `[]`, "kick", "normal"},
	} {
		t.Run(c.release, func(t *testing.T) {
			r := newReceiver(t, httptest.NewServer, nil)
			b := start(t, append(r.hook(), "compat.release="+c.release)...)
			want := func(action, rest string) {
				t.Helper()
				q := r.next()
				if got, want := times.ReplaceAllString(q.body, "T"), `{"action":"`+action+`",`+rest+`}`; got != want || q.Get("Content-Type") != "application/json" {
					t.Fatalf("got  %s\nwant %s\n%v", got, want, q.Header)
				}
			}
			a, err := testclient.Dial(b.Address(), packet.Connect{ClientID: "a", CleanStart: true, Username: "ann", HasUsername: true})
			testkit.Must(t, err)
			defer a.Leave()
			want("session_created", ann)
			want("client_connected", ann+`,"keepalive":0,"ipaddress":"127.0.0.1","proto_ver":5,"connected_at":T,"conn_ack":0,"connection":T`)
			testkit.Must(t, a.Subscribe("t/+", 1))
			want("client_subscribe", ann+`,"topic":"t/+","opts":`+c.asked)
			want("session_subscribed", ann+`,"topic":"t/+","opts":`+c.made)
			testkit.Must(t, a.Publish("t/x", 2, true, "<\"\xff"))
			want("message_publish", from+`,"topic":"t/x","qos":2,"retain":true,"payload":"<\"�","payload_base64":"PCL/","ts":T`)
			for _, action := range []string{"message_delivered", "message_acked"} {
				want(action, ann+","+from+`,"topic":"t/x","qos":1,"retain":false,"payload":"<\"�","payload_base64":"PCL/","ts":T`)
			}
			testkit.Must(t, a.Send(&packet.Unsubscribe{PacketID: 99, Filters: []string{"$queue/none", "t/+"}}))
			want("client_unsubscribe", ann+`,"topic":"none","opts":{"share":"$queue"}`)
			want("client_unsubscribe", ann+`,"topic":"t/+","opts":`+c.gone)
			want("session_unsubscribed", ann+`,"topic":"t/+"`)
			b.Engine().Kick("a")
			want("client_disconnected", ann+`,"reason":"`+c.kicked+`","connection":T`)
			want("session_terminated", ann+`,"reason":"`+c.ended+`"`)
			connect(t, b.Address(), "b")
			want("session_created", `"client_id":"b","username":"undefined"`)
		})
	}
}

// TestOutage: nobody waits for a receiver that fails, and what a node had acknowledged when it died goes out, in order.
func TestOutage(t *testing.T) {
	var tries atomic.Int64
	down := newReceiver(t, httptest.NewServer, func(string) int { return []int{500, 429, 503}[tries.Add(1)%3] })
	b := start(t, down.hook(published)...)
	ids := []string{"a", "b", "c"}
	for _, id := range ids {
		c := connect(t, b.Address(), id)
		c.Say("other", 1, "no rule")
		c.Say("t/x", 1, numbers(0, 50)...)
	}
	disk := t.TempDir()
	testkit.Must(t, os.CopyFS(filepath.Join(disk, "store"), os.DirFS(filepath.Join(b.Settings["node.data_dir"], "store"))))
	b.awaitAlarm("receiver 127.0.0.1")
	testkit.Eventually(t, "it tries again and again", func() bool { return tries.Load() > 200 })
	if c := b.row(); c.Queue != 150 || c.Dropped != 0 || c.State != api.ConnectorAway {
		t.Errorf("got %+v", c)
	}

	shaky := newReceiver(t, httptest.NewServer, func(string) int { return []int{503, 200, 200}[tries.Add(1)%3] })
	b.Stop()
	store := filepath.Join(b.Settings["node.data_dir"], "store")
	testkit.Must(t, os.RemoveAll(store))
	testkit.Must(t, os.Rename(filepath.Join(disk, "store"), store))
	b.Restart(shaky.hook()...)
	got := map[string][]string{}
	for _, e := range shaky.events(150) {
		got[e.From] = append(got[e.From], e.Payload)
	}
	for _, id := range ids {
		if !slices.Equal(got[id], numbers(0, 50)) {
			t.Errorf("of %s came %v", id, got[id])
		}
	}
}

// TestBadEvents: one that is never taken goes, alone, and holds up no other client meanwhile.
func TestBadEvents(t *testing.T) {
	r := newReceiver(t, httptest.NewServer, func(body string) int {
		for word, status := range map[string]int{"wrong": 400, "fatal": 500} {
			if strings.Contains(body, word) {
				return status
			}
		}
		return 200
	})
	b := start(t, r.hook(published, "batch_size=10")...)
	one, other := connect(t, b.Address(), "one"), connect(t, b.Address(), "other")
	b.act(api.ActionStop, "")
	one.Say("t", 1, "a", "wrong", "b")
	b.act(api.ActionStart, "")
	r.want("a", "b")
	one.Say("t", 1, "fatal")
	b.awaitError("500")
	b.await(api.ConnectorAway)
	other.Say("t", 1, "passes")
	r.want("passes")
	one.Say("t", 1, "c")
	r.want("c")
	b.awaitEmpty()
	if c := b.row(); c.Dropped != 0 || *c.DeadLetters != 2 || c.Sent != 4 {
		t.Errorf("got %+v", c)
	}
	for _, limit := range []string{"retry.max_tries=2", "retry.max_time=50ms"} {
		b.Restart(r.hook(limit, "batch_size=1")...)
		connect(t, b.Address(), "one").Say("t", 1, "fatal", limit)
		r.want(limit)
		b.awaitEmpty()
	}
}

// TestSignedBatch: over TLS, after the bound has cost the first events.
func TestSignedBatch(t *testing.T) {
	r := newReceiver(t, httptest.NewTLSServer, nil)
	ca := filepath.Join(t.TempDir(), "ca.pem")
	testkit.Must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: r.Certificate().Raw}), 0o600))
	b := start(t, r.hook(published, "ssl.cafile="+ca, "batch_size=100", "queue.max_len=3", "secret=hush",
		"headers.authorization=Bearer token", "encode_payload=base64")...)
	b.act(api.ActionStop, "")
	connect(t, b.Address(), "a").Say("t", 1, numbers(0, 5)...)
	b.awaitAlarm("outbox_drops.web_hook")
	b.act(api.ActionStart, "")
	q := r.next()
	at, sum, _ := strings.Cut(strings.TrimPrefix(q.Get("X-Lacewing-Signature"), "t="), ",sha256=")
	mac := hmac.New(sha256.New, []byte("hush"))
	mac.Write([]byte(at + "." + q.body))
	if sum != fmt.Sprintf("%x", mac.Sum(nil)) || q.Get("Authorization") != "Bearer token" {
		t.Errorf("the headers are %v", q.Header)
	}
	var got []event
	testkit.Must(t, json.Unmarshal([]byte(q.body), &got))
	if len(got) != 3 || got[0].Payload != "Mg==" || !strings.HasSuffix(got[0].ID, "-3") || b.row().Dropped != 2 {
		t.Errorf("got %v, %+v", got, b.row())
	}
}

// TestOnceInACluster: a client goes from node to node, and publishes to a subscriber on the first.
func TestOnceInACluster(t *testing.T) {
	t.Parallel()
	r := newReceiver(t, httptest.NewServer, nil)
	settings := append(r.hook(published), "plugins.loaded=web_hook,retainer,dashboard")
	for _, e := range []string{"client.connected", "client.disconnected", "session.created", "session.terminated"} {
		settings = append(settings, fmt.Sprintf(`web.hook.rule.%s.1={"action": "on_%s"}`, e, strings.Replace(e, ".", "_", 1)))
	}
	_, nodes := startProcesses(t, settings, settings, settings)
	want := func(actions ...string) (connection int64) {
		t.Helper()
		got := r.events(len(actions))
		if !slices.EqualFunc(got, actions, func(e event, a string) bool { return e.Action == a }) {
			t.Fatalf("got %v, want %v", got, actions)
		}
		return got[0].Connection
	}
	connect(t, nodes[0].MQTT, "reader", "t")
	want("session_created", "client_connected")
	var c *testclient.Client
	last := int64(0)
	for i := range 6 {
		testkit.Eventually(t, "the client is let in", func() (ok bool) {
			var err error
			c, err = testclient.Dial(nodes[i%3].MQTT, packet.Connect{Version: packet.V311, ClientID: "rover"})
			return err == nil
		})
		defer c.Close()
		testkit.Must(t, c.Publish("t", 1, false, "x"))
		if i == 0 {
			want("session_created")
		}
		n := want("client_connected", "message_publish")
		if n <= last {
			t.Errorf("connection %d has the number %d, after %d", i, n, last)
		}
		last = n
	}
	c.Leave()
	if n := want("client_disconnected"); n != last {
		t.Errorf("connection %d has ended, want %d", n, last)
	}
}

// BenchmarkWebHook: messages of QoS 1 from one client to another, until the receiver has the event of each.
// Expect about 4,000 events per second on two CPUs, or 25,000 in batches of 100.
func BenchmarkWebHook(b *testing.B) {
	for _, c := range [][]string{
		{"no rule", `rule.client.connected.1={"action": "on_client_connected"}`},
		{"batch=1", published}, {"batch=100", published, "batch_size=100"},
	} {
		b.Run(c[0], func(b *testing.B) {
			r := newReceiver(b, httptest.NewServer, func(string) int { return http.StatusNoContent })
			n := start(b, r.hook(c[1:]...)...)
			from, to := connect(b, n.Address(), "from"), connect(b, n.Address(), "to", "t")
			b.ResetTimer()
			testkit.Must(b, <-flow(b, from, to, "t", 1, b.N).over)
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "messages/s")
			n.awaitEmpty()
			b.StopTimer()
			b.ReportMetric(float64(n.row().Sent)/b.Elapsed().Seconds(), "events/s")
		})
	}
}
