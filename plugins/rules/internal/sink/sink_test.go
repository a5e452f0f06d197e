package sink

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
)

func TestHTTP(t *testing.T) {
	var mu sync.Mutex
	var got []string
	var status atomic.Int64
	status.Store(http.StatusNotFound)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		body, _ := io.ReadAll(q.Body) // the test compares it
		mu.Lock()
		defer mu.Unlock()
		code := int(status.Load())
		if user, password, _ := q.BasicAuth(); code == http.StatusOK && strings.Contains(string(body), "bad") {
			code = http.StatusBadRequest
		} else if code == http.StatusOK {
			got = append(got, fmt.Sprint(q.Method, " ", q.RequestURI, " ", user, ":", password, " ", q.Header.Get("X-N"), " ", string(body)))
		}
		w.WriteHeader(code)
	}))
	defer server.Close()
	h := start(t, Settings{"type": "http", "url": server.URL + "/in?k=v", "username": "u", "password": "hush", "path": "${n}?m=${n}", "header.1": "X-N: ${n}"})
	testkit.Must(t, h.probe())
	h.put(`{"n":"a/b"}`, `{"n":"bad"}`, `{"n":2}`)
	h.awaitOutage("404")
	status.Store(http.StatusOK)
	d := h.wantDeadLetters("400")[0]
	if string(d.Payload) != `{"n":"bad"}` || string(d.Input) != `{"n":"bad"}` || d.Rule != "r" || d.From != "pump" || d.Topic != "t/1" {
		t.Errorf("got %+v", d)
	}
	h.change(Settings{"method": "put", "body": "fixed"})
	h.retryDeadLetters()
	h.wantDeadLetters()
	want := []string{`POST /in/a%2Fb?k=v&m=a%2Fb u:hush a/b {"n":"a/b"}`, `POST /in/2?k=v&m=2 u:hush 2 {"n":2}`, "PUT /in/bad?k=v&m=bad u:hush bad fixed"}
	mu.Lock()
	defer mu.Unlock()
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRowsOfOneInputAreSmall(t *testing.T) {
	h := start(t, valid("http", "url", "http://"+testkit.Address(t)))
	h.steer(plugins.Stop)
	r := rowOf(t, `{"edge":"edge1","device":"pump","name":"Tag 123","value":21.5,"at":1767000000000,"raw":null}`)
	r.Rule, r.ClientID, r.Topic, r.JSON, r.Input = "metrics", "edge1", "spBv1.0/plant/DDATA/edge1/pump", ",", make([]byte, 7000)
	for r.Index = range 500 {
		testkit.Must(t, h.putRow(r))
	}
	origin := packet.Properties{}.AddUser(deadletter.RowRule, r.Rule).AddUser(deadletter.RowTopic, r.Topic)
	if size := int(h.state().QueueBytes)/500 - len(origin); size > 150 {
		t.Errorf("a row takes %d bytes besides its rule and topic", size)
	}
}

