//go:build integration

package effects

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestLargeBodies sends 100 MB to every way into the API. It is refused after the limit of 1 MB, whatever the request says
// of its length, and nothing of it is kept.
func TestLargeBodies(t *testing.T) {
	testkit.Lacewing(t) // built first, so that only the node prints its collections
	t.Setenv("GODEBUG", "gctrace=1")
	p := launch(t, 0, nil)
	b := p.watch()
	memory := p.grownAtMost(64 << 20)
	defer p.watchLiveHeap(32 << 20)()
	for _, c := range []struct {
		name, listener, path, user, pass string
		status                           []int // 0: the connection is closed
	}{
		{"v3", "http management", "/api/v3/mqtt/publish", appID, appSecret, []int{413, 0}},
		{"v2", "http management", "/api/v2/mqtt/publish", adminName, adminPass, []int{413, 0}},
		{"v2 of the console", "http dashboard", "/api/v2/mqtt/publish", adminName, adminPass, []int{413, 0}},
		{"v2 without credentials", "http management", "/api/v2/mqtt/publish", "", "", []int{401, 0}},
		{"v3 without credentials", "http management", "/api/v3/mqtt/publish", "", "", []int{401, 0}},
		{"wrong credentials", "http management", "/api/v3/mqtt/publish", "nobody", "x", []int{401, 0}},
		{"login", "http dashboard", "/api/v3/auth", "", "", []int{413, 0}},
		{"no such path", "http management", "/nowhere", "", "", []int{401, 404, 413, 0}},
	} {
		const size = 100 << 20
		for framing, length := range map[string]int64{"with a length": size, "chunked": -1} {
			t.Run(c.name+"/"+framing, func(t *testing.T) {
				taken := &drip{left: size}
				req, err := http.NewRequestWithContext(t.Context(), "POST", "http://"+p.address[c.listener]+c.path, taken)
				if err != nil {
					t.Fatal(err)
				}
				req.ContentLength = length
				if c.user != "" {
					req.SetBasicAuth(c.user, c.pass)
				}
				transport := &http.Transport{}
				defer transport.CloseIdleConnections()
				status := 0
				resp, err := transport.RoundTrip(req)
				if err == nil {
					status = resp.StatusCode
					resp.Body.Close()
				}
				if !slices.Contains(c.status, status) {
					t.Errorf("got status %d, want one of %v", status, c.status)
				}
				if n := taken.given(); n > 32<<20 {
					t.Errorf("%d MB were taken before it was refused", n>>20)
				}
			})
		}
	}
	memory()
	b.undisturbed(t)
	p.manage()
}

// drip is a body of zeros that counts what is read.
type drip struct {
	mu   sync.Mutex
	left int64
	read int64
}

func (d *drip) Read(b []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.left == 0 {
		return 0, io.EOF
	}
	n := int(min(int64(len(b)), d.left))
	clear(b[:n])
	d.left -= int64(n)
	d.read += int64(n)
	return n, nil
}

func (d *drip) given() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.read
}

// TestSlowRequests opens more connections than the API accepts, and sends requests on them that never end. It does the same on
// the MQTT port. Other callers are served at once, and the slow requests are closed at their timeouts.
func TestSlowRequests(t *testing.T) {
	p := launch(t, 0, map[string]string{"management.listener.http.max_clients": "32"}) // fewer connections than the test opens
	b := p.watch()
	memory := p.grownAtMost(96 << 20)
	var all, headers []net.Conn
	begin := func(listener, text string) net.Conn {
		nc, err := net.DialTimeout("tcp", p.address[listener], testkit.Timeout)
		testkit.Must(t, err)
		t.Cleanup(func() { nc.Close() })
		_, _ = io.WriteString(nc, text) // it may be closed already
		all = append(all, nc)
		return nc
	}
	for range 100 {
		connect := hello{id: unique("slow"), will: &message{topic: "t", payload: strings.Repeat("x", 500)}}.session(wire.V311).Bytes()
		begin("mqtt:tcp external", string(connect[:20]))
	}
	for range 600 {
		headers = append(headers, begin("http management", "GET /api/v3/nodes/ HTTP/1.1\r\nHost: x\r\nX: "))
	}
	credentials := base64.StdEncoding.EncodeToString([]byte(appID + ":" + appSecret))
	slowBody := begin("http management", "POST /api/v3/mqtt/publish HTTP/1.1\r\nHost: x\r\nAuthorization: Basic "+credentials+"\r\nContent-Length: 1000\r\n\r\n{")
	began := time.Now()
	var dripping sync.WaitGroup
	t.Cleanup(dripping.Wait)
	dripping.Go(func() { // a byte per second keeps no connection open
		for periodic.Sleep(t.Context(), time.Second) {
			for _, nc := range all {
				_, _ = nc.Write([]byte(" ")) // it may be closed already
			}
		}
	})
	isOpenAt := func(nc net.Conn, deadline time.Time) bool {
		testkit.Must(t, nc.SetReadDeadline(time.Now().Add(max(time.Until(deadline), time.Second)))) // a deadline in the past would prevent the read
		_, err := io.Copy(io.Discard, nc)
		return errors.Is(err, os.ErrDeadlineExceeded)
	}

	p.manage()
	if !isOpenAt(headers[len(headers)-1], time.Now()) {
		t.Error("a complete request was served only when the slow ones had ended")
	}
	for range 10 {
		http.DefaultClient.CloseIdleConnections()
		p.manage()
	}
	b.undisturbed(t)
	if slices.ContainsFunc(headers, func(nc net.Conn) bool { return isOpenAt(nc, began.Add(15*time.Second)) }) {
		t.Error("a connection with an unfinished header is still open after 15 s")
	}
	if isOpenAt(slowBody, began.Add(45*time.Second)) {
		t.Error("a connection with an unfinished body is still open after 45 s")
	}
	memory()
}

