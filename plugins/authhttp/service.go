package authhttp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// network is how the plugin reaches servers. Tests replace it.
type network struct {
	dial  func(ctx context.Context, network, address string) (net.Conn, error)
	proxy func(*http.Request) (*url.URL, error)
}

func systemNetwork() network { return network{new(net.Dialer).DialContext, http.ProxyFromEnvironment} }

// service is what all requests share.
type service struct {
	network     network
	log         *slog.Logger
	transport   *http.Transport
	client      *http.Client
	timeout     time.Duration // 0: the context's deadline applies
	maxFailures int
	cache       *cache // nil: none

	ctx    context.Context // of the requests that no client owns
	cancel context.CancelFunc

	requests []*request
	servers  map[string]*backend.Server // by name
}

func newService(cfg *config.Config, log *slog.Logger, n network) (*service, error) {
	tls, err := backend.AuthTLS(cfg, "auth.http.ssl")
	if err != nil {
		return nil, err
	}
	dial := n.dial
	// The transport dials without the deadline of the request. A deadline is divided among the addresses of a host.
	if timeout := cmp.Or(cfg.Duration("auth.http.request.connect_timeout"), cfg.Duration("auth.http.request.timeout")); timeout > 0 {
		dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			return n.dial(ctx, network, address)
		}
	}
	idle := 3 * cfg.Int("auth.http.pool_size") // a login has two requests, and topics have their own pool
	s := &service{
		network: n, log: backend.LimitedLogger(log, cfg), timeout: cfg.Duration("auth.http.request.timeout"), maxFailures: cfg.Int("auth.http.max_failures"),
		transport: &http.Transport{
			DialContext: dial, Proxy: n.proxy, TLSClientConfig: tls,
			ForceAttemptHTTP2: true, MaxIdleConns: idle, MaxIdleConnsPerHost: idle, IdleConnTimeout: time.Minute,
		},
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.client = &http.Client{CheckRedirect: backend.Follow, Transport: s.transport}
	if ttl := cfg.Duration("auth.http.cache.ttl"); ttl > 0 {
		s.cache = newCache(ttl, cfg.Int("auth.http.cache.size"))
	}
	return s, nil
}

// isUnverified reports whether a request uses HTTPS and accepts any certificate.
func (s *service) isUnverified() bool {
	t := s.transport.TLSClientConfig
	return t.InsecureSkipVerify && t.VerifyConnection == nil && slices.ContainsFunc(s.requests, func(r *request) bool { return r.url.Scheme == "https" })
}

// response is what the service sent.
type response struct {
	status      int    // 0: no response
	body        []byte // only with status 200
	contentType string
	redirected  bool
}

// maxBody is the largest response body in bytes.
const maxBody = 1 << 20

// send returns the response to q. The status is set even if there is an error about the response.
func (s *service) send(ctx context.Context, q *http.Request) (response, error) {
	if s.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.timeout)
		defer cancel()
	}
	got, err := s.client.Do(q.WithContext(ctx))
	if u, ok := errors.AsType[*url.Error](err); ok { // its text has the URL, which may have the password
		err = u.Err
	}
	if got == nil {
		return response{}, backend.AdviceFor("auth.http.ssl").AddTo(err)
	}
	defer got.Body.Close()
	a := response{status: got.StatusCode, contentType: got.Header.Get("Content-Type"), redirected: got.Request.Response != nil}
	if err != nil { // a redirect that must not be followed
		return a, err
	}
	body, err := io.ReadAll(io.LimitReader(got.Body, maxBody+1)) // with any status, so that the connection can be reused
	switch encoding := got.Header.Get("Content-Encoding"); {
	case isFailure(a.status):
		return a, statusError(a.status)
	case a.status != http.StatusOK:
		return a, nil
	case err != nil:
		return a, fmt.Errorf("read the response: %v", err) // not wrapped: the service has answered, so this is no outage
	case len(body) > maxBody:
		return a, fmt.Errorf("%w: the body is larger than the limit of %d bytes", errMalformed, maxBody)
	case len(body) > 0 && slices.Contains(compressions, strings.ToLower(encoding)):
		return a, fmt.Errorf("%w: Content-Encoding %s is not supported", errMalformed, encoding)
	}
	a.body = body
	return a, nil
}

// compressions are content codings that would hide a denial in the body. The transport removes gzip.
var compressions = []string{"br", "compress", "deflate", "x-gzip", "zstd"}

// isFailure reports whether a status says that the service or a proxy could not handle the request.
func isFailure(status int) bool {
	return status >= http.StatusInternalServerError || status == http.StatusProxyAuthRequired || status == http.StatusRequestTimeout || status == http.StatusTooManyRequests
}

// statusError is an HTTP status.
type statusError int

func (s statusError) Error() string {
	return strings.TrimSpace(fmt.Sprintf("the HTTP service answered %d %s", int(s), http.StatusText(int(s))))
}

// watch checks until stop is called whether the servers of the requests accept connections. If a
// request goes through a proxy, the proxy is checked instead.
func (s *service) watch() {
	s.servers = map[string]*backend.Server{}
	for _, r := range s.requests {
		if r.isExample {
			continue
		}
		first := cmp.Or(r.proxy, r.url)
		address := net.JoinHostPort(first.Hostname(), backend.Port(first))
		name := "web service " + address
		if r.proxy != nil {
			name = "HTTP proxy " + address
		}
		if s.servers[name] == nil {
			s.servers[name] = backend.Watch(name, func(ctx context.Context) error {
				c, err := s.network.dial(ctx, "tcp", address)
				if err == nil {
					err = c.Close()
				}
				return err
			})
		}
		r.breaker.server = s.servers[name]
	}
}

func (s *service) stop() {
	s.cancel()
	for _, server := range s.servers {
		server.Stop()
	}
	s.client.CloseIdleConnections()
}

// health reports unreachable servers, and URLs that do not respond although their server is reachable.
func (s *service) health() (outages []plugins.Outage) {
	for _, server := range s.servers {
		outages = append(outages, server.Health()...)
	}
	for _, r := range s.requests {
		why := r.breaker.openReason()
		if why != nil && (r.hasAnswered.Load() || !r.isExample && r.breaker.server.Err() == nil) {
			outages = append(outages, plugins.Outage{What: "answer of " + r.shown, Message: r.shown + " is not responding", Why: why})
		}
	}
	return outages
}