// startWithRejectingServer starts a sink whose server rejects the rows that contain "bad".
func startWithRejectingServer(t *testing.T) *harness {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if body, err := io.ReadAll(q.Body); err != nil || strings.Contains(string(body), "bad") {
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	t.Cleanup(server.Close)
	return start(t, Settings{"type": "http", "url": server.URL})
}

func TestEveryDeadLetterHasItsTopicAndRule(t *testing.T) {
	h := startWithRejectingServer(t)
	r := rowOf(t, `{"n":"bad"}`)
	for _, r.Index = range []int{0, 16, 99_999} {
		testkit.Must(t, h.putRow(r))
	}
	check := func(when string) {
		for i, d := range h.wantDeadLetters("400", "400", "400") {
			if d.Topic != r.Topic || d.Rule != r.Rule {
				t.Errorf("%s, dead letter %d has the topic %q and the rule %q", when, i, d.Topic, d.Rule)
			}
		}
	}
	check("at first")
	h.retryDeadLetters()
	check("after a retry")
}

// Release 0.6.0 stored the rows after an input's 16th with only these properties.
func TestStoredRowsWithoutTopicAndRule(t *testing.T) {
	h := startWithRejectingServer(t)
	for i, text := range []string{`{"n":"good"}`, `{"n":"bad"}`} {
		properties := packet.Properties{}.AddUser("id", fmt.Sprint("OLD-", 17+i)).AddUser("time", "1").AddUser("client", "pump")
		m := &engine.Message{Topic: "$SYS/row", QoS: 2, Properties: properties, Payload: rowOf(t, text).AppendStored(nil)}
		testkit.Must(t, h.set.Get("s").queue.Transfer(m))
	}
	if d := h.wantDeadLetters("400")[0]; string(d.Payload) != `{"n":"bad"}` || d.From != "pump" {
		t.Errorf("got %+v", d)
	}
	testkit.Eventually(t, "the good row", func() bool { return h.state().Sent == 1 })
}

func TestTenantLeavesBytesForOthers(t *testing.T) {
	h := start(t, valid("http", "url", "http://"+testkit.Address(t), "queue.max_total_size", "100KB"))
	h.steer(plugins.Stop)
	k, r := h.set.Get("s"), rowOf(t, `{"s":"`+strings.Repeat("x", 500)+`"}`)
	for r.Tenant = "a"; !k.Full("a"); {
		testkit.Must(t, h.putRow(r))
	}
	if k.Full("b") {
		t.Errorf("one tenant has filled the queue with %d bytes", h.state().QueueBytes)
	}
}

func TestTenantLeavesRoomForOthers(t *testing.T) {
	h := start(t, valid("http", "url", "http://"+testkit.Address(t), "queue.max_len", "256"))
	h.steer(plugins.Stop)
	k, r := h.set.Get("s"), rowOf(t, "{}")
	for _, tenants := range [][2]string{{"a", "b"}, {"b", "a"}} {
		r.Tenant = tenants[0]
		for h.putRow(r) == nil {
		}
		if n := h.state().Queue; n != 128 || !k.Full(tenants[0]) || k.Full(tenants[1]) || k.Full("") {
			t.Errorf("tenant %s has queued %d rows, and the other is refused: %t", r.Tenant, n, k.Full(tenants[1]))
		}
		h.steer(plugins.Purge)
	}
}

func TestRecreatedSinkHasNewCounters(t *testing.T) {
	settings := valid("http", "url", "http://"+testkit.Address(t))
	h := start(t, settings)
	h.set.Get("s").queue.Sent.Add(3)
	h.set.Get("s").queue.Drop(1, errFull)
	testkit.Must(t, h.set.Apply(nil, h.set.env.Store.View()))
	testkit.Must(t, h.set.Apply(map[string]Settings{"s": settings}, h.set.env.Store.View()))
	if c := h.state(); c.Sent != 0 || c.Dropped != 0 {
		t.Errorf("got %+v", c)
	}
}

func TestFullQueue(t *testing.T) {
	h := start(t, valid("http", "url", "http://"+testkit.Address(t), "queue.max_len", "4"))
	h.steer(plugins.Stop)
	k := h.set.Get("s")
	h.putNumbers(0, 3)
	if problems := h.set.Health(); k.Full("") || len(problems) != 1 || !strings.Contains(problems[0].Message, "half full") {
		t.Errorf("got %+v", problems)
	}
	h.putNumbers(3, 4)
	if err := h.putRow(rowOf(t, "{}")); err == nil || !k.Full("") || h.state().Dropped != 1 {
		t.Errorf("got %v, %+v", err, h.state())
	}
	h.change(Settings{"when_full": "drop_oldest"})
	h.putNumbers(4, 6)
	if c := h.state(); k.Full("") || c.Queue != 4 || c.Dropped != 3 {
		t.Errorf("got %+v", c)
	}
	testkit.Must(t, h.set.Apply(nil, h.set.env.Store.View()))
	if c := h.set.Connectors(); len(c) != 1 || c[0].State != plugins.StateRemoved || c[0].Queue != 4 {
		t.Errorf("got %+v", c)
	}
	h.steer(plugins.Purge)
	if len(h.set.Connectors()) > 0 {
		t.Errorf("got %+v", h.set.Connectors())
	}
}

func startKafka(t *testing.T, options ...kfake.Opt) (*kfake.Cluster, string) {
	cluster, err := kfake.NewCluster(append(options, kfake.NumBrokers(2), kfake.SeedTopics(3, "rows"))...)
	testkit.Must(t, err)
	t.Cleanup(cluster.Close)
	return cluster, "kafka://" + strings.Join(cluster.ListenAddrs(), ",")
}

func TestKafka(t *testing.T) {
	cluster, url := startKafka(t)
	h := start(t, Settings{"type": "kafka", "url": url, "topic": "missing", "value": "${n}", "batch_size": "7"})
	h.putNumbers(0, 20)
	h.put(fmt.Sprintf(`{"n":"%s"}`, strings.Repeat("x", 2<<20)))
	h.putNumbers(20, 40)
	h.awaitOutage("UNKNOWN_TOPIC")
	cluster.ControlKey(kmsg.Produce.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		return nil, io.ErrUnexpectedEOF, true // closes the connection once
	})
	h.change(Settings{"topic": "rows"})
	h.wantDeadLetters("max_record_size")
	h.put(`{"n":40}`)

	reader, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.ConsumeTopics("rows"))
	testkit.Must(t, err)
	defer reader.Close()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	for n := 0; n <= 40; {
		fetches := reader.PollFetches(ctx)
		testkit.Must(t, fetches.Err())
		for _, r := range fetches.Records() {
			if string(r.Value) != fmt.Sprint(n) || string(r.Key) != "pump" || r.Headers[0].Key != idHeader {
				t.Fatalf("got %+v, want %d", r, n)
			}
			n++
		}
	}
}

