package listen

import (
	"context"
	"errors"
	"log"
	"log/slog"
	"net"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/control"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
)

// Limits of HTTP connections. A handler that streams its response sets its own deadline.
const (
	headerTimeout = 10 * time.Second
	bodyTimeout   = 30 * time.Second
	writeTimeout  = control.Timeout // the node API has the longest calls
	idleTimeout   = 60 * time.Second
	maxHeader     = 64 << 10
	stopTimeout   = 3 * time.Second // for requests in progress when a listener closes
)

// httpServers holds the HTTP listeners and the control socket.
type httpServers struct {
	bind func(network, address string) (net.Listener, error)
	room func() int // for the connections of one listener
	log  *slog.Logger

	mu   sync.Mutex // guards open
	open []*httpListener

	draining sync.WaitGroup // closed listeners that still have requests in progress
}

// httpListener is an open HTTP listener or the control socket.
type httpListener struct {
	name    string       // such as "http management"
	spec    httpSpec     // zero for the control socket
	remove  func() error // removes the files of the control socket; otherwise nil
	bound   net.Addr
	socket  net.Listener  // below TLS
	cert    *certs.Bundle // nil without TLS
	limiter *impl.Limiter // nil for the control socket
	server  *http.Server
	done    chan struct{} // closed when the server has stopped accepting
}

// httpSpec is the configuration of an HTTP listener.
type httpSpec struct {
	plugin    string // management, dashboard or challengeService
	scheme    string // http or https
	address   string
	acceptors int
	max       int // requests in progress
	access    transport.Access
	tls       *transport.TLS
	handler   http.Handler
}

// equal compares two specs, ignoring their handlers.
func (s httpSpec) equal(o httpSpec) bool {
	s.handler, o.handler = nil, nil
	return reflect.DeepEqual(s, o)
}

// ServeControl serves handler on the control socket, and calls remove when the set has closed it.
func (s *Set) ServeControl(socket net.Listener, handler http.Handler, remove func() error) {
	l := &httpListener{name: "control socket", remove: remove, socket: socket, bound: socket.Addr()}
	s.http.serve(l, socket, handler)
}

// challengeService takes the place of a plugin's name for the listener that answers ACME challenges. It serves no API.
const challengeService = "acme"

// maxChallengeClients takes the place of max_clients for that listener, which anyone can reach.
const maxChallengeClients = 64

// OpenChallenge opens the listener that answers ACME challenges. [Set.CloseHTTP] closes it.
func (s *Set) OpenChallenge(address string, handler http.Handler) error {
	_, err := s.http.listen(httpSpec{plugin: challengeService, scheme: "http", address: address, max: maxChallengeClients, handler: handler})
	return err
}

// URL returns the base URL of the plugin management or dashboard, or "" if it has no open listener.
func (s *Set) URL(plugin string) string {
	for _, scheme := range schemes {
		if a := s.Addr(scheme + " " + plugin); a != "" {
			return scheme + "://" + a
		}
	}
	return ""
}

// HTTPListeners describes the HTTP listeners for the listener lists of the REST APIs.
func (s *Set) HTTPListeners() []admin.Listener {
	var out []admin.Listener
	for _, l := range s.http.servingAPI() {
		stats := l.limiter.Stats()
		row := admin.Listener{
			Service: admin.ServiceAPI, Protocol: l.spec.scheme, Address: displayAddress(l.spec.address, l.bound),
			Acceptors: l.spec.acceptors, MaxConnections: l.spec.max, Connections: stats.Connections,
		}
		if l.spec.plugin == "dashboard" {
			row.Service = admin.ServiceDashboard
		}
		if n := stats.Evicted; n > 0 {
			row.Shutdowns = map[string]int64{"overload": n}
		}
		out = append(out, row)
	}
	return out
}

// CloseHTTP closes the remaining HTTP listeners and the control socket, and waits for requests in progress.
func (s *Set) CloseHTTP() error {
	h := &s.http
	h.mu.Lock()
	open := slices.Clone(h.open)
	h.mu.Unlock()
	var errs []error
	for _, l := range open {
		errs = append(errs, h.stop(l))
	}
	h.draining.Wait()
	return errors.Join(errs...)
}

