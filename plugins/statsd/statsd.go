// Package statsd is the plugin that sends the figures of the node to a push gateway of
// Prometheus. Its name is that of EMQ X; the protocol of StatsD is another one.
package statsd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

const (
	name      = "statsd"
	serverKey = "statsd.push.gateway.server"
	tlsKeys   = "statsd.push.gateway.ssl"
)

// pushTimeout is the longest time for a push. The next one waits for its end.
const pushTimeout = 10 * time.Second

// maxResponse is the most bytes that are read of an answer: of an error the beginning says
// what it is.
const maxResponse = 4 << 10

// Descriptor describes the plugin. figures gives those of the node in the text format of
// Prometheus.
func Descriptor(figures func(context.Context) ([]byte, error)) plugins.Descriptor {
	return plugins.Descriptor{
		Name: name,
		V3:   plugins.Listing{Version: "3.0", Description: "Statsd for EMQ X"},
		Keys: keys(),
		New:  func() plugins.Plugin { return &statsd{metrics: figures} },
	}
}

func keys() []config.Key {
	secure := backend.TLSKeys(name, tlsKeys)
	for i := range secure {
		if k := &secure[i]; k.Name == tlsKeys+".verify" {
			k.Default = "verify_peer"
			k.Doc = "verify_peer checks the server's certificate and that it is made for its name; verify_none takes any."
		}
	}
	return append([]config.Key{
		{
			Name: serverKey, Type: config.String, Default: "http://127.0.0.1:9091", Plugin: name, Check: checkAddress,
			Doc: "Address of the push gateway, before /metrics; it may have a name and a password: http://NAME:PASSWORD@HOST. The proxy is that of the environment: HTTP_PROXY, HTTPS_PROXY, NO_PROXY.",
		},
		{
			Name: "statsd.interval", Type: config.Duration, Default: "15s", Min: 100, Plugin: name,
			Doc: "The time between two pushes. One that has no answer is given up after 10 s.",
		},
	}, secure...)
}

func checkAddress(text string) error {
	_, err := parseAddress(text)
	return err
}

func parseAddress(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, errors.New("is no address such as http://127.0.0.1:9091")
	}
	return u, nil
}

type statsd struct {
	metrics func(context.Context) ([]byte, error)
	client  *http.Client
	target  string // where the figures of this node go
	gateway string // for people
	cancel  context.CancelFunc
	done    chan struct{}

	mu  sync.Mutex
	why error // guarded by mu: of the last push, nil when the gateway took it
}

// Start implements plugins.Plugin. The first push is under way when it returns.
func (s *statsd) Start(_ context.Context, env plugins.Env) error {
	server, err := parseAddress(env.Config.String(serverKey))
	if err != nil {
		return fmt.Errorf("%s %w", serverKey, err)
	}
	secure, err := backend.TLS(env.Config, tlsKeys)
	if err != nil {
		return err
	}
	job, host, _ := strings.Cut(env.Node, "@")
	s.target = server.JoinPath("metrics", "job", url.PathEscape(job), "instance", url.PathEscape(job+"~"+host)).String()
	s.gateway = "push gateway " + server.Host
	s.client = &http.Client{
		Timeout: pushTimeout, CheckRedirect: backend.Follow,
		Transport: &http.Transport{TLSClientConfig: secure, Proxy: http.ProxyFromEnvironment, ForceAttemptHTTP2: true, IdleConnTimeout: time.Minute},
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel, s.done = cancel, make(chan struct{})
	go s.run(ctx, env.Config.Duration("statsd.interval"))
	return nil
}

// Stop implements plugins.Plugin. A push under way is given up.
func (s *statsd) Stop(context.Context) error {
	s.cancel()
	<-s.done
	s.client.CloseIdleConnections()
	return nil
}

func (s *statsd) run(ctx context.Context, every time.Duration) {
	defer close(s.done)
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		err := s.push(ctx)
		if ctx.Err() != nil {
			return
		}
		s.mu.Lock()
		s.why = err
		s.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// push sends the figures as they are now.
func (s *statsd) push(ctx context.Context) error {
	figures, err := s.metrics(ctx)
	if err != nil {
		return fmt.Errorf("read the figures: %w", err)
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, s.target, bytes.NewReader(figures))
	if err != nil {
		return err
	}
	q.Header.Set("Content-Type", "text/plain")
	a, err := s.client.Do(q)
	if err != nil {
		if u, ok := errors.AsType[*url.Error](err); ok { // its text has the whole address
			err = u.Err
		}
		return err
	}
	defer a.Body.Close()
	text, err := io.ReadAll(io.LimitReader(a.Body, maxResponse)) // also so that the connection can be used again
	switch {
	case a.StatusCode/100 == 2:
		return nil // whatever there is to read
	case a.Header.Get("Location") != "":
		return fmt.Errorf("it answers %s, and sends to %s", a.Status, a.Header.Get("Location"))
	case err != nil || len(text) == 0:
		return fmt.Errorf("it answers %s", a.Status)
	}
	return fmt.Errorf("it answers %s: %s", a.Status, text)
}

// Health implements plugins.Health.
func (s *statsd) Health() []plugins.Away {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.why == nil {
		return nil
	}
	return []plugins.Away{{What: s.gateway, Why: s.why}}
}

var (
	_ plugins.Plugin = (*statsd)(nil)
	_ plugins.Health = (*statsd)(nil)
)
