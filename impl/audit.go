package impl

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/auditlog"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/internal/forwarded"
	"github.com/lacewing-mqtt/lacewing/internal/textfile"
)

// auditMode is the value of x-audit. An unknown value counts as auditAlways.
type auditMode string

const (
	auditNever    auditMode = "never"
	auditAlways   auditMode = "always"
	auditRequest  auditMode = "request"  // the masked body is the entry's value after
	auditCoalesce auditMode = "coalesce" // repeats are only counted
	auditLogin    auditMode = "login"    // likewise, and the handler identifies the caller
)

// loginAction is the action of every login, whichever API or method it uses.
const loginAction = "login"

// Limits in bytes on the texts of an audit entry, which callers choose.
const (
	maxAuditName = 256
	maxAuditText = 1024
)

// newEntry returns an audit entry that says who calls, and from where.
func newEntry(r *http.Request, a caller.Actor, action string) auditlog.Entry {
	e := auditlog.Entry{Action: action, ForwardedFor: audit.Truncate(strings.Join(r.Header.Values("X-Forwarded-For"), ", "), maxAuditName)}
	if address := forwarded.Caller(r); address.IsValid() {
		e.Address = address.String()
	}
	setActor(&e, a)
	return e
}

func setActor(e *auditlog.Entry, a caller.Actor) {
	e.Actor, e.ActorKind, e.Role = audit.Truncate(a.Name, maxAuditName), string(a.Kind), string(a.Role)
	e.Minor = !a.Role.Allows(caller.Operator) && a.Role != caller.Provisioner
}

// entry returns the audit entry of a call, without a result. Undeclared query parameters are omitted, because v3
// accepts body fields there, including passwords.
func (c call) entry(r *http.Request) auditlog.Entry {
	e := newEntry(r, c.actor, c.op.id)
	if c.api != nil { // it is nil for /metrics
		e.API = c.api.name
	}
	if c.op.audit == auditLogin {
		e.Action = loginAction
	}
	e.Parameters = map[string]string{}
	var target []string
	add := func(name, value string) {
		if audit.IsSecret(name) {
			value = audit.Stars
		}
		e.Parameters[name] = audit.Truncate(audit.MaskText(value), maxAuditName)
	}
	for _, s := range c.op.segments {
		if s.param {
			add(s.text, c.params[s.text])
			target = append(target, e.Parameters[s.text])
		}
	}
	query := r.URL.Query()
	for _, name := range slices.Sorted(maps.Keys(c.op.query)) {
		if query.Has(name) {
			add(name, strings.Join(query[name], ","))
			if len(c.params) == 0 {
				target = append(target, name+"="+e.Parameters[name])
			}
		}
	}
	e.Target = strings.Join(target, " ")
	return e
}

// recordRefusal runs an operation that is not audited. It still writes an entry if the caller's topics have not allowed the request.
func (s *Server) recordRefusal(c call, w http.ResponseWriter, r *http.Request, next http.HandlerFunc) {
	if len(c.actor.Topics()) == 0 {
		next(w, r)
		return
	}
	out := &resultRecorder{ResponseWriter: w}
	if next(out, r); out.status == http.StatusForbidden {
		e := c.entry(r)
		describeResult(&e, audit.Details{}, out, true)
		s.o.Admin.Audit.Observe(e)
	}
}

// record runs next and writes its audit entry.
func (s *Server) record(c call, w http.ResponseWriter, r *http.Request, next http.HandlerFunc) {
	log, e := s.o.Admin.Audit, c.entry(r)
	ctx, note := audit.WithNote(r.Context())
	r = r.WithContext(ctx)
	var body *bodyRecorder
	if c.op.audit == auditRequest && r.Body != nil {
		body = &bodyRecorder{ReadCloser: r.Body}
		r.Body = body
	}
	repeatable := c.op.audit == auditCoalesce || c.op.audit == auditLogin
	if !repeatable {
		e = log.Begin(ctx, e, c.op.auditFirst)
	}
	out := &resultRecorder{ResponseWriter: w}
	returned, finished := false, false
	finish := func() {
		if finished {
			return
		}
		finished = true
		if body != nil {
			body.describe(r, c, e.Target)
		}
		describeResult(&e, note.Details(), out, returned)
		switch {
		case repeatable:
			log.Observe(e)
		case e.Result == auditlog.OK && note.HasJob():
			recordJob(ctx, log, e, note)
		default:
			log.Finish(ctx, e)
		}
	}
	conclude := func() { returned = true; finish() }
	if r.Method == http.MethodGet && !repeatable {
		// A trace can run for hours, and no secret should leave before its entry exists.
		out.beforeSuccess = conclude
	}
	defer finish() // also after a panic
	next(out, r.WithContext(audit.WithConclude(ctx, conclude)))
	returned = true
}

