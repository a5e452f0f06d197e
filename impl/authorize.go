package impl

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/auditlog"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/impl/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The values of x-required-role that are not roles.
const (
	anyRole caller.Role = "any"  // every authenticated caller
	noRole  caller.Role = "none" // no credentials are needed
)

// admit returns the widest of the caller's roles that allows the operation. If there is none, it returns the reason.
func (c call) admit() (role caller.Role, denial string) {
	op, a := c.op, c.actor
	hasTopics := len(a.Topics()) > 0
	switch {
	case op.role == noRole && op.open:
		return a.Role, ""
	case op.role != anyRole && !op.role.Valid():
		return "", fmt.Sprintf("the operation %s declares no role, so nobody may use it", op.id)
	case !a.Role.Valid():
		return "", "this account has no role"
	case op.usersOnly && a.Kind == caller.APIKey:
		return "", fmt.Sprintf("the operation %s requires an admin user, not an API key", op.id)
	case hasTopics && (c.api == nil || c.api.prefix != lacewing.Path):
		return "", fmt.Sprintf("the API key %q has topics, so it can use only the Lacewing API (%s)", a.Name, lacewing.Path)
	case op.role == anyRole, op.self != "" && a.Kind == caller.User && c.params[op.self] == a.Name:
		return a.Role, ""
	}
	checksTopics := slices.Contains(op.also, caller.Backend)
	for _, role := range slices.Backward(a.Roles()) {
		if op.allows(role) && (!hasTopics || checksTopics || role == caller.Provisioner) {
			return role, ""
		}
	}
	sufficient := slices.DeleteFunc(slices.Clone(caller.Roles), func(r caller.Role) bool { return !op.allows(r) })
	return "", fmt.Sprintf("the operation %s requires the role %s, and %q has the role %s", op.id, listRoles(sufficient, "or"), a.Name, listRoles(a.Roles(), "and"))
}

func (p *policy) allows(r caller.Role) bool { return r.Allows(p.role) || slices.Contains(p.also, r) }

// listRoles joins roles as in "backend, operator or admin".
func listRoles(roles []caller.Role, conjunction string) string {
	names, last := conv.Map(roles, func(r caller.Role) string { return string(r) }), len(roles)-1
	if last == 0 {
		return names[0]
	}
	return strings.Join(names[:last], ", ") + " " + conjunction + " " + names[last]
}

// isRevoked reports whether the caller of a running request has lost its account, the role, or any of its topics.
func (s *Server) isRevoked(c call, r *http.Request) bool {
	had := c.actor.Topics()
	c.actor = s.reauthenticate(r, c.actor)
	has := c.actor.Topics()
	isLost := func(filter string) bool { return !admin.Covers(has, filter) }
	isNarrowed := len(has) > 0 && (len(had) == 0 || slices.ContainsFunc(had, isLost))
	_, denial := c.admit()
	return denial != "" || isNarrowed
}

// guard is the middleware that every operation of every API passes through. It enforces the operation's role, masks
// secrets in the response, limits the memory of a page, and writes the audit log.
func (s *Server) guard(c call, w http.ResponseWriter, r *http.Request, next http.HandlerFunc) {
	role, denial := c.admit()
	if denial != "" {
		s.deny(c, w, r, denial)
		return
	}
	c.actor.Role = role
	r = r.WithContext(caller.With(r.Context(), c.actor))
	if c.actor.Role == caller.Provisioner {
		r = r.WithContext(raftstore.WithoutSuperusers(r.Context()))
	}
	if c.op.redact && c.actor.Role != caller.Admin {
		next = redacted(next)
	}
	if c.op.paging.size != nil {
		next = s.withinMemory(c, next)
	}
	if c.op.audit == auditNever {
		s.recordRefusal(c, w, r, next)
		return
	}
	if r.Method == http.MethodGet && c.op.audit == auditAlways && c.actor.Kind != caller.Control {
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		r = r.WithContext(ctx)
		go s.cancelWhenRevoked(c, r.Clone(ctx), cancel)
	}
	s.record(c, w, r, next)
}

