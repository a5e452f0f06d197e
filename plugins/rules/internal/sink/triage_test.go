package sink

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/httpsender"
)

// pointServer is a write endpoint that accepts a request as a whole, unless answer returns a status for it.
type pointServer struct {
	url    string
	mu     sync.Mutex
	points []string // the fields of the accepted points
}

func startPointServer(t *testing.T, answer func(body string) int) *pointServer {
	s := new(pointServer)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		body, _ := io.ReadAll(q.Body) // the test compares it
		if status := answer(string(body)); status != 0 && len(body) > 0 {
			http.Error(w, "cannot take "+string(body), status)
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		for line := range strings.Lines(string(body)) {
			s.points = append(s.points, strings.Fields(line)[1])
		}
		w.WriteHeader(http.StatusNoContent)
	}))
	t.Cleanup(server.Close)
	s.url = server.URL + "/write?db=x"
	return s
}

func (s *pointServer) want(t *testing.T, points ...string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(s.points, points) {
		t.Errorf("got %q, want %q", s.points, points)
	}
}

// rejecting answers with status to a request that has a string.
func rejecting(status int) func(string) int {
	return func(body string) int {
		if strings.Contains(body, `"`) {
			return status
		}
		return 0
	}
}

func TestRowIsBlamedIfOthersAreAccepted(t *testing.T) {
	for _, status := range []int{http.StatusBadRequest, http.StatusInternalServerError} {
		server := startPointServer(t, rejecting(status))
		h := start(t, Settings{"type": "influxdb", "url": server.url, "line": "m n=${n}"})
		h.put(`{"n":1}`, `{"n":"secret"}`)
		testkit.Eventually(t, "the waiting row is reported", func() bool { return len(h.set.Health()) > 0 })
		if c, alert := h.state(), fmt.Sprint(h.set.Health()); c.Queue != 1 || c.DeadLetters != 0 || strings.Contains(alert, "secret") {
			t.Errorf("got %+v and the alert %s", c, alert)
		}
		for range 39 {
			h.put(`{"n":"secret"}`)
		}
		h.putNumbers(2, 4)
		h.wantDeadLetters(slices.Repeat([]string{"secret"}, 40)...)
		server.want(t, "n=1", "n=2", "n=3")
		if log := h.log.String(); !strings.Contains(log, fmt.Sprint("answered ", status)) || strings.Contains(log, "secret") {
			t.Errorf("got the log %s", log)
		}
	}
}

func TestRowsWaitWhileAllAreRejected(t *testing.T) {
	broken := startPointServer(t, func(string) int { return http.StatusBadRequest })
	h := start(t, Settings{"type": "influxdb", "url": broken.url, "line": "m n=${n}"})
	h.putNumbers(0, 5)
	h.awaitOutage("400")
	if !h.state().Blocked {
		t.Error("the sink does not offer to skip a row")
	}
	if got := h.set.Health()[0].Message; !strings.Contains(got, "is blocked by rows") {
		t.Errorf("got the alert %q for a server that answers", got)
	}
	h.steer(plugins.Skip)
	// If the first server recovered, it could accept a request that the sink has abandoned and sends again.
	server := startPointServer(t, func(string) int { return 0 })
	h.change(Settings{"url": server.url})
	h.wantDeadLetters("skipped by an operator: the server answered 400")
	server.want(t, "n=1", "n=2", "n=3", "n=4")
}

func TestFullDeadLettersDropNothing(t *testing.T) {
	server := startPointServer(t, rejecting(http.StatusBadRequest))
	for kind, more := range map[string]Settings{"influxdb": {"line": "m n=${n}"}, "http": {"body": "m n=${n}", "timeout": "1s"}} {
		h := start(t, Settings{"type": "http", "url": server.url, "dead_letters.max_len": "2"})
		more["type"] = kind
		h.change(more)
		h.put(`{"n":"\"a"}`, `{"n":"\"b"}`, `{"n":"\"c"}`, `{"n":1}`)
		h.awaitOutage("dead letters are full")
		if c := h.state(); c.DeadLetters != 2 || c.Dropped != 0 || c.Queue == 0 {
			t.Errorf("%s: got %+v", kind, c)
		}
		h.change(Settings{"when_full": "drop_oldest"})
		h.put(`{"n":2}`)
		h.wantDeadLetters("400", "400")
	}
}

func TestManyDeadLettersStopNoOtherRows(t *testing.T) {
	const bad = 10_050
	server := startPointServer(t, func(string) int { return 0 })
	h := start(t, Settings{"type": "influxdb", "url": server.url, "line": "m n=${n}f"})
	h.put(slices.Repeat([]string{`{"n":"secret"}`}, bad)...)
	h.awaitEmpty()
	if c, alerts := h.state(), fmt.Sprint(h.set.Health()); c.State != plugins.StateAway || c.Blocked || !strings.Contains(alerts, "become dead letters") || strings.Contains(alerts, "secret") {
		t.Errorf("while all rows are rejected: got %+v and the alerts %s", c, alerts)
	}
	h.putNumbers(0, 2)
	h.awaitEmpty()
	server.want(t, "n=0", "n=1")
	if c := h.state(); c.State != plugins.StateRunning || c.DeadLetters != bad || c.Dropped != 0 || len(h.set.Health()) > 0 {
		t.Errorf("got %+v and the alerts %v", c, h.set.Health())
	}
}

