package authhttp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// service is what all requests have in common.
type service struct {
	client      *http.Client
	timeout     time.Duration // 0: as long as its context
	maxFailures int
	cache       *cache // nil: none

	requests []*request
	servers  map[string]*backend.Server // by host and port
}

func newService(cfg *config.Config) (*service, error) {
	tls, err := backend.TLS(cfg, "auth.http.ssl")
	if err != nil {
		return nil, err
	}
	idle := 3 * cfg.Int("auth.http.pool_size") // a login has two requests, and topics have a pool of their own
	s := &service{
		timeout: cfg.Duration("auth.http.request.timeout"), maxFailures: cfg.Int("auth.http.max_failures"),
		client: &http.Client{
			CheckRedirect: backend.Follow,
			Transport: &http.Transport{
				DialContext: (&net.Dialer{Timeout: cfg.Duration("auth.http.request.connect_timeout")}).DialContext, TLSClientConfig: tls,
				ForceAttemptHTTP2: true, MaxIdleConns: idle, MaxIdleConnsPerHost: idle, IdleConnTimeout: time.Minute,
			},
		},
	}
	if ttl := cfg.Duration("auth.http.cache.ttl"); ttl > 0 {
		s.cache = newCache(ttl, cfg.Int("auth.http.cache.size"))
	}
	return s, nil
}

// unchecked reports whether TLS protects from listeners only.
func (s *service) unchecked() bool {
	t := s.client.Transport.(*http.Transport).TLSClientConfig
	return t.InsecureSkipVerify && t.VerifyConnection == nil && slices.ContainsFunc(s.requests, func(r *request) bool { return r.url.Scheme == "https" })
}

// send gives the answer to q. A gateway that has nobody to ask is no answer.
func (s *service) send(ctx context.Context, q *http.Request) (answer, error) {
	if s.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.timeout)
		defer cancel()
	}
	var none answer
	a, err := s.client.Do(q.WithContext(ctx))
	if err != nil {
		if u, ok := errors.AsType[*url.Error](err); ok { // its text has the address, and that the password
			err = u.Err
		}
		return none, err
	}
	defer a.Body.Close()
	body, err := io.ReadAll(io.LimitReader(a.Body, maxAnswer))
	switch {
	case err != nil:
		return none, fmt.Errorf("read the answer: %w", err)
	case a.StatusCode == http.StatusBadGateway || a.StatusCode == http.StatusServiceUnavailable || a.StatusCode == http.StatusGatewayTimeout:
		return none, fmt.Errorf("the answer is %d %s", a.StatusCode, http.StatusText(a.StatusCode))
	case a.StatusCode == http.StatusOK && strings.TrimSpace(string(body)) == "ignore":
		return answer{status: ignores}, nil
	}
	return answer{a.StatusCode, body}, nil
}

// watch looks after the servers of all requests until stop is called: whether they take
// connections.
func (s *service) watch() {
	s.servers = map[string]*backend.Server{}
	for _, r := range s.requests {
		address := r.watched()
		if address == "" {
			continue
		}
		if s.servers[address] == nil {
			s.servers[address] = backend.Watch("web service "+address, func(ctx context.Context) error {
				c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
				if err == nil {
					err = c.Close()
				}
				return err
			})
		}
		r.fuse.server = s.servers[address]
	}
}

// watched gives host and port of the server to look after; "" for an example.
func (r *request) watched() string {
	if r.example {
		return ""
	}
	port := r.url.Port()
	if port == "" {
		port = map[string]string{"http": "80", "https": "443"}[r.url.Scheme]
	}
	return net.JoinHostPort(r.url.Hostname(), port)
}

func (s *service) stop() {
	for _, server := range s.servers {
		server.Stop()
	}
	s.client.CloseIdleConnections()
}

// health tells of servers that are away, and of questions that nobody answers though the server
// is there.
func (s *service) health() (away []plugins.Away) {
	for _, server := range s.servers {
		away = append(away, server.Health()...)
	}
	for _, r := range s.requests {
		if why := r.fuse.blown(); why != nil && !r.example && len(r.fuse.server.Health()) == 0 {
			away = append(away, plugins.Away{What: "answer of " + r.shown, Why: why})
		}
	}
	return away
}

// betweenTrials is the time between two requests to an address that does not answer.
const betweenTrials = time.Second

// fuse holds requests back that would only wait for somebody who does not answer.
type fuse struct {
	most   int             // failures in a row; 0: any number
	server *backend.Server // nil: nobody looks after it

	mu       sync.Mutex
	failures int       // in a row; guarded by mu, as the next two
	why      error     // the latest of them
	next     time.Time // when one may try again
}

// enter gives an error where a request would be in vain.
func (f *fuse) enter() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.most == 0 || f.failures < f.most {
		return nil
	}
	now := time.Now()
	if now.Before(f.next) {
		return fmt.Errorf("not asked, after %d failures: %w", f.failures, f.why)
	}
	f.next = now.Add(betweenTrials)
	return nil
}

// leave takes the outcome of a request.
func (f *fuse) leave(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.why = err; err == nil {
		f.failures = 0
		return
	}
	if f.failures++; f.failures == f.most {
		f.next = time.Now().Add(betweenTrials)
	}
	if f.server != nil {
		f.server.Doubt()
	}
}

// blown gives the reason why requests are held back, or nil.
func (f *fuse) blown() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.most == 0 || f.failures < f.most {
		return nil
	}
	return f.why
}
