package impl

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/labstack/echo/v4"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/internal/membudget"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// call is an authenticated request for an operation.
type call struct {
	match
	api      *restAPI
	actor    caller.Actor
	listener Kind
	reserved []membudget.Reservation
	err      error // what the adapter returned, if the API's router came from newRouter
}

type callKey struct{}

// callOf returns the call that a request of an API's handler belongs to.
func callOf(r *http.Request) *call { return r.Context().Value(callKey{}).(*call) }

// apiOf returns the API that a request's path belongs to, or nil.
func (s *Server) apiOf(k Kind, r *http.Request) *restAPI {
	path := r.URL.EscapedPath()
	for _, a := range s.apis {
		rest, ok := strings.CutPrefix(path, a.prefix)
		if ok && (strings.HasPrefix(rest, "/") || rest == "" && a.compatible) && (k != API || !a.operator) {
			return a
		}
	}
	return nil
}

// notOnThisListener is the reason for a request whose credentials are notServed.
const notOnThisListener = "admin users log in on the dashboard listener"

// serveAPI is the request pipeline of all APIs. The caller is authenticated even if the path matches no operation, so
// that the response does not reveal which operations exist.
func (s *Server) serveAPI(a *restAPI, k Kind, w http.ResponseWriter, r *http.Request) {
	m, found := a.operations().find(r.Method, r.URL.EscapedPath())
	if found && !m.op.safe && !a.operator {
		s.changes.Add(1) // before the check, so that Drain misses no change
		defer s.changes.Add(-1)
	}
	if s.o.Stopping() {
		s.refuse(w, a, errStopping)
		return
	}
	if found && m.op.safe {
		w = s.refuseIfStopped(w, a)
	}
	if found && k == API && m.op.dashboard && !s.o.OneListener() {
		m, found = match{}, false
	}
	// Catch up before authenticating, because credentials and roles are part of the metadata.
	syncStore := s.o.Sync
	if found && m.op.leased {
		syncStore = s.o.SyncLeased
	}
	if k != Control {
		if err := s.checkState(w, r, m.op, syncStore); err != nil && a.operator {
			a.format.reject(w, r, http.StatusServiceUnavailable, err.Error())
			return
		} else if err != nil {
			s.refuse(w, a, err)
			return
		}
	}
	if !a.operator {
		ctx, cancel := context.WithTimeout(r.Context(), s.timeout)
		defer cancel()
		if k == Control && !s.catchUp(ctx, syncStore) {
			w.Header().Set(staleHeader, "true")
		}
		if found && m.op.untimed {
			ctx = r.Context()
		}
		r = r.WithContext(ctx)
	}
	ctx, caveats := admin.WithAbsent(r.Context())
	w, r = &caveatWriter{w, caveats, a.operator}, r.WithContext(ctx)

	c := &call{match: m, api: a, listener: k, actor: anonymous}
	switch required := a.credentials(k, m.op); {
	case required == notServed:
		a.format.reject(w, r, http.StatusNotFound, notOnThisListener+s.describePort(Dashboard))
		return
	case found && m.op.metrics && (origin(r).IsLoopback() || s.o.Config().Bool("management.public_metrics")):
		c.actor.Role = caller.Viewer
	case !found || !m.op.open:
		var ok bool
		if c.actor, ok = s.authenticate(k, required, w, r, a, m.op); !ok {
			return
		}
	}
	if !found {
		a.notFound(w, r)
		return
	}
	if k != Control && isUnconfirmed(w) && m.op.role == caller.Viewer && slices.ContainsFunc(c.actor.Roles(), canView) {
		c.actor.Role, c.actor.Scope = caller.Viewer, nil // so that secrets are masked
	}
	if m.op.open && !a.compatible {
		w.Header().Set("Cache-Control", "no-store") // the response to a login has a token
	}
	s.guard(*c, w, r, func(w http.ResponseWriter, r *http.Request) {
		if !c.op.safe && !c.op.open { // a login may renew a hash, which changes nobody's access
			r = r.WithContext(raftstore.WithReceipt(r.Context()))
			w = &confirmingWriter{w, r.Context(), s.o.Admin.Cluster, k == Control && !s.o.Admin.Cluster.Engine.HasLogins()}
		}
		switch {
		case c.op.checksPassword:
			s.runThrottled(c, w, r)
		case c.op.waits:
			s.runWaiting(c, w, r)
		default:
			a.run(c, w, r)
		}
	})
}

func canView(r caller.Role) bool { return r.Allows(caller.Viewer) }

