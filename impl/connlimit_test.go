package impl

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// limitedServer serves a bench over loopback.
type limitedServer struct {
	*Limiter
	t       *testing.T
	address string
}

func (b *bench) serveLimited(t *testing.T, maxRequests, room int) limitedServer {
	l := NewLimiter(maxRequests, func() int { return room }, slog.New(slog.DiscardHandler))
	server := httptest.NewUnstartedServer(b.server.Handler(Dashboard))
	server.Listener = l.Listener(server.Listener)
	l.Attach(server.Config)
	server.Start()
	t.Cleanup(func() {
		server.Close()
		testkit.Eventually(t, "all connections are closed", func() bool { return l.Stats().Connections == 0 })
	})
	return limitedServer{l, t, server.Listener.Addr().String()}
}

func (s limitedServer) send(text string) net.Conn {
	c, err := net.Dial("tcp", s.address)
	testkit.Must(s.t, err)
	s.t.Cleanup(func() { c.Close() })
	testkit.Must(s.t, c.SetDeadline(time.Now().Add(testkit.Timeout)))
	_, err = io.WriteString(c, text)
	testkit.Must(s.t, err)
	return c
}

func (s limitedServer) get(path string) net.Conn {
	return s.send("GET " + path + " HTTP/1.1\r\nHost: x\r\n\r\n")
}

func (s limitedServer) want(c net.Conn, status int, text string) http.Header {
	s.t.Helper()
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	testkit.Must(s.t, err)
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != status || !strings.Contains(string(body), text) {
		s.t.Errorf("got %d %.200s, %v, want %d with %q", response.StatusCode, body, err, status, text)
	}
	return response.Header
}

func TestSurplusRequestsWaitOrGet503(t *testing.T) {
	const served, queued = 8, 20
	b := newBench(t)
	held, release := context.WithCancel(t.Context())
	b.server.o.Sync = func(context.Context) bool {
		<-held.Done()
		return true
	}
	operationsV4() // parsed before any request waits
	s := b.serveLimited(t, served, served+queued+minSpareConns)
	var callers []net.Conn
	for range served + queued {
		callers = append(callers, s.get("/api/v4/nodes"))
	}
	testkit.Eventually(t, "the queue is full", func() bool { return s.Stats().Waiting == queued })
	for _, api := range b.server.apis {
		if s.want(s.get(api.prefix+"/nodes"), 503, "too many requests").Get("Retry-After") == "" {
			t.Errorf("API %s sends no Retry-After", api.name)
		}
	}
	s.want(s.get("/api/lacewing/v1/nodes"), 503, `"code":"overloaded"`)
	for _, path := range []string{"/livez", "/readyz", "/readyz/changes", "/status", "/metrics"} {
		s.want(s.get(path), 200, "")
	}
	release()
	for _, c := range callers {
		s.want(c, 401, "")
	}
	if got := s.Stats(); got.Delayed != queued || got.Rejected != int64(len(b.server.apis)+1) || got.Evicted != 0 {
		t.Errorf("got %+v", got)
	}
}

func TestSilentConnectionsLockNobodyOut(t *testing.T) {
	b := newBench(t)
	for name, text := range map[string]string{
		"nothing":           "",
		"incomplete header": "GET / HTTP/1.1\r\nHost: x\r\nX: ",
		"missing body":      "POST /livez HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const limit = 1 + minSpareConns
			s := b.serveLimited(t, 1, 0)
			for range limit + 10 {
				s.send(text)
			}
			s.want(s.get("/api/v4/nodes"), 401, "")
			if got := s.Stats(); got.Evicted == 0 {
				t.Errorf("got %+v, want evictions", got)
			}
		})
	}
}

func TestNewConnectionHasTimeForItsRequest(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		l := NewLimiter(1, func() int { return 0 }, nil)
		conns := map[net.Conn]*limitedConn{}
		for range 1 + minSpareConns {
			l.makeRoom()
			conn, _ := net.Pipe()
			conns[conn] = l.add(conn)
		}
		if evicted, wait := l.makeRoom(); evicted != nil || wait != idleGrace {
			t.Fatalf("got %v and a wait of %v, want no eviction during the grace period", evicted, wait)
		}
		time.Sleep(idleGrace)
		evicted, _ := l.makeRoom()
		if isOpen, _ := conns[evicted].markBusy(); isOpen {
			t.Error("the request of an evicted connection would be carried out")
		}
	})
}

// TestUsefulAnswersUnderOverload simulates callers of a listener that can serve 1,000 requests per second. As with a POST,
// the listener learns only afterward that a caller has given up.
func TestUsefulAnswersUnderOverload(t *testing.T) {
	const places, work, seconds = 100, 100 * time.Millisecond, 30
	for _, timeout := range []time.Duration{time.Second, time.Minute} {
		testkit.Bubble(t, func(t *testing.T) {
			l := NewLimiter(places, func() int { return 1 << 20 }, slog.New(slog.DiscardHandler))
			l.makeRoom()
			r := httptest.NewRequest("POST", "/", nil)
			var mu sync.Mutex
			var callers sync.WaitGroup
			useful, end := 0, time.Now().Add(seconds*time.Second)
			for range 14 * places {
				callers.Go(func() {
					for time.Now().Before(end) {
						ctx, cancel := context.WithTimeout(t.Context(), timeout)
						if turn := l.awaitTurn(r); turn != nil {
							time.Sleep(work)
							l.endTurn(ctx, turn)
							mu.Lock()
							if ctx.Err() == nil && time.Now().Before(end) {
								useful++
							}
							mu.Unlock()
						}
						cancel()
					}
				})
			}
			callers.Wait()
			if rejected := l.Stats().Rejected; useful < 900*seconds || (rejected > 0) != (timeout < maxQueueWait) || l.serving != 0 {
				t.Errorf("timeout %v: got %d useful answers per second, %d rejections and %d places in use", timeout, useful/seconds, rejected, l.serving)
			}
		})
	}
}