// recordJob writes the entry of a request that has started a background job: now without a result, and again when the job
// ends.
func recordJob(ctx context.Context, log *auditlog.Log, e auditlog.Entry, note *audit.Note) {
	e.Result = ""
	log.Finish(ctx, e)
	note.AfterJob(func(after json.RawMessage, err error) {
		e.Result, e.After = auditlog.OK, after
		if err != nil {
			e.Result, e.Error = auditlog.Failed, audit.Truncate(audit.MaskText(errorText(err)), maxAuditText)
		}
		log.Finish(ctx, e)
	})
}

// describeResult completes an entry after its request. returned is false if the handler panicked.
func describeResult(e *auditlog.Entry, d audit.Details, out *resultRecorder, returned bool) {
	if d.Actor.Kind != "" {
		setActor(e, d.Actor)
	}
	e.Target, e.Before, e.After = cmp.Or(d.Summary, audit.Truncate(cmp.Or(d.Target, e.Target), maxAuditText)), d.Before, d.After
	if d.DryRun {
		e.Target = strings.TrimSpace("dry run of " + e.Target)
	}
	var reason string
	switch {
	case d.Err != nil:
		reason = errorText(d.Err)
	case !returned:
		reason = "the request was aborted"
	case out.status >= http.StatusBadRequest:
		var failure struct{ Message string }
		_ = json.Unmarshal(out.failure, &failure) // it may be plain text
		reason = cmp.Or(failure.Message, strings.TrimSpace(string(out.failure)), http.StatusText(out.status))
	default:
		e.Result = auditlog.OK
		return
	}
	e.Result, e.Error = auditlog.Failed, audit.Truncate(audit.MaskText(reason), maxAuditText)
	if slices.Contains([]int{http.StatusUnauthorized, http.StatusForbidden, http.StatusTooManyRequests}, out.status) ||
		slices.Contains([]admin.Kind{admin.LoginUnknown, admin.LoginWrong, admin.LoginLocal, admin.OldPasswordWrong}, admin.KindOf(d.Err)) {
		e.Result = auditlog.Denied
	}
}

// errorText omits the cause of a management error, which usually repeats its message.
func errorText(err error) string {
	if e, ok := errors.AsType[*admin.Error](err); ok && e.Message != "" {
		return e.Message
	}
	return err.Error()
}

// resultRecorder records the status of a response, and the beginning of the body of an error response.
type resultRecorder struct {
	statusRecorder
	failure       []byte
	beforeSuccess func() // if set, called before a successful response begins
}

// WriteHeader implements [http.ResponseWriter].
func (o *resultRecorder) WriteHeader(status int) {
	if o.status == 0 && status/100 == 2 && o.beforeSuccess != nil {
		o.beforeSuccess()
	}
	o.statusRecorder.WriteHeader(status)
}

// Write implements [http.ResponseWriter].
func (o *resultRecorder) Write(p []byte) (int, error) {
	if o.status == 0 {
		o.WriteHeader(http.StatusOK)
	}
	if o.status >= http.StatusBadRequest {
		o.failure = append(o.failure, p[:min(len(p), 4*maxAuditText-len(o.failure))]...)
	}
	return o.ResponseWriter.Write(p)
}

// bodyRecorder keeps a copy of a request body as the handler reads it.
type bodyRecorder struct {
	io.ReadCloser
	text bytes.Buffer
}

// Read implements [io.Reader].
func (b *bodyRecorder) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.text.Write(p[:min(n, maxAuditedBody-b.text.Len())])
	return n, err
}

// describe reports the body as the request's change. It replaces what the steps of the request have reported, such as
// the last of many bans. A body that is not a JSON object is omitted, because it cannot be masked.
func (b *bodyRecorder) describe(r *http.Request, c call, target string) {
	fields := map[string]json.RawMessage{}
	if json.Unmarshal(textfile.TrimBOM(b.text.Bytes()), &fields) != nil || fields == nil {
		fields = map[string]json.RawMessage{}
	}
	if query := r.URL.Query(); c.api.input.merge && c.op.body != nil { // as in [parameters]
		for name, schema := range c.op.body.Properties {
			if query.Has(name) {
				fields[name] = asJSON(query.Get(name), schema.Value)
			}
		}
	}
	// The filter by target must find the actions on a client, and the creation of anything that has a name.
	named := ""
	for _, name := range []string{"client_id", "clientid", "client_ids", "name"} {
		var one string
		var many []string
		_, _ = json.Unmarshal(fields[name], &one), json.Unmarshal(fields[name], &many) // at most one succeeds
		named = cmp.Or(named, one, strings.Join(many, " "))
	}
	if len(c.params) == 0 { // a query only qualifies the name
		target = strings.TrimSpace(named + " " + target)
	}
	audit.Target(r.Context(), target)
	if len(fields) > 0 {
		audit.Change(r.Context(), nil, fields)
	}
}

// auditFailedLogin records credentials that were rejected before the request reached an operation.
func (s *Server) auditFailedLogin(r *http.Request, name, reason string) {
	e := newEntry(r, caller.Actor{Kind: caller.Anonymous, Name: name}, loginAction)
	e.Result, e.Error = auditlog.Denied, reason
	s.o.Admin.Audit.Observe(e)
}

// maxAuditedBody is how many bytes of a request are kept for its entry.
const maxAuditedBody = 1 << 20
