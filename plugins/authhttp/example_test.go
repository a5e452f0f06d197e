package authhttp

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

func noProxy(*http.Request) (*url.URL, error) { return nil, nil }

var errRefused = &net.OpError{Op: "dial", Net: "tcp", Err: errors.New("connection refused")}

// Compose files for EMQ's images often set only the URL for logins. The other requests then have
// the sample URLs of the image's file, where usually nothing listens.
func TestSampleURLIsSkippedUntilItAnswers(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close")
		w.WriteHeader(http.StatusInternalServerError)
	}))
	defer server.Close()
	table, err := config.NewTable(config.Core(), keys())
	testkit.Must(t, err)
	const login, topics = "EMQX_AUTH__HTTP__AUTH_REQ=http://web.test/auth", "EMQX_AUTH__HTTP__ACL_REQ=http://web.test/acl"
	for name, tt := range map[string]struct {
		environ []string
		skipped bool
	}{
		"only logins are set":            {[]string{login}, true},
		"both are set":                   {[]string{login, topics}, false},
		"only topics are set":            {[]string{topics}, false},
		"nothing is set":                 {nil, false},
		"logins go to the sample server": {[]string{"EMQX_AUTH__HTTP__AUTH_REQ=http://localhost:8991/login"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, err := config.Load(table, config.LoadOptions{Environ: tt.environ})
			testkit.Must(t, err)
			var up atomic.Bool
			s, err := newService(cfg, slog.New(slog.DiscardHandler), network{proxy: noProxy, dial: func(context.Context, string, string) (net.Conn, error) {
				if !up.Load() {
					return nil, errRefused
				}
				return net.Dial("tcp", server.Listener.Addr().String())
			}})
			testkit.Must(t, err)
			r, err := newRequest(s, cfg, topicRequest)
			testkit.Must(t, err)
			for i, want := range []bool{tt.skipped, false, false} { // before, with and after a response
				up.Store(i == 1)
				d, err := r.ask(t.Context(), placeholder.OfTopic(&engine.ClientInfo{}, engine.ActionPublish, "a"))
				if skipped := err == nil && d.Result == engine.Ignore; skipped != want {
					t.Errorf("request %d: got %v and error %v, want it skipped: %t", i, d.Result, err, want)
				}
				if confines := (&authHTTP{acl: r, confines: true}).Confines(nil); confines == want {
					t.Errorf("request %d: confines is %t", i, confines)
				}
			}
		})
	}
}

func TestIdle(t *testing.T) {
	t.Parallel()
	plugintest.Start(t, Descriptor(), "auth.http.pool_size=2").Misses("auth.http.auth_req")
}

func TestRequestsAndHealthChecksUseTheProxy(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.RequestURI != "http://web.test/auth" {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer proxy.Close()
	address := proxy.Listener.Addr().String()
	b, log := startLogged(t, network{
		proxy: http.ProxyURL(&url.URL{Scheme: "http", Host: address}),
		dial: func(_ context.Context, network, to string) (net.Conn, error) {
			if to != address {
				t.Errorf("connects to %s instead of the proxy", to)
				return nil, errRefused
			}
			return net.Dial(network, to)
		},
	}, "auth.http.auth_req=http://web.test/auth")
	b.Connect(plugintest.User("c", "ann", "secret"))
	if !strings.Contains(log.String(), "proxy="+address) {
		t.Errorf("the log does not name the proxy:\n%s", log)
	}
}

// logged is the plugin with a logger of the test.
type logged struct {
	*authHTTP
	output *testkit.Log
}

func (l logged) Start(ctx context.Context, env plugins.Env) error {
	env.Logger = slog.New(slog.NewTextHandler(l.output, &slog.HandlerOptions{Level: slog.LevelWarn}))
	return l.authHTTP.Start(ctx, env)
}

func startLogged(t *testing.T, n network, settings ...string) (*plugintest.Broker, *testkit.Log) {
	d, log := Descriptor(), new(testkit.Log)
	d.New = func() plugins.Plugin { return logged{&authHTTP{network: n}, log} }
	return plugintest.Start(t, d, settings...), log
}
