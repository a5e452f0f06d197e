// Package impl is the HTTP server of a node. It serves the APIs of the table in apis.go, the console, health checks and
// metrics.
//
// A request to any API passes through the stages of pipeline.go in order: operation lookup, authentication, the role check
// and audit log, path rewriting, validation against the embedded OpenAPI document, and the API's adapter. An error at any
// stage is reported in the format of that API, never in a library's format.
package impl

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/services"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// Kind is the purpose of a listener, which determines who may use it.
type Kind uint8

// The kinds of listeners.
const (
	// API is the listener for programs, which mostly send an API key. The table in apis.go says whom each API admits.
	API Kind = iota
	// Dashboard is the listener of the console, which admin users log in to.
	Dashboard
	// Control serves the APIs without credentials. It is a unix socket that only the node's OS user can open.
	Control
)

// plugin returns the name of the plugin that owns listeners of this kind.
func (k Kind) plugin() string {
	return [...]string{"management", "dashboard", ""}[k]
}

// The timeouts of a request on any listener. The OpenAPI documents limit its body, and the listener's owner limits its connection.
const (
	bodyTimeout    = 30 * time.Second // from the start of handling to the end of the body
	requestTimeout = 15 * time.Second // for handling one management request
)

// Options configure a [Server]. Admin and Config are required.
type Options struct {
	Admin  *services.Set
	Config func() *config.Config
	Logger *slog.Logger
	// Ready returns nil if the node accepts MQTT clients, and otherwise the reason why it does not.
	Ready func() error
	// ReadyForRole is Ready, except that a tiebreaker needs no clients. Nil means Ready.
	ReadyForRole func() error
	// Gate says whether the node may serve management calls. It may be nil.
	Gate *gate.Gate
	// Stopping reports whether the node has begun to shut down. The APIs then respond with 503. It may be nil.
	Stopping func() bool
	// Live returns an error when the node is stuck and should be restarted. If Live is nil, /livez always succeeds.
	Live func() error
	// Changes returns nil if metadata can be changed through this node, and otherwise the reason why it cannot.
	Changes func() error
	// Sync waits until the local metadata includes every write acknowledged in the cluster. It returns false if the
	// metadata may still be stale. Nil means that the node is always up to date.
	Sync func(ctx context.Context) bool
	// SyncLeased is Sync for accounts and bans only, and usually needs no other node. Nil means Sync.
	SyncLeased func(ctx context.Context) bool
	// OneListener reports whether the node has no dashboard listener. Dashboard operations are then served to admin
	// users on the API listener.
	OneListener func() bool
	// ListenerURL returns the URL of the listener "management" or "dashboard", or "" if there is none. It may be nil.
	ListenerURL func(name string) string
	// NodeAPI serves the operations of openapi/node.yaml, to admin users on dashboard listeners and without credentials on
	// control listeners.
	NodeAPI http.Handler
	// Console holds the console's static files, including index.html. It may be nil.
	Console fs.FS
	// MQTT takes over the WebSocket connection of the console's MQTT client, and closes it when the request's context ends. It
	// calls ended when the connection has failed or ended. It may be nil.
	MQTT func(w http.ResponseWriter, r *http.Request, ended func())
	// Processor returns the CPU usage since its last call, from 0 to 1, and whether it is known. It may be nil.
	Processor func() (share float64, known bool)
	// SpareMemory returns how many more bytes of memory the node can use. Nil means that there is no limit.
	SpareMemory func() int64
	// Metrics returns additional Prometheus metrics of this node. It may be nil.
	Metrics func() []Metric
}

// Server handles the HTTP requests of one node. It is safe for concurrent use.
type Server struct {
	o        Options
	log      *slog.Logger
	apis     []*restAPI
	docs     *docs
	console  console
	metrics  http.Handler
	broker   *brokerCollector
	failed   *loginThrottle
	timeout  time.Duration // requestTimeout, or less in tests
	counts   counts
	denied   atomic.Int64 // requests that the caller's role did not allow
	caughtUp atomic.Bool  // the local metadata has been up to date at least once since the start

	shutdown

	originRefused loglimit.Limiter // warnings about other origins
}

