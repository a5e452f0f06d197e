package sink

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

func (h *harness) wantFailedProbe(cause string) {
	h.t.Helper()
	testkit.Retry(h.t, func() error { // a short timeout can expire first on a busy machine
		err := h.probe()
		if err == nil {
			return testkit.Final(fmt.Errorf("the test of the sink passes, want %q", cause))
		}
		if !strings.Contains(err.Error(), cause) {
			return fmt.Errorf("the test of the sink gives %v, want %q", err, cause)
		}
		return nil
	})
}

// wantCause queues a row, and checks that the sink's state and its test both say why it cannot be written.
func (h *harness) wantCause(cause string) {
	h.t.Helper()
	h.put(`{"n":1}`)
	h.awaitOutage(cause)
	h.wantFailedProbe(cause)
}

// misadvertised is a listener that claims another address.
type misadvertised struct {
	net.Listener
	address net.Addr
}

func (l misadvertised) Addr() net.Addr { return l.address }

func TestKafkaNamesTheCause(t *testing.T) {
	open := func(t *testing.T, url string) *harness {
		t.Parallel()
		return start(t, Settings{"type": "kafka", "url": url, "topic": "rows", "timeout": "1s"})
	}
	t.Run("healthy", func(t *testing.T) {
		_, url := startKafka(t)
		testkit.Retry(t, open(t, url).probe)
	})
	t.Run("advertised address", func(t *testing.T) {
		closed := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: testkit.Port(t)}
		var seed string
		startKafka(t, kfake.ListenFn(func(network, _ string) (net.Listener, error) {
			seed = testkit.Address(t)
			l, err := net.Listen(network, seed)
			return misadvertised{l, closed}, err
		}))
		h := open(t, "kafka://"+seed)
		h.wantFailedProbe("advertises as " + closed.String())
		h.wantCause("advertises as " + closed.String())
	})
	t.Run("producer ID", func(t *testing.T) {
		cluster, url := startKafka(t)
		cluster.ControlKey(kmsg.InitProducerID.Int16(), func(q kmsg.Request) (kmsg.Response, error, bool) {
			cluster.KeepControl()
			response := q.ResponseKind().(*kmsg.InitProducerIDResponse)
			response.ErrorCode = kerr.ClusterAuthorizationFailed.Code
			return response, nil, true
		})
		h := open(t, url)
		h.wantFailedProbe("CLUSTER_AUTHORIZATION_FAILED")
		h.wantCause("CLUSTER_AUTHORIZATION_FAILED")
	})
	t.Run("too few replicas", func(t *testing.T) {
		_, url := startKafka(t, kfake.BrokerConfigs(map[string]string{minReplicasKey: "3"}))
		open(t, url).wantFailedProbe(minReplicasKey + " is 3")
	})
	for _, refusal := range []*kerr.Error{kerr.NotEnoughReplicas, kerr.NotEnoughReplicasAfterAppend, kerr.KafkaStorageError} {
		t.Run(refusal.Message, func(t *testing.T) {
			cluster, url := startKafka(t)
			cluster.ControlKey(kmsg.Produce.Int16(), func(q kmsg.Request) (kmsg.Response, error, bool) {
				cluster.KeepControl()
				topic, partition := q.(*kmsg.ProduceRequest).Topics[0], kmsg.NewProduceResponseTopicPartition()
				partition.Partition, partition.ErrorCode = topic.Partitions[0].Partition, refusal.Code
				response := q.ResponseKind().(*kmsg.ProduceResponse)
				response.Topics = []kmsg.ProduceResponseTopic{{Topic: topic.Topic, TopicID: topic.TopicID, Partitions: []kmsg.ProduceResponseTopicPartition{partition}}}
				return response, nil, true
			})
			open(t, url).wantCause(refusal.Message)
		})
	}
}

func TestHTTPServersGiveTheirReason(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if q.ContentLength == 0 {
			w.WriteHeader(http.StatusNoContent)
			return
		}
		http.Error(w, "no space left", http.StatusServiceUnavailable)
	}))
	t.Cleanup(server.Close)
	start(t, valid("http", "url", server.URL)).wantCause("no space left")
	start(t, valid("influxdb", "url", server.URL+"/write?db=d", "line", "m n=${n}")).wantCause("no space left")
}

func TestInfluxDBRetentionErrors(t *testing.T) {
	for status, format := range map[int]string{
		400: `{"error":"partial write: points beyond retention policy dropped=%d"}`,
		422: `{"message":"failure writing points to database: partial write: dropped %d points outside retention policy of duration 1h0m0s - oldest point m"}`,
	} {
		var requests atomic.Int64
		var stored sync.Map
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			requests.Add(1)
			body, _ := io.ReadAll(q.Body) // the test counts the points
			expired := 0
			for line := range strings.Lines(string(body)) {
				if strings.HasSuffix(line, " 5000000000\n") {
					expired++
				} else {
					stored.Store(line, true)
				}
			}
			if expired == 0 {
				w.WriteHeader(http.StatusNoContent)
				return
			}
			http.Error(w, fmt.Sprintf(format, expired), status)
		}))
		t.Cleanup(server.Close)
		h := start(t, valid("influxdb", "url", server.URL+"/write?db=d", "line", "m n=${n} ${at}"))
		h.put(`{"n":0,"at":5}`)
		h.wantDeadLetters("retention policy")
		h.steer(plugins.Stop)
		for i := range 99 {
			h.putNumbers(50*i, 50*(i+1))
			h.put(`{"n":0,"at":5}`)
		}
		h.steer(plugins.Start)
		h.wantDeadLetters(slices.Repeat([]string{"retention policy"}, 100)...)
		points := 0
		for range stored.Range {
			points++
		}
		t.Logf("status %d: %d requests", status, requests.Load())
		if points != 99*50 || requests.Load() > 40 {
			t.Errorf("status %d: got %d points with %d requests", status, points, requests.Load())
		}
	}
}
