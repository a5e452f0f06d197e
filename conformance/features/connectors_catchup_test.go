package features

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The traffic of TestCatchUp. Each payload is one row: "good" or "bad", and a number.
const (
	backlogRows, liveRows = 500, 100
	badEvery              = 50
)

var rowText = regexp.MustCompile(`(good|bad)\d+`)

// A behavior is a way in which a receiver holds up a connector, although it is fast enough for the traffic.
type behavior struct {
	rate     float64       // the rows per second that it accepts, or 0
	latency  time.Duration // of each answer
	rejected bool          // it rejects the bad rows
	spacing  time.Duration // the least time between two accepted requests, even empty ones
}

// A verdict is what a receiver makes of a request.
type verdict int

const (
	accepted verdict = iota
	overLimit
	hasBadRow
)

// model is the state of a simulated receiver. It does not depend on the protocol.
type model struct {
	behavior
	burst float64

	mu       sync.Mutex
	tokens   float64
	filledAt time.Time
	passedAt time.Time // when a request last kept the spacing
	stored   map[string]bool
	requests int
}

// judge handles a request. With partial, the good rows are stored even if there are bad ones.
func (m *model) judge(request []byte, partial bool) verdict {
	rows := rowText.FindAllString(string(request), -1)
	time.Sleep(m.latency)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.requests++
	if time.Since(m.passedAt) < m.spacing {
		return overLimit
	}
	m.passedAt = time.Now()
	if m.rate > 0 {
		now := time.Now()
		m.tokens, m.filledAt = min(m.tokens+m.rate*now.Sub(m.filledAt).Seconds(), m.burst), now
		if m.tokens < float64(len(rows)) {
			return overLimit
		}
		m.tokens -= float64(len(rows))
	}
	v := accepted
	if good := slices.DeleteFunc(slices.Clone(rows), isBad); m.rejected && len(good) < len(rows) {
		if v, rows = hasBadRow, good; !partial {
			return v
		}
	}
	for _, row := range rows {
		m.stored[row] = true
	}
	return v
}

func isBad(row string) bool { return strings.HasPrefix(row, "bad") }

func (m *model) count() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.stored)
}

// A connectorKind is a connector with its receiver.
type connectorKind struct {
	name    string
	batches bool
	// open starts the receiver. It returns the node's settings, and a function that counts the stored rows.
	open func(*testing.T, *model) (settings []string, stored func() int)
}

func sinkSettings(keys ...string) []string {
	settings := []string{`rule.r.sql=SELECT payload AS v FROM "t/#"`, "rule.r.sink=s"}
	for _, k := range keys {
		settings = append(settings, "sink.s."+k)
	}
	return settings
}

// mqttKind has a remote broker that reacts in the given ways.
func mqttKind(name string, v packet.Version, limited, bad reaction, settings func(address string) []string) connectorKind {
	return connectorKind{name, false, func(t *testing.T, m *model) ([]string, func() int) {
		return settings(newStrictBroker(t, v, func(p *packet.Publish) reaction {
			return map[verdict]reaction{overLimit: limited, hasBadRow: bad}[m.judge(p.Payload, false)]
		}).address), m.count
	}}
}

func bridgeTo(version string) func(string) []string {
	return func(address string) []string {
		return []string{"bridge.far.address=" + address, "bridge.far.proto_ver=" + version, "bridge.far.forwards=t/#"}
	}
}

// httpKind has a receiver that answers with the given statuses.
func httpKind(name string, batches bool, limited, bad int, settings func(url string) []string) connectorKind {
	return connectorKind{name, batches, func(t *testing.T, m *model) ([]string, func() int) {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			body, _ := io.ReadAll(q.Body) // the test misses the rows of a broken request
			w.WriteHeader(map[verdict]int{accepted: http.StatusNoContent, overLimit: limited, hasBadRow: bad}[m.judge(body, false)])
		}))
		t.Cleanup(server.Close)
		return settings(server.URL), m.count
	}}
}

func hookTo(batch string) func(string) []string {
	return func(url string) []string {
		return []string{"plugins.loaded=emqx_web_hook", "web.hook.api.url=" + url, "web.hook." + published, "web.hook.batch_size=" + batch}
	}
}

