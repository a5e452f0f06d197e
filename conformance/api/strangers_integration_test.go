//go:build integration

package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// TestSlowClients opens connections that never finish their header, or their
// body, and checks that they are closed and disturb nobody.
func TestSlowClients(t *testing.T) {

	// There are more of them than the listener takes.
	w := start(t, map[string]string{"management.listener.http.max_clients": "64"})
	addr := w.node.Addr("http management")
	dial := func(text string) net.Conn {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(conn, text); err != nil {
			t.Fatal(err)
		}
		return conn
	}
	w.v2d.call(request{op: "list_users"}).rows() // at the other listener: the slow check of the password is done
	began := time.Now()
	var headers []net.Conn
	for range 100 {
		headers = append(headers, dial("GET /status HTTP/1.1\r\nHost: x\r\nX: "))
	}
	body := dial("POST /api/v2/mqtt/publish HTTP/1.1\r\nHost: x\r\nAuthorization: " + basic(adminName, adminPass) + "\r\nContent-Length: 1000\r\n\r\n{")
	stop := make(chan struct{})
	var drip sync.WaitGroup
	drip.Go(func() { // a byte a second keeps no connection open
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			select {
			case <-stop:
				return
			case <-tick.C:
				for _, c := range headers {
					_, _ = c.Write([]byte("a")) // it may be closed already
				}
				_, _ = body.Write([]byte(" ")) // the same
			}
		}
	})
	defer drip.Wait()
	defer close(stop)
	// A good client does not have to wait for their time-outs: the last of them is still there when it has its answer.
	w.v2.call(request{op: "list_users"}).rows()
	last := headers[len(headers)-1]
	_ = last.SetReadDeadline(time.Now().Add(time.Second)) // an open connection takes deadlines
	if _, err := last.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a good client was served only when the slow ones were gone: %v", err)
	}
	ends := func(c net.Conn, most time.Duration) {
		t.Helper()
		_ = c.SetReadDeadline(began.Add(most)) // an open connection takes deadlines
		if _, err := io.Copy(io.Discard, c); err != nil && !strings.Contains(err.Error(), "reset") {
			t.Errorf("still open after %v: %v", most, err)
		}
		c.Close()
	}
	for _, c := range headers {
		ends(c, 15*time.Second)
	}
	ends(body, 45*time.Second)
}

// TestFailedLogins tries 10 000 passwords from several addresses at once.
func TestFailedLogins(t *testing.T) {
	w := start(t, nil)
	w.v2.call(request{op: "list_users"}).rows() // good credentials, known from now on
	began := memory()
	const sources, tries = 8, 1250
	var refused, limited, other, retry atomic.Int64
	var guessers sync.WaitGroup
	for i := range sources {
		guessers.Go(func() {
			from := &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(10+i))}
			hc := &http.Client{Transport: &http.Transport{
				DialContext:         (&net.Dialer{LocalAddr: from}).DialContext,
				MaxIdleConnsPerHost: 4,
			}}
			defer hc.CloseIdleConnections()
			name := adminName
			if i > 0 {
				name = "nobody"
			}
			for n := range tries {
				url := w.v2.base + "/api/v2/users"
				if n%3 == 1 {
					url = w.v3.base + "/api/v3/brokers/"
				}
				req, err := http.NewRequestWithContext(context.Background(), "GET", url, nil)
				if err != nil {
					t.Error(err)
					return
				}
				req.SetBasicAuth(name, fmt.Sprint("guess", n))
				if n%3 == 2 {
					req.Method, req.URL.Path = "POST", "/api/v2/auth"
					req.Body = io.NopCloser(strings.NewReader(fmt.Sprintf(`{"username":%q,"password":"guess%d"}`, name, n)))
				}
				resp, err := hc.Do(req)
				if err != nil {
					t.Errorf("from %v: %v", from, err)
					return
				}
				text, err := io.ReadAll(resp.Body)
				resp.Body.Close()
				switch {
				case err != nil:
					t.Error(err)
				case resp.StatusCode == 401, resp.StatusCode == 200 && strings.Contains(string(text), `"code":103`):
					refused.Add(1)
				case resp.StatusCode == 429:
					limited.Add(1)
					if resp.Header.Get("Retry-After") != "" {
						retry.Add(1)
					}
				default:
					other.Add(1)
				}
			}
		})
	}
	done := make(chan struct{})
	go func() { guessers.Wait(); close(done) }()
	var slowest time.Duration
	for busy := true; busy; {
		asked := time.Now()
		w.v2.call(request{op: "list_users"}).rows() // from 127.0.0.1, which has not failed
		slowest = max(slowest, time.Since(asked))
		select {
		case <-done:
			busy = false
		case <-time.After(20 * time.Millisecond):
		}
	}
	if total := refused.Load() + limited.Load(); total != sources*tries || other.Load() != 0 {
		t.Errorf("%d refused, %d limited, %d answered otherwise, want %d in the first two", refused.Load(), limited.Load(), other.Load(), sources*tries)
	}
	if limited.Load() < sources*tries/2 || retry.Load() != limited.Load() {
		t.Errorf("%d were limited, %d of them with Retry-After", limited.Load(), retry.Load())
	}
	if grown := memory() - began; grown > 32<<20 {
		t.Errorf("the heap has grown by %d MB", grown>>20)
	}
	t.Logf("%d refused, %d limited, slowest good request %v", refused.Load(), limited.Load(), slowest)
}
