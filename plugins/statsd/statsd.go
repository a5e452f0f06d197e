// Package statsd is the plugin that pushes the node's metrics to a Prometheus Pushgateway. The name comes from EMQ X;
// the plugin does not use the StatsD protocol.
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

// pushTimeout is the timeout of a push. Pushes never overlap.
const pushTimeout = 10 * time.Second

// maxResponse is the number of bytes that are read of a response, enough to show the cause of an error.
const maxResponse = 4 << 10

// Descriptor describes the plugin. metrics returns the node's metrics in the Prometheus text format.
func Descriptor(figures func(context.Context) ([]byte, error)) plugins.Descriptor {
	return plugins.Descriptor{
		Name:        name,
		Description: "Statsd for EMQ X",
		Keys:        keys(),
		New:         func() plugins.Plugin { return &statsd{metrics: figures} },
		ServerKeys:  []string{serverKey},

		NoAccessControl: true,
	}
}

func keys() []config.Key {
	secure := backend.TLSKeys(name, tlsKeys)
	for i := range secure {
		if k := &secure[i]; k.Name == tlsKeys+".verify" {
			k.Default = "verify_peer"
			k.Doc = backend.VerifyDoc
		}
	}
	return append([]config.Key{
		{
			Name: serverKey, Type: config.String, Default: "http://127.0.0.1:9091", Plugin: name, Check: checkAddress,
			Doc: "URL of the Prometheus Pushgateway, without /metrics. It may include credentials: http://NAME:PASSWORD@HOST. The variables HTTP_PROXY, HTTPS_PROXY and NO_PROXY select a proxy.",
		},
		{
			Name: "statsd.interval", Type: config.Duration, Default: "15s", Min: 100, Plugin: name,
			Doc: "Interval between pushes. Each push times out after 10 seconds.",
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
		return nil, errors.New("is not an HTTP URL such as http://127.0.0.1:9091")
	}
	return u, nil
}

type statsd struct {
	metrics func(context.Context) ([]byte, error)
	client  *http.Client
	target  string // the URL for this node's metrics
	gateway string // the gateway's name in alerts
	cancel  context.CancelFunc
	done    chan struct{}

	mu  sync.Mutex
	why error // result of the last push; guarded by mu
}

// Start implements plugins.Plugin. The first push begins immediately.
func (s *statsd) Start(_ context.Context, env plugins.Env) error {
	if err := s.prepare(env); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel, s.done = cancel, make(chan struct{})
	go s.run(ctx, env.Config.Duration("statsd.interval"))
	return nil
}

// prepare reads the settings. It sends nothing to the server.
func (s *statsd) prepare(env plugins.Env) error {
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
	return nil
}

// Probe implements [plugins.Prober]. It pushes the metrics once.
func (s *statsd) Probe(ctx context.Context, env plugins.Env, _ plugins.ProbeDepth) ([]plugins.Check, error) {
	if err := s.prepare(env); err != nil {
		return nil, err
	}
	defer s.client.CloseIdleConnections()
	return []plugins.Check{backend.NewCheck(serverKey, s.push(ctx))}, nil
}

// Stop implements plugins.Plugin. It cancels a push that is in progress.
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

// push sends the current metrics.
func (s *statsd) push(ctx context.Context) error {
	figures, err := s.metrics(ctx)
	if err != nil {
		return fmt.Errorf("collect the metrics: %w", err)
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, s.target, bytes.NewReader(figures))
	if err != nil {
		return err
	}
	q.Header.Set("Content-Type", "text/plain")
	a, err := s.client.Do(q)
	if err != nil {
		if u, ok := errors.AsType[*url.Error](err); ok { // its text contains the URL, which may contain a password
			err = u.Err
		}
		return err
	}
	defer a.Body.Close()
	text, err := io.ReadAll(io.LimitReader(a.Body, maxResponse)) // reading the body also lets the connection be reused
	switch {
	case a.StatusCode/100 == 2:
		return nil // the body does not matter
	case a.Header.Get("Location") != "":
		return fmt.Errorf("the gateway answered %s with a redirect to %s", a.Status, a.Header.Get("Location"))
	case err != nil || len(text) == 0:
		return backend.WithStatus(a.StatusCode, fmt.Errorf("the gateway answered %s", a.Status))
	}
	return backend.WithStatus(a.StatusCode, fmt.Errorf("the gateway answered %s: %s", a.Status, text))
}

// Health implements plugins.Health.
func (s *statsd) Health() []plugins.Outage {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.why == nil {
		return nil
	}
	return []plugins.Outage{{What: s.gateway, Message: s.gateway + " is not accepting metrics", Why: s.why}}
}

var (
	_ plugins.Plugin = (*statsd)(nil)
	_ plugins.Health = (*statsd)(nil)
)