// openInfluxDB3 starts a server that stores the good lines of a request, and lists the others.
func openInfluxDB3(t *testing.T, m *model) ([]string, func() int) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		body, _ := io.ReadAll(q.Body) // the test misses the rows of a broken request
		switch m.judge(body, true) {
		case accepted:
			w.WriteHeader(http.StatusNoContent)
		case overLimit:
			w.WriteHeader(http.StatusTooManyRequests)
		case hasBadRow:
			var lines []any
			for i, row := range rowText.FindAllString(string(body), -1) {
				if isBad(row) {
					lines = append(lines, map[string]any{"line_number": i + 1, "error_message": "invalid column type"})
				}
			}
			w.WriteHeader(http.StatusBadRequest)
			_ = json.NewEncoder(w).Encode(map[string]any{"error": "partial write of line protocol occurred", "data": lines}) // the sink sends the rows again
		}
	}))
	t.Cleanup(server.Close)
	return sinkSettings("type=influxdb", "url="+server.URL+"/api/v3/write_lp?db=x", `line=m v="${v}"`), m.count
}

// openKafka starts a broker that enforces its quota as Kafka does, by delaying the client.
func openKafka(t *testing.T, m *model) ([]string, func() int) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "rows"))
	testkit.Must(t, err)
	t.Cleanup(cluster.Close)
	rate := m.rate
	m.rate = 0
	cluster.ControlKey(kmsg.Produce.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		q := request.(*kmsg.ProduceRequest)
		records, partition := q.Topics[0].Partitions[0].Records, kmsg.NewProduceResponseTopicPartition()
		if m.judge(records, false) == hasBadRow {
			partition.ErrorCode = kerr.InvalidRecord.Code
		}
		a := q.ResponseKind().(*kmsg.ProduceResponse)
		a.Topics = []kmsg.ProduceResponseTopic{{Topic: q.Topics[0].Topic, TopicID: q.Topics[0].TopicID, Partitions: []kmsg.ProduceResponseTopicPartition{partition}}}
		if rate > 0 {
			a.ThrottleMillis = int32(1000 * float64(len(rowText.FindAll(records, -1))) / rate)
		}
		return a, nil, true
	})
	return sinkSettings("type=kafka", "url=kafka://"+cluster.ListenAddrs()[0], "topic=rows"), m.count
}

// connectorKinds has every type of connector. The integration tier adds the databases.
var connectorKinds = []connectorKind{
	mqttKind("bridge, reason codes", packet.V5, reaction{code: packet.QuotaExceeded}, reaction{code: packet.NotAuthorized}, bridgeTo("mqttv5")),
	mqttKind("bridge, DISCONNECT", packet.V5, reaction{disconnect: true, code: packet.MessageRateTooHigh}, reaction{disconnect: true, code: packet.NotAuthorized}, bridgeTo("mqttv5")),
	mqttKind("bridge, hang-up", packet.V311, reaction{hangUp: true}, reaction{hangUp: true}, bridgeTo("mqttv4")),
	mqttKind("MQTT sink", packet.V5, reaction{code: packet.QuotaExceeded}, reaction{code: packet.PayloadFormatInvalid}, func(address string) []string {
		return sinkSettings("type=mqtt", "url=mqtt://"+address, "topic=up", "qos=2")
	}),
	httpKind("web hook", false, http.StatusTooManyRequests, http.StatusBadRequest, hookTo("1")),
	httpKind("web hook, batches", true, http.StatusTooManyRequests, http.StatusInternalServerError, hookTo("25")),
	httpKind("HTTP sink", false, http.StatusServiceUnavailable, http.StatusInternalServerError, func(url string) []string {
		return sinkSettings("type=http", "url="+url)
	}),
	httpKind("InfluxDB, no explanation", true, http.StatusTooManyRequests, http.StatusBadRequest, func(url string) []string {
		return sinkSettings("type=influxdb", "url="+url+"/write?db=x", `line=m v="${v}"`)
	}),
	{"InfluxDB 3", true, openInfluxDB3},
	{"Kafka", true, openKafka},
}