func TestIdleSinkNoticesAnOutage(t *testing.T) {
	usual := idleCheck
	t.Cleanup(func() { idleCheck = usual })
	idleCheck = 10 * time.Millisecond
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }))
	defer server.Close()
	h := start(t, Settings{"type": "influxdb", "url": server.URL + "/write?db=x", "line": "m n=${n}"})
	testkit.Eventually(t, "the sink runs", func() bool { return h.state().State == plugins.StateRunning })
	server.Close()
	h.awaitOutage("")
	if h.state().Blocked {
		t.Error("the sink offers to skip a row")
	}
}

func TestBatchSize(t *testing.T) {
	const timeout, backlog = 30 * time.Second, 20_000
	s, timeouts := newBatchSize(1000, timeout), 0
	write := func(perRow time.Duration) {
		for left := backlog; left > 0 && timeouts < 100; {
			if rows := s.rows; time.Duration(rows)*perRow > timeout {
				s.failed(rows, timeout)
				timeouts++
			} else {
				s.succeeded(rows, time.Duration(rows)*perRow)
				left -= rows
			}
		}
	}
	write(35 * time.Millisecond)
	if timeouts > 5 {
		t.Errorf("a slow server had %d timeouts", timeouts)
	}
	write(time.Microsecond)
	if s.rows != 1000 {
		t.Errorf("batches for a fast server have %d rows", s.rows)
	}
}

func TestInfluxDBRequests(t *testing.T) {
	requests := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		requests <- q.RequestURI + " " + q.Header.Get("Authorization")
		w.Header().Set("Retry-After", "30")
		w.WriteHeader(http.StatusTooManyRequests)
	}))
	defer server.Close()
	for given, want := range map[string]string{
		"/write?db=a&precision=us":           "/write?db=a Token t",
		"/api/v2/write?bucket=a&precision=u": "/api/v2/write?bucket=a Token t",
		"/api/v3/write_lp?db=a":              "/api/v3/write_lp?db=a&precision=nanosecond Bearer t",
	} {
		s, err := parse(standalone(), valid("influxdb", "url", server.URL+given, "token", "t"))
		testkit.Must(t, err)
		_, err = s.target.(*influxDB).connect(t.Context(), true)
		if got := <-requests; got != want || !is[outage](err) || httpsender.RetryAfter(err) != 30*time.Second {
			t.Errorf("got %q and %v, want %q and a delay", got, err, want)
		}
	}
}

// A bad row costs one search, however slowly the server rejects it.
func TestBatchSizeAfterBadRows(t *testing.T) {
	s, writes := newBatchSize(1000, 30*time.Second), 0
	for first := 0; first < 100_000; writes++ {
		switch rows := s.next(); {
		case first%5000+rows <= 4321 || first%5000 > 4321 && rows <= 4321:
			s.succeeded(rows, time.Second)
			first += rows
		case rows > 1:
			s.rejected(rows)
		default:
			s.isolated()
			if first++; s.next() != 1000 {
				t.Fatalf("the batch after a dead letter has %d rows", s.next())
			}
		}
	}
	if writes > 100+20*12 {
		t.Errorf("100 batches with 20 bad rows took %d writes", writes)
	}
}

func TestInvalidPointIsDeadLetterAtOnce(t *testing.T) {
	for name, response := range map[string]string{
		"version 1":                 `{"error":"partial write: field type conflict: input field \"n\" is type string dropped=1"}`,
		"version 3":                 `{"error":"partial write of line protocol occurred","data":[LINES]}`,
		"version 3, all or nothing": `{"error":"parsing failed for write_lp endpoint","data":{"line_number":1,"error_message":"type"}}`,
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
				body, _ := io.ReadAll(q.Body) // the test compares the dead letters
				var lines []string
				for i := range strings.Count(string(body), "\n") {
					lines = append(lines, fmt.Sprintf(`{"line_number":%d,"error_message":"type"}`, i+1))
				}
				http.Error(w, strings.Replace(response, "LINES", strings.Join(lines, ","), 1), http.StatusBadRequest)
			}))
			defer server.Close()
			h := start(t, Settings{"type": "influxdb", "url": server.URL + "/write?db=x", "line": "m n=${n}", "when_full": "drop_oldest", "dead_letters.max_len": "2"})
			h.put(`{"n":"a"}`)
			h.wantDeadLetters("type")
			// A server that calls every row invalid does not push out dead letters.
			h.put(`{"n":"b"}`)
			h.wantDeadLetters("type", "type")
			h.putNumbers(0, 5)
			h.awaitOutage("400")
			if c := h.state(); c.Queue != 5 || c.Dropped != 0 {
				t.Errorf("got %+v", c)
			}
		})
	}
}

func FuzzBlameLines(f *testing.F) {
	f.Add(`{"error":"partial write","data":[{"line_number":2}]}`)
	f.Add(`{"error":"partial write","data":[{"line_number":1},{"line_number":3}]}`)
	f.Add(`{"data":{"line_number":1}}`)
	f.Add(`{"error":"partial write","data":null}`)
	f.Fuzz(func(t *testing.T, response string) {
		rows := []*queuedRow{{}, {}}
		named := blameLines([]byte(response), rows)
		if named != (rows[0].fault != nil || rows[1].fault != nil) || slices.ContainsFunc(rows, func(r *queuedRow) bool { return r.written && (!named || r.fault != nil) }) {
			t.Errorf("got %v with %+v and %+v", named, rows[0], rows[1])
		}
	})
}