// deny records a denied request and responds with 403.
func (s *Server) deny(c call, w http.ResponseWriter, r *http.Request, reason string) {
	s.denied.Add(1)
	e := c.entry(r)
	e.Result, e.Error = auditlog.Denied, audit.Truncate(reason, maxAuditText)
	s.o.Admin.Audit.Observe(e)
	s.formatOf(c.api).reject(w, r, http.StatusForbidden, reason)
}

// recheckEvery is how often the caller of a stream is checked again.
const recheckEvery = time.Second

// cancelWhenRevoked ends a long response, such as a trace, when its caller loses the role or the account. It returns
// when the request's context ends.
func (s *Server) cancelWhenRevoked(c call, r *http.Request, cancel context.CancelFunc) {
	defer cancel()
	tick := time.NewTicker(recheckEvery)
	defer tick.Stop()
	for {
		select {
		case <-r.Context().Done():
			return
		case <-tick.C:
			if s.isRevoked(c, r) {
				return
			}
		}
	}
}

// redacted masks possible secrets in the responses of next. Settings and error texts can hold secrets that their
// owners do not know to be secret, such as a token in a URL.
func redacted(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		held := &heldResponse{ResponseWriter: w, status: http.StatusOK}
		next(held, r)
		body := held.body.Bytes()
		if len(body) > 0 && strings.HasPrefix(w.Header().Get("Content-Type"), "application/json") {
			var err error
			if body, err = audit.MaskJSON(body); err != nil {
				panic(fmt.Errorf("mask the response: %w", err)) // the handlers encode valid JSON
			}
			if bytes.HasSuffix(held.body.Bytes(), []byte("\n")) {
				body = append(body, '\n')
			}
		} else {
			body = []byte(audit.MaskText(string(body)))
		}
		w.Header().Del("Content-Length")
		w.WriteHeader(held.status)
		_, _ = w.Write(body) // the client may have disconnected
	}
}

// heldResponse keeps a response in memory.
type heldResponse struct {
	http.ResponseWriter
	status int
	body   bytes.Buffer
}

// WriteHeader implements [http.ResponseWriter].
func (h *heldResponse) WriteHeader(status int) { h.status = status }

// Write implements [http.ResponseWriter].
func (h *heldResponse) Write(p []byte) (int, error) { return h.body.Write(p) }

// SetReadDeadline serves [http.ResponseController]. There is no Unwrap, because a flush would send the header early.
func (h *heldResponse) SetReadDeadline(t time.Time) error {
	return http.NewResponseController(h.ResponseWriter).SetReadDeadline(t)
}

// SetWriteDeadline serves [http.ResponseController].
func (h *heldResponse) SetWriteDeadline(t time.Time) error {
	return http.NewResponseController(h.ResponseWriter).SetWriteDeadline(t)
}

// accessMetrics returns the metrics of roles, the audit log and single sign-on.
func (s *Server) accessMetrics() []Metric {
	st := s.o.Admin.Audit.Stats()
	return []Metric{
		{Name: "lacewing_api_denied_total", Help: "API requests that were denied because of the caller's role.", Counter: true, Value: float64(s.denied.Load())},
		{Name: "lacewing_audit_entries", Help: "Entries in the audit log.", Value: float64(st.Entries)},
		{Name: "lacewing_audit_bytes", Help: "Size of the audit log, which audit.max_size limits.", Value: float64(st.Bytes)},
		{Name: "lacewing_audit_pending", Help: "Audit entries that are stored only on this node.", Value: float64(st.Pending)},
		{Name: "lacewing_audit_dropped_total", Help: "Audit entries that were lost before they could be replicated.", Counter: true, Value: float64(st.Dropped)},
		{Name: "lacewing_oidc_failures_total", Help: "Requests to the OpenID Connect provider that failed.", Counter: true, Value: float64(s.o.Admin.Accounts.OIDC().Failures())},
	}
}