// TestCatchUp checks that every connector works off a backlog while more rows arrive. The connectors have their default
// pauses, so one that treats such a receiver as unavailable takes many minutes.
func TestCatchUp(t *testing.T) {
	for _, kind := range connectorKinds {
		slow, burst := 2*time.Millisecond, 50.0
		if kind.batches {
			slow = 600 * time.Millisecond
		} else if !strings.HasPrefix(kind.name, "bridge,") || strings.HasSuffix(kind.name, "codes") {
			burst = 1 // too small only for a broker that disconnects
		}
		behaviors := map[string]behavior{"rate limit": {rate: 500}, "slow answers": {latency: slow}, "bad rows": {rejected: true}}
		if kind.name == "InfluxDB 3" { // it always waits for the next flush of its log
			behaviors["bad rows"] = behavior{latency: slow, rejected: true}
		}
		if strings.HasPrefix(kind.name, "InfluxDB") { // behind nginx's limit_req without a burst
			behaviors["request limit"] = behavior{spacing: 200 * time.Millisecond}
		}
		for name, how := range behaviors {
			t.Run(kind.name+"/"+name, func(t *testing.T) {
				t.Parallel()
				m := &model{behavior: how, burst: burst, stored: map[string]bool{}}
				settings, stored := kind.open(t, m)
				var rows, bad []string
				for i := range backlogRows + liveRows {
					if rows = append(rows, fmt.Sprint("good", i)); how.rejected && i < backlogRows && i%badEvery == badEvery/2 {
						rows[i] = fmt.Sprint("bad", i)
						bad = append(bad, rows[i])
					}
				}
				b := start(t, append(settings, "log.level=critical")...)
				b.act(api.ActionStop, "")
				pump := connect(t, b.Address(), "pump")
				publishAll(t, pump, "t/x", rows[:backlogRows])
				b.act(api.ActionStart, "")
				pump.Say("t/x", 1, rows[backlogRows:]...)
				testkit.Within(t, 45*time.Second, "the queue is empty", func() bool { return b.pollRow().Queue == 0 })
				b.wantDeadLetters(bad...)
				b.await(api.ConnectorRunning)
				if got, dropped := stored(), b.row().Dropped; got != len(rows)-len(bad) || dropped != 0 {
					t.Errorf("%d rows are stored and %d dropped, want %d stored", got, dropped, len(rows)-len(bad))
				}
				m.mu.Lock()
				defer m.mu.Unlock()
				if m.requests > 5*len(rows) {
					t.Errorf("the receiver got %d requests for %d rows", m.requests, len(rows))
				}
			})
		}
	}
}

// TestMaxRate checks the limit that a broker needs if it discards messages in silence. A lost connection must not cost the
// QoS 0 messages that wait for their time.
func TestMaxRate(t *testing.T) {
	const rate, rows = 200, 200
	for name, settings := range map[string]func(string) []string{
		"bridge": func(address string) []string {
			return bridge(address, "proto_ver=mqttv5", "forwards=t/#", fmt.Sprint("max_rate=", rate))
		},
		"sink": func(address string) []string {
			return sinkSettings("type=mqtt", "url=mqtt://"+address, "topic=up", "payload=${v}", "qos=0", fmt.Sprint("max_rate=", rate))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			far := newStrictBroker(t, packet.V5, func(p *packet.Publish) reaction { return reaction{hangUp: string(p.Payload) == "0"} })
			b := start(t, settings(far.address)...)
			b.act(api.ActionStop, "")
			pump := connect(t, b.Address(), "pump")
			pump.Say("t/x", 0, numbers(0, rows)...)
			testkit.Eventually(t, "the messages are queued", func() bool { return b.row().Queue == rows })
			began := time.Now()
			b.act(api.ActionStart, "")
			testkit.Eventually(t, "the last message arrives", func() bool { return slices.Contains(far.await(0), fmt.Sprint(rows-1)) })
			if took := time.Since(began); took < 900*time.Millisecond*rows/rate {
				t.Errorf("%d messages took only %v", rows, took)
			}
		})
	}
}