// notFound responds to a request that matches no operation.
func (a *restAPI) notFound(w http.ResponseWriter, r *http.Request) {
	var allowed []string
	for _, method := range slices.Sorted(maps.Keys(a.operations().byMethod)) {
		if _, other := a.operations().find(method, r.URL.EscapedPath()); other && method != r.Method {
			allowed = append(allowed, method)
		}
	}
	if len(allowed) == 0 {
		a.format.reject(w, r, http.StatusNotFound, "no such API operation")
		return
	}
	methods := strings.Join(allowed, ", ")
	if !a.compatible { // those of EMQ do not respond with 405
		w.Header().Set("Allow", methods)
	}
	a.format.reject(w, r, http.StatusMethodNotAllowed, fmt.Sprintf("this path does not allow the method %.20s; use %s", r.Method, methods))
}

// runThrottled runs an operation that reveals whether a password is correct, and counts its failures.
func (s *Server) runThrottled(c *call, w http.ResponseWriter, r *http.Request) {
	if s.rejectIfThrottled(w, r, c.api) {
		return
	}
	out := &statusRecorder{ResponseWriter: w}
	c.api.run(c, out, r)
	wrong := []admin.Kind{admin.LoginUnknown, admin.LoginWrong, admin.OldPasswordWrong}
	if out.status == http.StatusUnauthorized || slices.Contains(wrong, admin.KindOf(c.err)) {
		s.loginFailed(r)
	}
}

// run validates an authorized request and passes it to the API's handler. The path is rewritten into its canonical form,
// so that the handler's router cannot choose another operation than the one that was authorized.
func (a *restAPI) run(c *call, w http.ResponseWriter, r *http.Request) {
	r = r.Clone(context.WithValue(r.Context(), callKey{}, c))
	r.URL.Path, r.URL.RawPath = a.operations().rewritten(c.match)
	defer c.releaseMemory()
	err := a.input.validate(c.match, w, r)
	if err == nil && a.input.conditional {
		var p admin.Precondition
		p, err = readPrecondition(c.op, w, r)
		r = r.WithContext(admin.WithPrecondition(r.Context(), p))
	}
	if rejected, ok := errors.AsType[*rejection](err); ok {
		a.format.reject(w, r, rejected.status, rejected.message)
	} else if err != nil {
		audit.Fail(r.Context(), err)
		if err == errOverloaded {
			w.Header().Set("Retry-After", retryLeader)
		}
		a.format.refuse(w, err)
	} else {
		a.handler.ServeHTTP(w, r)
	}
}

// newRouter returns the router for the generated server of an EMQ API. It reports the adapter's errors in the API's
// format, and tells the plugins through which listener the request came.
func (s *Server) newRouter() *echo.Echo {
	e := echo.New()
	e.Use(func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(ec echo.Context) error {
			r := ec.Request()
			ec.SetRequest(r.WithContext(plugins.WithCaller(r.Context(), callOf(r).listener.plugin())))
			return next(ec)
		}
	})
	e.HTTPErrorHandler = func(err error, ec echo.Context) {
		c := callOf(ec.Request())
		c.err = translateRouterError(err)
		audit.Fail(ec.Request().Context(), c.err) // most errors of v2 and v3 have status 200
		if !ec.Response().Committed {
			s.refuse(ec.Response(), c.api, c.err)
		}
	}
	return e
}

// refuse writes an error response in the format of a, which may be nil.
func (s *Server) refuse(w http.ResponseWriter, a *restAPI, err error) {
	if err == errStopping { // so that the caller's next request reaches another node
		w.Header().Set("Connection", "close")
	}
	switch admin.KindOf(err) {
	case admin.Retryable:
		w.Header().Set("Retry-After", retryLeader)
	case admin.Internal:
		if errors.Is(err, context.Canceled) { // the client has disconnected
			break
		}
		s.log.Error("request failed", "err", err)
	}
	s.formatOf(a).refuse(w, err)
}

// retryLeader is the Retry-After value while there is no leader: about the length of an election, in seconds.
const retryLeader = "2"

func fail(k admin.Kind) error { return &admin.Error{Kind: k} }

// formatOf returns the error format of an API. Paths outside the APIs, for which a is nil, have the format of v3.
func (s *Server) formatOf(a *restAPI) errorFormat {
	if a == nil {
		return s.formatV3()
	}
	return a.format
}

func writeText(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain")
	w.Header().Set("Content-Length", strconv.Itoa(len(text)))
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text) // the client may have disconnected
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	var b bytes.Buffer
	if err := json.NewEncoder(&b).Encode(body); err != nil {
		panic(err) // only this package's own types are encoded here
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(b.Len()))
	w.WriteHeader(status)
	_, _ = b.WriteTo(w) // the client may have disconnected
}
