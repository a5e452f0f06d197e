package node

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/controlsocket"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// slowStart is a plugin that holds up the start of the node.
type slowStart struct{ proceed <-chan struct{} }

func (p slowStart) Start(context.Context, plugins.Env) error { <-p.proceed; return nil }
func (slowStart) Stop(context.Context) error                 { return nil }

func TestRequestsWaitForAStartingNode(t *testing.T) {
	dir := testkit.SocketDir(t)
	starting, proceed := context.WithCancel(t.Context())
	var all sync.WaitGroup
	defer all.Wait()
	done := make(chan struct{})
	defer close(done)
	defer proceed()
	all.Go(func() {
		n, err := Start(t.Context(), Options{
			Settings: testkit.NodeSettings(map[string]string{"node.data_dir": dir, "cluster.listen": "off"}), Output: io.Discard,
			Plugins: []plugins.Descriptor{{Name: "slow", Default: true, New: func() plugins.Plugin { return slowStart{starting.Done()} }}},
		})
		if err != nil {
			t.Error(err)
			return
		}
		<-done
		n.Close(context.Background())
	})
	socket, release, err := controlsocket.ShortName(filepath.Join(dir, controlsocket.Name))
	testkit.Must(t, err)
	defer release()
	testkit.Retry(t, testkit.Listening("unix", socket))
	send := func(request string) (response func() string) {
		conn, err := net.Dial("unix", socket)
		testkit.Must(t, err)
		_, err = io.WriteString(conn, request)
		testkit.Must(t, err)
		return func() string {
			defer conn.Close()
			text, _ := io.ReadAll(conn)
			return string(text)
		}
	}
	imported := send("POST " + ControlPath + "/import/batch HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}")
	readStatus, status := send("GET /status HTTP/1.0\r\n\r\n"), make(chan string, 1)
	all.Go(func() { status <- readStatus() })
	for range 20 { // these round trips give the node time to handle the requests above
		if got := send("GET /readyz HTTP/1.0\r\n\r\n")(); !strings.Contains(got, "the node is starting") {
			t.Fatalf("/readyz: got %q", got)
		}
	}
	select {
	case got := <-status:
		t.Fatalf("/status was answered during the start: %q", got)
	default:
	}
	proceed()
	for _, got := range []string{imported(), <-status} {
		if !strings.HasPrefix(got, "HTTP/1.0 200") {
			t.Errorf("got %q", got)
		}
	}
}

func TestHoldUntilServing(t *testing.T) {
	serve, stop := func(l *lifecycle) { close(l.serving) }, func(l *lifecycle) { close(l.closing) }
	for _, c := range []struct {
		name, path string
		event      func(*lifecycle) // happens after a second
		status     int
		took       time.Duration
	}{
		{"start completes", "/status", serve, 200, time.Second},
		{"start fails", "/api/node/status", stop, 503, time.Second},
		{"start hangs: not running", "/status", nil, 503, startWait},
		{"start hangs: the node can be examined", "/api/node/status", nil, 200, startWait},
		{"liveness probe", "/livez", nil, 200, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				l, w := &lifecycle{}, httptest.NewRecorder()
				l.begin(t.Context())
				defer l.stopBackground()
				if c.event != nil {
					time.AfterFunc(time.Second, func() { c.event(l) })
				}
				l.holdUntilServing(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, httptest.NewRequest("GET", c.path, nil))
				if took := time.Since(l.started); w.Code != c.status || took != c.took {
					t.Errorf("got %d after %v, want %d after %v", w.Code, took, c.status, c.took)
				}
			})
		})
	}
}