// New returns a Server. It does not open any listener.
func New(o Options) (*Server, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Ready == nil {
		o.Ready = func() error { return nil }
	}
	if o.Stopping == nil {
		o.Stopping = func() bool { return false }
	}
	if o.Live == nil {
		o.Live = func() error { return nil }
	}
	if o.ReadyForRole == nil {
		o.ReadyForRole = o.Ready
	}
	if o.Changes == nil {
		o.Changes = o.Ready
	}
	if o.Sync == nil {
		o.Sync = func(context.Context) bool { return true }
	}
	if o.SyncLeased == nil {
		o.SyncLeased = o.Sync
	}
	if o.OneListener == nil {
		o.OneListener = func() bool { return false }
	}
	if o.ListenerURL == nil {
		o.ListenerURL = func(string) string { return "" }
	}
	s := &Server{o: o, log: o.Logger, failed: newLoginThrottle(failBurst, failEvery, failSources), counts: newCounts(), timeout: requestTimeout}
	s.shutdown.init()
	s.o.Metrics = s.accessMetrics
	if o.Metrics != nil {
		s.o.Metrics = func() []Metric { return append(o.Metrics(), s.accessMetrics()...) }
	}
	s.apis = s.newAPIs()
	s.docs = newDocs(s.apis, s.docsSite)
	var err error
	if s.console, err = newConsole(o.Console); err != nil {
		return nil, err
	}
	s.broker = &brokerCollector{s: s}
	s.metrics = s.newMetrics()
	return s, nil
}

// Handler returns the handler for listeners of kind k.
func (s *Server) Handler(k Kind) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		start := time.Now()
		a := &statusRecorder{ResponseWriter: w}
		api := s.apiOf(k, r)
		defer func() {
			if fault := recover(); fault != nil {
				if fault == http.ErrAbortHandler {
					panic(fault)
				}
				s.log.Error("request failed", "method", r.Method, "path", r.URL.Path, "err", fmt.Sprint(fault), "stack", string(debug.Stack()))
				if a.status != 0 {
					panic(http.ErrAbortHandler) // a partial response must not look complete
				}
				s.refuse(a, api, fail(admin.Internal))
			}
			s.counts.add(api, a.status, time.Since(start))
		}()
		s.serveInTurn(k, api, a, r)
	})
}

// serve dispatches a request to an API or a page.
func (s *Server) serve(k Kind, api *restAPI, w http.ResponseWriter, r *http.Request) {
	ctx := admin.WithOrigin(r.Context(), s.passwordOrigin(r))
	r = r.WithContext(ctx)
	isDocs := s.docs.Serves(r)
	if (isDocs || api != nil) && s.applyCORS(k, w, r) {
		return
	}
	if isDocs {
		s.docs.serve(k, w, r)
		return
	}
	if api != nil {
		if !s.rejectCrossOrigin(k, api, w, r) {
			s.serveAPI(api, k, w, r)
		}
		return
	}
	if port := s.describePort(Dashboard); k == API && port != "" && strings.HasPrefix(r.URL.Path, prefixNode+"/") {
		rejectAsJSON(w, r, http.StatusNotFound, "no such API operation: the node API is served on the dashboard listener"+port)
		return
	}
	if _, _, named := r.BasicAuth(); named && !s.caughtUp.Load() && !isHealthCheck(r) {
		s.catchUp(ctx, s.o.Sync) // credentials are part of the metadata
	}
	s.page(k, w, r)
}

// catchUp brings the local metadata up to date and reports whether it succeeded.
func (s *Server) catchUp(ctx context.Context, syncStore func(context.Context) bool) bool {
	if !syncStore(ctx) {
		return false
	}
	if s.caughtUp.CompareAndSwap(false, true) {
		s.failed.forget() // earlier logins may have failed only because the metadata was stale
	}
	return true
}

// statusRecorder records the status code of a response.
type statusRecorder struct {
	http.ResponseWriter
	status int
}

// WriteHeader implements [http.ResponseWriter].
func (a *statusRecorder) WriteHeader(status int) {
	if a.status == 0 && status >= 200 {
		a.status = status
	}
	a.ResponseWriter.WriteHeader(status)
}

// Write implements [http.ResponseWriter].
func (a *statusRecorder) Write(p []byte) (int, error) {
	if a.status == 0 {
		a.status = http.StatusOK
	}
	return a.ResponseWriter.Write(p)
}

// Unwrap gives [http.ResponseController] access to the underlying writer.
func (a *statusRecorder) Unwrap() http.ResponseWriter { return a.ResponseWriter }