// invalidRequests must fail on both listeners, with any status.
var invalidRequests = []string{
	"\x00\x01\x02\x03\r\n\r\n",
	"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", // a TLS hello
	"\x10\x0c\x00\x04MQTT\x04\x02\x00\x3c\x00\x00", // a CONNECT
	"GET\r\n\r\n",
	"GET / HTTP/9.9\r\n\r\n",
	"GET /%zz HTTP/1.1\r\nHost: x\r\n\r\n",
	"GET /api/v2/users HTTP/1.1\r\n\r\n", // no host
	"GET /api/v2/users HTTP/1.1\r\nHost: x\r\nContent-Length: -1\r\n\r\n",
	"POST /api/v2/auth HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nZZ\r\n",
	"POST /api/v2/auth HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\nabcde",
	"GET /api/v3/\x00 HTTP/1.1\r\nHost: x\r\n\r\n",
	"GET /status HTTP/1.1\r\nHost: x\r\nX: " + strings.Repeat("a", 1<<20) + "\r\n\r\n",
	"GET /" + strings.Repeat("a/", 1<<19) + " HTTP/1.1\r\nHost: x\r\n\r\n",
	"GET /../../etc/passwd HTTP/1.1\r\nHost: x\r\n\r\n",
	"GET http://elsewhere/api/v2/users HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
	"OPTIONS * HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
	"CONNECT elsewhere:80 HTTP/1.1\r\nHost: elsewhere:80\r\n\r\n",
}

// TestGarbageRequests sends what is no HTTP, or hardly, to both listeners.
func TestGarbageRequests(t *testing.T) {
	p := launch(t, 0, nil)
	memory := p.grownAtMost(64 << 20)
	long := strings.Repeat("a", 80<<10)
	requests := map[string]string{
		"binary":           "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\r\n\r\n",
		"CONNECT of MQTT":  string(hello{id: "lost"}.session(wire.V311).Bytes()) + "\r\n\r\n",
		"no version":       "GET /api/v3/\r\n\r\n",
		"method of junk":   "G\x00T / HTTP/1.1\r\nHost: x\r\n\r\n",
		"header of junk":   "GET / HTTP/1.1\r\nHost: x\r\n\x00: \xff\r\n\r\n",
		"two lengths":      "POST /api/v3/mqtt/publish HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab",
		"negative length":  "POST /api/v3/mqtt/publish HTTP/1.1\r\nHost: x\r\nContent-Length: -1\r\n\r\n",
		"bad chunk":        "POST /api/v3/mqtt/publish HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
		"long line":        "GET /" + long + " HTTP/1.1\r\nHost: x\r\n\r\n",
		"long header":      "GET / HTTP/1.1\r\nHost: x\r\nX: " + long + "\r\n\r\n",
		"many headers":     "GET / HTTP/1.1\r\nHost: x\r\n" + strings.Repeat("X: y\r\n", 20_000) + "\r\n",
		"path of escapes":  "GET /api/v3/%2e%2e/%2e%2e/etc/passwd HTTP/1.1\r\nHost: x\r\n\r\n",
		"broken escape":    "GET /api/v3/nodes/%zz HTTP/1.1\r\nHost: x\r\n\r\n",
		"upgrade":          "GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
		"junk credentials": "GET /api/v3/nodes/ HTTP/1.1\r\nHost: x\r\nAuthorization: Basic \xff\xff\r\n\r\n",
	}
	for i, text := range invalidRequests {
		requests[fmt.Sprint("invalid ", i)] = text
	}
	for name, octets := range requests {
		isInvalid := slices.Contains(invalidRequests, octets)
		for _, listener := range []string{"http management", "http dashboard"} {
			t.Run(strings.ReplaceAll(name+"/"+listener, " ", "_"), func(t *testing.T) {
				nc, err := net.DialTimeout("tcp", p.address[listener], testkit.Timeout)
				if err != nil {
					t.Fatal(err)
				}
				defer nc.Close()
				nc.SetDeadline(time.Now().Add(testkit.Timeout))
				go func() {
					_, _ = io.WriteString(nc, octets) // it may be closed before it has all
					if isInvalid {
						_ = nc.(*net.TCPConn).CloseWrite() // some of them are incomplete
					}
				}()
				resp, err := http.ReadResponse(bufio.NewReader(nc), nil)
				if errors.Is(err, os.ErrDeadlineExceeded) {
					t.Fatal("neither answered nor closed")
				}
				if err != nil {
					return // closed without an answer
				}
				// The dashboard listener has an open page at /, whatever else the request asks for.
				page := listener == "http dashboard" || name == "upgrade" || name == "no version"
				succeeded := resp.StatusCode < 400
				if (succeeded && (isInvalid || !page)) || (resp.StatusCode >= 500 && !isInvalid) {
					t.Errorf("got status %d", resp.StatusCode)
				}
			})
		}
	}
	memory()
	p.manage()
}