// TestQuotaOutage checks that a quota that does not recover is reported, and that the order survives it.
func TestQuotaOutage(t *testing.T) {
	t.Parallel()
	far := newStrictBroker(t, packet.V5, func(*packet.Publish) reaction { return reaction{code: packet.QuotaExceeded} })
	b := startStoppedBridge(t, far.address, packet.V5)
	connect(t, b.Address(), "pump").Say("t/x", 2, numbers(0, 30)...)
	b.act(api.ActionStart, "")
	b.awaitAlarm("bridge.far.max_rate")
	b.await(api.ConnectorAway)
	far.mu.Lock()
	far.judge = nil
	far.mu.Unlock()
	far.want(numbers(0, 30)...)
	b.wantDeadLetters()
	b.await(api.ConnectorRunning)
}

// TestWebHookBatchesShrink checks a receiver that is fast enough, but not for a whole batch within the timeout.
func TestWebHookBatchesShrink(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	r := newReceiver(t, httptest.NewServer, func(body string) int {
		if strings.Count(body, `"action"`) > 10 {
			<-release
			return http.StatusServiceUnavailable
		}
		return http.StatusOK
	})
	defer close(release)
	b := start(t, r.hook(published, "batch_size=40", "timeout=500ms", "retry.max_pause=1h")...)
	b.act(api.ActionStop, "")
	connect(t, b.Address(), "pump").Say("t", 1, numbers(0, 80)...)
	b.act(api.ActionStart, "")
	b.wantDeadLetters()
}

// TestFullTopic checks a remote broker whose quota is exhausted for one topic only.
func TestFullTopic(t *testing.T) {
	sink := func(address string) []string {
		return []string{
			`rule.r.sql=SELECT payload AS v, topic FROM "t/#"`, "rule.r.sink=s",
			"sink.s.type=mqtt", "sink.s.url=mqtt://" + address, "sink.s.topic=${topic}", "sink.s.payload=${v}",
		}
	}
	for name, c := range map[string]struct {
		settings            func(string) []string
		disconnect, stopped bool
	}{
		"bridge":             {settings: bridgeTo("mqttv5")},
		"bridge, DISCONNECT": {settings: bridgeTo("mqttv5"), disconnect: true},
		"bridge, stopped":    {settings: bridgeTo("mqttv5"), stopped: true},
		"sink":               {settings: sink},
		"sink, stopped":      {settings: sink, stopped: true},
	} {
		for _, recovers := range []bool{false, true} {
			if recovers && c.stopped {
				continue
			}
			t.Run(fmt.Sprintf("%s/recovers=%t", name, recovers), func(t *testing.T) {
				t.Parallel()
				var room atomic.Bool
				far := newStrictBroker(t, packet.V5, func(p *packet.Publish) (r reaction) {
					if string(p.Payload) == "first" && !room.Load() {
						r = reaction{code: packet.QuotaExceeded, disconnect: c.disconnect}
					}
					return r
				})
				b := start(t, c.settings(far.address)...)
				b.await(api.ConnectorRunning)
				pump := connect(t, b.Address(), "pump")
				pump.Say("t/full", 1, "first")
				b.awaitAlarm(`on the topic "t/full"`)
				behind, others := numbers(100, 150), numbers(0, 50)
				pump.Say("t/full", 1, behind...)
				pump.Say("t/other", 1, others...)
				far.want(others...)
				testkit.Eventually(t, "only the full topic is queued", func() bool { return b.row().Queue == 1+len(behind) })
				if recovers {
					room.Store(true)
					far.want(slices.Concat(others, []string{"first"}, behind)...)
					b.wantDeadLetters()
					return
				}
				if c.stopped {
					b.act(api.ActionStop, "")
					b.await(api.ConnectorStopped)
				}
				b.act(api.ActionSkip, "")
				b.act(api.ActionStart, "")
				far.want(slices.Concat(others, behind)...)
				b.wantDeadLetters("first")
			})
		}
	}
}

