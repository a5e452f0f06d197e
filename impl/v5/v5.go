// Package v5 serves REST API v5 (EMQX 5). The handlers only translate between the generated server and the management
// services.
//
// Most of its tests are in conformance/features.
package v5

import (
	"net/http"
	"time"

	gen "github.com/lacewing-mqtt/lacewing/gen/v5"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/emqx"
	"github.com/lacewing-mqtt/lacewing/impl/services"
)

// Fixed values for fields that have no equivalent in Lacewing.
const (
	release    = "5.8.9" // the release of EMQX whose API this is
	otpRelease = "26.2.5"
)

const defaultPageSize = 100

// Handlers implement the generated server.
type Handlers struct {
	admin  *services.Set
	status func() string
}

// New returns the handlers. status returns the text of /status.
func New(s *services.Set, status func() string) *Handlers { return &Handlers{s, status} }

var _ gen.StrictServerInterface = (*Handlers)(nil)

func (h *Handlers) window(page, limit int) admin.Window {
	return emqx.Window(h.admin.Cluster, page, limit, defaultPageSize)
}

// formatTime writes local time with a numeric offset, also for UTC.
func formatTime(t time.Time) string { return t.Local().Format("2006-01-02T15:04:05.000-07:00") }

// The error codes that several operations have.
const (
	badRequest    = "BAD_REQUEST"
	notFound      = "NOT_FOUND"
	alreadyExists = "ALREADY_EXISTS"
	unavailable   = "SERVICE_UNAVAILABLE"
)

// refusals maps error kinds to their status and code. Any other kind is a bad request.
var refusals = map[admin.Kind]struct {
	status int
	code   string
}{
	admin.Internal:         {http.StatusInternalServerError, "INTERNAL_ERROR"},
	admin.NodeDown:         {http.StatusServiceUnavailable, unavailable},
	admin.Retryable:        {http.StatusServiceUnavailable, unavailable},
	admin.LoginLimited:     {http.StatusTooManyRequests, "TOO_MANY_REQUESTS"},
	admin.Forbidden:        {http.StatusForbidden, "UNAUTHORIZED_ROLE"},
	admin.ClientOffline:    {http.StatusNotFound, "CLIENTID_NOT_FOUND"},
	admin.ObjectNotFound:   {http.StatusNotFound, notFound},
	admin.UnknownNode:      {http.StatusNotFound, notFound},
	admin.UnknownPlugin:    {http.StatusNotFound, notFound},
	admin.UserUnknown:      {http.StatusNotFound, notFound},
	admin.CredentialExists: {http.StatusConflict, alreadyExists},
	admin.OldPasswordWrong: {http.StatusBadRequest, "ERROR_PWD_NOT_MATCH"},
}

// Refusal returns the response to an error.
func Refusal(err error) (int, gen.Failure) {
	r, listed := refusals[admin.KindOf(err)]
	if !listed {
		r.status, r.code = http.StatusBadRequest, badRequest
	}
	return r.status, gen.Failure{Code: r.code, Message: emqx.Text(err)}
}

// Rejection returns the body of the response to a request that reaches no handler. scheme is that of its Authorization
// header in lower case.
func Rejection(status int, scheme, message string) gen.Failure {
	switch {
	case status == http.StatusUnauthorized && scheme == "basic":
		return gen.Failure{Code: "BAD_API_KEY_OR_SECRET", Message: message}
	case status == http.StatusUnauthorized && scheme == "bearer":
		return gen.Failure{Code: "BAD_TOKEN", Message: message}
	case status == http.StatusUnauthorized:
		return gen.Failure{Code: "AUTHORIZATION_HEADER_ERROR", Message: message + " or a Bearer token"}
	case status == http.StatusForbidden:
		return gen.Failure{Code: "UNAUTHORIZED_ROLE", Message: message}
	case status == http.StatusNotImplemented:
		return gen.Failure{Code: "NOT_IMPLEMENTED", Message: message}
	}
	return gen.Failure{Code: badRequest, Message: message}
}

func invalid(message string) error { return admin.Fail(admin.BadParam, message) }