// TestFailedLogins lets guessers from many addresses fail ten thousand times. Each is told to wait; nobody else is.
func TestFailedLogins(t *testing.T) {
	testkit.Lacewing(t) // built first, so that only the node prints its collections
	t.Setenv("GODEBUG", "gctrace=1")
	p := launch(t, 0, nil)
	b := p.watch()
	memory := p.grownAtMost(192 << 20)
	defer p.watchLiveHeap(32 << 20)()
	const guessers, each = 20, 500
	var mu sync.Mutex
	status := map[int]int{}
	waits := 0
	var wg sync.WaitGroup
	for g := range guessers {
		wg.Go(func() {
			from := &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(100+g))}
			transport := &http.Transport{DialContext: (&net.Dialer{LocalAddr: from, Timeout: testkit.Timeout}).DialContext}
			defer transport.CloseIdleConnections()
			client := &http.Client{Transport: transport, Timeout: testkit.Timeout}
			target, user := "http://"+p.address["http management"]+"/api/v3/nodes/", appID
			switch g { // few try admin users, because their passwords are slow to check
			case 0:
				target, user = "http://"+p.address["http dashboard"]+"/api/v3/users/", adminName
			case 1:
				target, user = "http://"+p.address["http management"]+"/api/v2/users", "nobody"
			case 2:
				target, user = "http://"+p.address["http management"]+"/api/v2/auth", adminName
			case 3:
				user = "nobody"
			}
			for i := range each {
				req, err := http.NewRequestWithContext(t.Context(), "GET", target, nil)
				if err != nil {
					t.Error(err)
					return
				}
				req.SetBasicAuth(user, fmt.Sprintf("guess-%d-%d", g, i))
				isLogin := strings.HasSuffix(target, "/auth")
				if isLogin {
					req.Method = "POST"
					req.Body = io.NopCloser(strings.NewReader(fmt.Sprintf(`{"username":%q,"password":"guess%d"}`, user, i)))
				}
				resp, err := client.Do(req)
				if err != nil {
					t.Errorf("guesser %d: %v", g, err)
					return
				}
				text, err := io.ReadAll(resp.Body)
				resp.Body.Close()
				if err != nil {
					t.Error(err)
				}
				if isLogin && resp.StatusCode == http.StatusOK && strings.Contains(string(text), `"code":103`) { // how v2 refuses a login
					resp.StatusCode = http.StatusUnauthorized
				}
				mu.Lock()
				status[resp.StatusCode]++
				if resp.StatusCode == http.StatusTooManyRequests && resp.Header.Get("Retry-After") != "" {
					waits++
				}
				mu.Unlock()
			}
		})
	}
	guessed := make(chan struct{})
	go func() { wg.Wait(); close(guessed) }()
	slowest, calls := time.Duration(0), 0
	for begun := false; !begun; {
		begin := time.Now()
		p.manage()
		ask(t, "GET", "http://"+p.address["http dashboard"]+"/api/v3/users/", adminName, adminPass, nil).done()
		slowest = max(slowest, time.Since(begin))
		calls++
		select {
		case <-guessed:
			begun = true
		case <-time.After(50 * time.Millisecond):
		}
	}
	t.Logf("%d guesses: %v; the user beside them: %d times three calls, the slowest %v", guessers*each, status, calls, slowest.Round(time.Millisecond))
	if status[401]+status[429] != guessers*each || status[429] < guessers*each/2 || waits != status[429] {
		t.Errorf("got %v, %d with Retry-After; want 401, and 429 with Retry-After for most", status, waits)
	}
	memory()
	b.undisturbed(t)
}

var liveHeap = regexp.MustCompile(`->(\d+) MB,`)

// watchLiveHeap returns a function that fails if the heap that survives a collection has grown by more than limit. The program must
// run with GODEBUG=gctrace=1.
func (p *program) watchLiveHeap(limit int) (check func()) {
	read := func() int {
		_, err := p.Match(&p.Stderr, liveHeap.String())
		testkit.Must(p.t, err)
		all := liveHeap.FindAllStringSubmatch(p.Stderr.String(), -1)
		megabytes, err := strconv.Atoi(all[len(all)-1][1])
		testkit.Must(p.t, err)
		return megabytes << 20
	}
	before := read()
	return func() {
		if grown := read() - before; grown > limit {
			p.t.Errorf("the live heap has grown by %d MB, want at most %d", grown>>20, limit>>20)
		}
	}
}