// TestRetriesFollowRateLimit checks that a low limit does not cause a flood of rejected requests.
func TestRetriesFollowRateLimit(t *testing.T) {
	t.Parallel()
	const rows = 30
	m := &model{spacing: 200 * time.Millisecond, stored: map[string]bool{}}
	settings, _ := httpKind("", false, http.StatusTooManyRequests, 0, func(url string) []string { return sinkSettings("type=http", "url="+url) }).open(t, m)
	b := start(t, settings...)
	pump := connect(t, b.Address(), "pump")
	for i := range rows {
		pump.Say("t/x", 1, fmt.Sprint("good", i))
	}
	testkit.Within(t, 45*time.Second, "the rows are stored", func() bool { return m.count() == rows })
	m.mu.Lock()
	defer m.mu.Unlock()
	if t.Logf("%d requests for %d rows", m.requests, rows); m.requests > 6*rows {
		t.Error("the receiver got too many requests")
	}
}

// TestOutageReports checks that an alert follows the error in readable words, and that waiting rows have a size.
func TestOutageReports(t *testing.T) {
	for name, settings := range map[string]func(string) []string{
		"web hook":  hookTo("1"),
		"HTTP sink": func(url string) []string { return sinkSettings("type=http", "url="+url) },
		"InfluxDB": func(url string) []string {
			return sinkSettings("type=influxdb", "url="+url+"/write?db=x", `line=m v="${v}"`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var status atomic.Int64
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
				_, _ = io.Copy(io.Discard, q.Body) // unread data would reset the connection
				if status.Load() == 0 {
					panic(http.ErrAbortHandler)
				}
				w.WriteHeader(int(status.Load()))
				fmt.Fprint(w, "<html><body>nginx</body></html>")
			}))
			t.Cleanup(server.Close)
			b := start(t, settings(server.URL)...)
			connect(t, b.Address(), "pump").Say("t/x", 1, strings.Repeat("x", 1000))
			b.awaitAlarm("closed the connection without a response")
			status.Store(http.StatusTooManyRequests)
			b.awaitAlarm("answered 429")
			if alarms := fmt.Sprint(b.Engine().Alarms().List()); strings.Contains(alarms, "<html>") {
				t.Errorf("got the alarms %s", alarms)
			}
			if size := b.row().QueueBytes; size < 1000 || size >= 3000 { // a sink stores the input too
				t.Errorf("one row of 1000 bytes has the size %d", size)
			}
		})
	}
}

// TestStopCountsQoS0 checks that every message of a stopped bridge is sent, queued or counted as dropped.
func TestStopCountsQoS0(t *testing.T) {
	t.Parallel()
	const rows = 1500 // more than the buffers hold
	far := newStrictBroker(t, packet.V5, func(*packet.Publish) reaction { return reaction{} })
	b := startStoppedBridge(t, far.address, packet.V5, "max_rate=5")
	pump := connect(t, b.Address(), "pump")
	pump.Say("t/x", 0, slices.Repeat([]string{strings.Repeat("x", 1000)}, rows/3)...)
	pump.Say("t/x", 1, "a", "b")
	pump.Say("t/x", 0, slices.Repeat([]string{strings.Repeat("x", 1000)}, rows-rows/3-2)...)
	testkit.Eventually(t, "the messages are queued", func() bool { return b.row().Queue == rows })
	b.act(api.ActionStart, "")
	far.awaitAttempts(2)
	b.act(api.ActionStop, "")
	b.await(api.ConnectorStopped)
	testkit.Eventually(t, "every message is accounted for", func() bool {
		c := b.row()
		return c.Queue > 2 && c.Sent+c.Dropped+int64(c.Queue) == rows
	})
}

func TestDeadLettersHalfFull(t *testing.T) {
	t.Parallel()
	r := newReceiver(t, httptest.NewServer, func(string) int { return http.StatusBadRequest })
	b := start(t, r.hook(published, "dead_letters.max_len=4")...)
	pump := connect(t, b.Address(), "pump")
	pump.Say("t", 1, "a", "b", "c")
	b.awaitAlarm("are more than half full")
	pump.Say("t", 1, "d")
	b.awaitAlarm("are full ")
}