// The topic's limit is below the sink's, so the broker rejects large batches of records that are all acceptable.
func TestKafkaKeepsOrderAfterRejectedBatches(t *testing.T) {
	cluster, url := startKafka(t, kfake.BrokerConfigs(map[string]string{"message.max.bytes": "20000"}))
	var largest, compression atomic.Int64
	cluster.ControlKey(kmsg.Produce.Int16(), func(q kmsg.Request) (kmsg.Response, error, bool) {
		var batch kmsg.RecordBatch
		if records := q.(*kmsg.ProduceRequest).Topics[0].Partitions[0].Records; batch.ReadFrom(records) == nil {
			largest.Store(max(largest.Load(), int64(len(records))))
			compression.Or(int64(batch.Attributes & 7))
		}
		return nil, nil, false
	})
	h := start(t, Settings{"type": "kafka", "url": url, "topic": "rows", "header.1": "number: ${n}", "max_record_size": "100KB"})
	h.steer(plugins.Stop)
	const rows, tooLarge = 300, 150
	for n := range rows {
		size := 800
		if n == tooLarge {
			size = 30000
		}
		h.put(fmt.Sprintf(`{"n":%d,"fill":"%s"}`, n, strings.Repeat("x", size)))
	}
	h.steer(plugins.Start)
	h.wantDeadLetters("MESSAGE_TOO_LARGE")
	if largest.Load() <= 30000 || largest.Load() > 100<<10 || compression.Load() != 0 {
		t.Errorf("the largest batch had %d bytes, and the compression was %d", largest.Load(), compression.Load())
	}
	reader, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.ConsumeTopics("rows"))
	testkit.Must(t, err)
	defer reader.Close()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	for n := 0; n < rows; {
		fetches := reader.PollFetches(ctx)
		testkit.Must(t, fetches.Err())
		for _, r := range fetches.Records() {
			if string(r.Headers[1].Value) != fmt.Sprint(n) || !r.Timestamp.Equal(rowOf(t, "{}").Time) {
				t.Fatalf("got %s at %v, want %d at the time of its message", r.Headers, r.Timestamp, n)
			}
			if n++; n == tooLarge {
				n++
			}
		}
	}
}

func TestKafkaLogin(t *testing.T) {
	_, url := startKafka(t, kfake.EnableSASL(), kfake.Superuser("SCRAM-SHA-256", "u", "hush"))
	h := start(t, Settings{"type": "kafka", "url": url, "topic": "rows", "username": "u", "password": "wrong", "sasl": "scram-sha-256"})
	if err := h.probe(); err == nil {
		t.Error("a wrong password passes the test")
	}
	h.put("{}")
	h.change(Settings{"password": "hush"})
	h.wantDeadLetters()
}
