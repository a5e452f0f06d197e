package statsd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

const figures = "# TYPE emqx_bytes_sent counter\nemqx_bytes_sent 7\n"

func figure(context.Context) ([]byte, error) { return []byte(figures), nil }

// away waits until what the plugin lacks is said with the text why, or nothing for "".
func away(t *testing.T, s *statsd, why string) {
	t.Helper()
	testkit.Retry(t, func() error {
		got := s.Health()
		if why == "" && got == nil || why != "" && len(got) == 1 && strings.Contains(got[0].Why.Error(), why) {
			return nil
		}
		return fmt.Errorf("got %v, want %q", got, why)
	})
}

// start starts the plugin alone, for a gateway at address.
func start(t *testing.T, address string, set ...string) (*statsd, error) {
	t.Helper()
	table, err := config.NewTable(config.Core(), keys())
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(table, config.LoadOptions{Set: append(set, serverKey+"="+address, "statsd.interval=100ms")})
	if err != nil {
		return nil, err
	}
	s := &statsd{metrics: figure}
	err = s.Start(t.Context(), plugins.Env{Node: plugintest.Node, Config: cfg, Logger: slog.New(slog.DiscardHandler)})
	if err == nil {
		t.Cleanup(func() { _ = s.Stop(context.Background()) })
	}
	return s, err
}

// TestPush: what arrives at a gateway, and what is made of its answers.
func TestPush(t *testing.T) {
	var mu sync.Mutex
	answer := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	var got []string
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		user, password, _ := r.BasicAuth()
		mu.Lock()
		defer mu.Unlock()
		got = append(got, fmt.Sprintf("%s %s %s %s:%s\n%s", r.Method, r.RequestURI, r.Header.Get("Content-Type"), user, password, body))
		answer(w, r)
	}))
	defer gateway.Close()
	s, err := start(t, strings.Replace(gateway.URL, "://", "://ann:secret@", 1)+"/behind/")
	if err != nil {
		t.Fatal(err)
	}
	arrived := func(want string) {
		t.Helper()
		testkit.Retry(t, func() error {
			mu.Lock()
			defer mu.Unlock()
			if !slices.Contains(got, want) {
				return fmt.Errorf("got %q, want %q", got, want)
			}
			got = nil
			return nil
		})
	}
	first := "POST /behind/metrics/job/emqx/instance/emqx~127.0.0.1 text/plain ann:secret\n" + figures
	arrived(first)
	arrived(first) // and again, at the interval

	for _, tt := range []struct {
		name, why string
		answer    http.HandlerFunc
	}{
		{"other figures of that name", "400 Bad Request: emqx_bytes_sent is a gauge", func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "emqx_bytes_sent is a gauge", http.StatusBadRequest)
		}},
		{"accepted", "", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusAccepted) }},
		{"a redirect to a page", "302 Found with a redirect to /login", func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				http.Redirect(w, r, "/login", http.StatusFound)
			}
		}},
		{"no content", "", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }},
		{"a proxy without a gateway", "502 Bad Gateway", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }},
		{"moved", "", func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/new" {
				http.Redirect(w, r, "/new", http.StatusPermanentRedirect)
			}
		}},
		{"a circle", "too many redirects", func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "/new", http.StatusPermanentRedirect)
		}},
		{"hung up", "EOF", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			mu.Lock()
			answer = tt.answer
			mu.Unlock()
			away(t, s, tt.why)
		})
	}
	arrived("POST /new text/plain ann:secret\n" + figures)
}

// TestBadAddress: what cannot be an address is refused at once, with the name of its key.
func TestBadAddress(t *testing.T) {
	for _, address := range []string{"127.0.0.1:9091", "ftp://127.0.0.1", "http://", ""} {
		if _, err := start(t, address); err == nil || !strings.Contains(err.Error(), serverKey) {
			t.Errorf("%q: got %v, want a refusal that names %s", address, err, serverKey)
		}
	}
}

// TestCertificate: the certificate of a gateway is checked unless somebody says otherwise.
func TestCertificate(t *testing.T) {
	gateway := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	gateway.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, 0)
	gateway.StartTLS()
	defer gateway.Close()
	for verify, why := range map[string]string{"verify_peer": "certificate", "verify_none": ""} {
		s, err := start(t, gateway.URL, tlsKeys+".verify="+verify)
		if err != nil {
			t.Fatal(err)
		}
		away(t, s, why)
	}
}

// TestAwayIsSaidOnce lets a gateway be away for many pushes, and hang at one.
func TestAwayIsSaidOnce(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		var pushes atomic.Int32
		var hangs atomic.Bool
		refused := errors.New("connection refused")
		s := &statsd{
			metrics: figure, target: "http://gateway.test", gateway: "push gateway gateway.test", done: make(chan struct{}),
			client: &http.Client{Timeout: pushTimeout, Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				pushes.Add(1)
				if hangs.Load() {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return nil, refused
			}}},
		}
		ctx, cancel := context.WithCancel(t.Context())
		s.cancel = cancel
		go s.run(ctx, 15*time.Second)
		time.Sleep(time.Minute + time.Second)
		if got := s.Health(); pushes.Load() != 5 || len(got) != 1 || got[0].What != "push gateway gateway.test" || !errors.Is(got[0].Why, refused) {
			t.Errorf("after %d pushes: got %v, want one thing that is away after 5", pushes.Load(), got)
		}
		hangs.Store(true)
		synctest.Sleep(15*time.Second + pushTimeout) // within the next push, and past its end
		if got := s.Health(); len(got) != 1 || !strings.Contains(got[0].Why.Error(), "deadline exceeded") {
			t.Errorf("got %v, want a push that was given up", got)
		}
		time.Sleep(6 * time.Second) // one is under way
		if err := s.Stop(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestAlarm: a gateway that is away is one alarm, with its one line in the log, however many pushes fail.
func TestAlarm(t *testing.T) {
	address := testkit.Address(t)
	b := plugintest.Start(t, Descriptor(figure), serverKey+"=http://"+address, "statsd.interval=100ms")
	testkit.Eventually(t, "an alarm is raised", func() bool { return len(b.Engine.Alarms().List()) > 0 })
	if got := fmt.Sprint(b.Engine.Alarms().List()); strings.Count(got, "is not accepting metrics") != 1 || !strings.Contains(got, "push gateway "+address) {
		t.Errorf("got %s, want one alarm", got)
	}
}
