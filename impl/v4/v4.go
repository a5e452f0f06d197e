// Package v4 serves REST API v4 (EMQX 4). The handlers only translate between the generated server and the management
// services.
//
// Most of its tests are in conformance/features.
package v4

import (
	"errors"
	"net/http"

	gen "github.com/lacewing-mqtt/lacewing/gen/v4"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/emqx"
	"github.com/lacewing-mqtt/lacewing/impl/services"
)

// Fixed values for fields that have no equivalent in Lacewing.
const (
	release     = "4.4.19" // the release of EMQX whose API this is
	otpRelease  = "24.3.4.2/12.3.2.2"
	description = "EMQ X Broker"
)

const defaultPageSize = 10000

// Handlers implement the generated server.
type Handlers struct{ admin *services.Set }

// New returns the handlers.
func New(s *services.Set) *Handlers { return &Handlers{s} }

var _ gen.StrictServerInterface = (*Handlers)(nil)

func (h *Handlers) window(page, limit int) admin.Window {
	return emqx.Window(h.admin.Cluster, page, limit, defaultPageSize)
}

func meta[T any](w admin.Window, p admin.Page[T]) gen.Meta { return gen.Meta(emqx.Meta(w, p)) }

// The error codes.
const (
	CodeOther     = 102
	codeParameter = 108
	codeClient    = 112
	codeTopic     = 115
	codeRule      = 400
	codeNoRule    = 404
)

// ruleError marks the error of an operation on a rule or a resource, which has a code of its own.
type ruleError struct {
	error
	code int
}

func (e ruleError) Unwrap() error { return e.error }

// Refusal returns the response to an error. Most have status 200.
func Refusal(err error) (int, gen.Failure) {
	status, code := http.StatusOK, CodeOther
	switch admin.KindOf(err) {
	case admin.Internal:
		status = http.StatusInternalServerError
	case admin.NodeDown, admin.Retryable:
		status = http.StatusServiceUnavailable
	case admin.LoginLimited:
		status = http.StatusTooManyRequests
	case admin.Forbidden:
		status = http.StatusForbidden
	case admin.UnknownPlugin:
		status = http.StatusNotFound
	case admin.BadJSON:
		status, code = http.StatusBadRequest, codeParameter
	case admin.BadPage, admin.BadParam, admin.MissingParam, admin.EmptyCredential:
		code = codeParameter
	case admin.ClientOffline:
		code = codeClient
	case admin.BadTopic:
		code = codeTopic
	}
	if e, ofRule := errors.AsType[ruleError](err); ofRule && status == http.StatusOK {
		code = e.code
	}
	return status, gen.Failure{Code: code, Message: emqx.Text(err)}
}

func invalid(message string) error { return admin.Fail(admin.BadParam, message) }
