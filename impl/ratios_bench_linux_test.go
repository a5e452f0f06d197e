package impl

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// repeater returns a function that sends one request over loopback, with as little work for the client as possible.
func repeater(b *testing.B, h http.Handler, method, path, body string) func() {
	server := httptest.NewServer(h)
	b.Cleanup(server.Close)
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	testkit.Must(b, err)
	b.Cleanup(func() { _ = conn.Close() })
	r, err := http.NewRequest(method, server.URL+path, strings.NewReader(body))
	testkit.Must(b, err)
	r.SetBasicAuth("admin", "public")
	r.Header.Set("Content-Type", "application/json")
	var request bytes.Buffer
	testkit.Must(b, r.Write(&request))
	responses := bufio.NewReader(conn)
	return func() {
		_, err := conn.Write(request.Bytes())
		testkit.Must(b, err)
		response, err := http.ReadResponse(responses, nil)
		testkit.Must(b, err)
		if response.StatusCode >= 300 {
			text, _ := io.ReadAll(response.Body)
			b.Fatalf("%s: %s %s", path, response.Status, text)
		}
		_, _ = io.Copy(io.Discard, response.Body)
	}
}

// compareCPU runs two functions in turns, and reports the CPU time of the process for each, and their ratio.
func compareCPU(b *testing.B, measured, reference func()) {
	const calls = 20
	now := func() time.Duration {
		var usage syscall.Rusage
		testkit.Must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	measured() // the first call loads the API's document
	reference()
	var used [2]time.Duration
	for b.Loop() {
		for i, f := range []func(){measured, reference} {
			start := now()
			for range calls {
				f()
			}
			used[i] += now() - start
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(used[0].Microseconds())/float64(b.N*calls), "cpu-us")
	b.ReportMetric(float64(used[0])/float64(used[1]), "ratio")
}

// newFleet returns a node whose devices have a username and two subscriptions each. 15% of them are connected.
func newFleet(b *testing.B, devices int) *bench {
	s := newBench(b)
	l, batch := s.crowd(b, 0, 0), s.engine.NewBatch()
	for i := range devices {
		c, err := l.Accept(engine.ConnInfo{}, sink{})
		testkit.Must(b, err)
		hello := &packet.Connect{Version: packet.V311, ClientID: fmt.Sprint("dev-", i), Username: fmt.Sprint("user-", i), HasUsername: true}
		subscribe := &packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: fmt.Sprintf("dev/%d/cmd", i)}, {Filter: "firmware/all"}}}
		c.Feed(batch, subscribe.Append(hello.Append(nil, packet.V311), packet.V311))
		if batch.Flush(); i%100 >= 15 {
			c.Closed(batch, nil)
		}
	}
	if _, total := s.engine.Subscriptions(0, 0); total != 2*devices {
		b.Fatalf("got %d subscriptions, want %d", total, 2*devices)
	}
	return s
}

// BenchmarkRatioOfSearches compares 100,000 sessions with 1,000. The ratio must be at most 2, or 100 for a filter that all share.
func BenchmarkRatioOfSearches(b *testing.B) {
	large, small := newFleet(b, 100_000), newFleet(b, 1000)
	for _, path := range []string{
		"/api/v5/clients?username=user-600", "/api/v4/clients/username/user-600", "/api/lacewing/v1/clients?username=user-600",
		"/api/v5/clients?conn_state=connected&limit=100", "/api/v5/clients?conn_state=disconnected&limit=100",
		"/api/v5/subscriptions?topic=dev/600/cmd", "/api/v5/subscriptions?topic=firmware/all&limit=100",
		"/api/lacewing/v1/subscriptions?topic=firmware/all&limit=1",
	} {
		b.Run(path, func(b *testing.B) {
			compareCPU(b, repeater(b, large.server.Handler(Dashboard), "GET", path, ""), repeater(b, small.server.Handler(Dashboard), "GET", path, ""))
		})
	}
	b.Run("rules of one user", func(b *testing.B) {
		revise := func(s *bench) func() {
			rules := acl.DefaultOfEMQ()
			return func() {
				testkit.Must(b, s.engine.ReviseUsers(b.Context(), rules, []string{"user-600"}, func(string) bool { return true }))
			}
		}
		compareCPU(b, revise(large), revise(small))
	})
}

// BenchmarkRatioOfPublishing compares publishing with a bare handler that only decodes the body. The ratio should be at most 2.5.
func BenchmarkRatioOfPublishing(b *testing.B) {
	type message struct {
		Topic   string `json:"topic"`
		Payload string `json:"payload"`
		QoS     int    `json:"qos"`
	}
	bare := echo.New()
	bare.POST("/one", func(c echo.Context) error { return respondUnless(c, c.Bind(new(message))) })
	bare.POST("/many", func(c echo.Context) error { return respondUnless(c, c.Bind(new([]message))) })
	encode := func(size int) string {
		text, _ := json.Marshal(message{Topic: "site/0/device/0/0", Payload: strings.Repeat(`{"t":1798282402,"v":0.37}`, size/25)})
		return string(text)
	}
	one, many := encode(10_000), "["+strings.Repeat(encode(200)+",", 99)+encode(200)+"]"
	s := newBench(b)
	s.enter(b, s.crowd(b, 0, 0), s.engine.NewBatch(), "subscriber", packet.Subscription{Filter: "site/#"})
	for _, c := range [][3]string{
		{"/api/v3/mqtt/publish", "/one", one}, {"/api/v4/mqtt/publish", "/one", one}, {"/api/v5/publish", "/one", one}, {"/api/lacewing/v1/publish", "/one", one},
		{"/api/v4/mqtt/publish_batch", "/many", many}, {"/api/v5/publish/bulk", "/many", many},
	} {
		b.Run(c[0], func(b *testing.B) {
			compareCPU(b, repeater(b, s.server.Handler(Dashboard), "POST", c[0], c[2]), repeater(b, bare, "POST", c[1], c[2]))
		})
	}
}

func respondUnless(c echo.Context, err error) error {
	if err != nil {
		return err
	}
	return c.JSON(http.StatusOK, map[string]int{"code": 0})
}