// list returns the open HTTP listeners of a plugin, or of all plugins if plugin is "". It omits the control socket.
func (h *httpServers) list(plugin string) []*httpListener {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []*httpListener
	for _, l := range h.open {
		if l.remove == nil && (plugin == "" || l.spec.plugin == plugin) {
			out = append(out, l)
		}
	}
	return out
}

// servingAPI returns the open listeners of the plugins management and dashboard.
func (h *httpServers) servingAPI() []*httpListener {
	return slices.DeleteFunc(h.list(""), func(l *httpListener) bool { return l.spec.plugin == challengeService })
}

// listen binds the address of s and serves it until stop is called.
func (h *httpServers) listen(s httpSpec) (*httpListener, error) { return h.listenAt(s.address, s) }

func (h *httpServers) listenAt(at string, s httpSpec) (*httpListener, error) {
	l := &httpListener{name: s.scheme + " " + s.plugin, spec: s}
	l.limiter = impl.NewLimiter(s.max, h.room, h.log.With("listener", l.name))
	network, address, err := transport.ParseAddress(at)
	if err != nil {
		return nil, &startup.Error{What: "listener " + l.name, Err: err, Code: startup.ExitConfig}
	}
	socket, err := h.bind(network, address)
	if err != nil {
		return nil, startup.ListenError(l.name, at, err)
	}
	if s.plugin == challengeService {
		socket = proxySkipper{socket}
	}
	socket = l.limiter.Listener(&ipFilter{Listener: socket, access: s.access, log: h.log.With("listener", l.name)})
	l.socket, l.bound = socket, socket.Addr()
	if s.tls != nil {
		if l.cert, err = certs.Load(*s.tls); err != nil {
			return nil, errors.Join(err, socket.Close())
		}
		socket = l.cert.Listener(socket)
	}
	h.serve(l, socket, s.handler)
	return l, nil
}

func (h *httpServers) serve(l *httpListener, socket net.Listener, handler http.Handler) {
	l.done = make(chan struct{})
	l.server = &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       bodyTimeout,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeader,
		// The handler treats "OPTIONS *" like any other unknown path.
		DisableGeneralOptionsHandler: true,
		ErrorLog:                     log.New(&httpErrorLog{log: h.log.With("listener", l.name)}, "", 0),
	}
	if l.limiter != nil {
		l.limiter.Attach(l.server)
	}
	h.mu.Lock()
	h.open = append(h.open, l)
	h.mu.Unlock()
	go func() {
		defer close(l.done)
		err := l.server.Serve(socket)
		if err != nil && !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			h.log.Error("HTTP listener failed", "listener", l.name, "err", err)
		}
	}()
}

// stop closes a listener. Requests in progress get stopTimeout to finish. stop does not wait for them, because the
// caller may be one of them; CloseHTTP does.
func (h *httpServers) stop(l *httpListener) error {
	h.mu.Lock()
	h.open = slices.DeleteFunc(h.open, func(o *httpListener) bool { return o == l })
	h.mu.Unlock()
	err := l.socket.Close()
	<-l.done
	if l.remove != nil {
		err = errors.Join(err, l.remove())
	}
	h.draining.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		if l.server.Shutdown(ctx) != nil { // a profile is still running, or a client is not reading
			if err := l.server.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
				h.log.Debug("cannot close the connections of a listener", "listener", l.name, "err", err)
			}
		}
	})
	return err
}

// replace closes old and then opens s, which may have the same address. If that fails, it reopens old. It returns
// the listener that is open afterwards, or nil if there is none.
func (h *httpServers) replace(old *httpListener, s httpSpec) (*httpListener, error) {
	if err := h.stop(old); err != nil {
		return nil, err
	}
	l, err := h.listen(s)
	if err == nil {
		return l, nil
	}
	address := old.spec.address
	if _, port, perr := net.SplitHostPort(old.bound.String()); perr == nil && (address == "0" || strings.HasSuffix(address, ":0")) {
		address = strings.TrimSuffix(address, "0") + port // the port that the system had chosen
	}
	l, reopenErr := h.listenAt(address, old.spec)
	return l, errors.Join(err, reopenErr)
}
