// Package lacewing serves the Lacewing API (openapi/lacewing.yaml): alerts, search, history and other cluster-wide
// diagnostics. The handlers only translate between the generated server and the packages diagnosis and admin.
package lacewing

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"

	"github.com/labstack/echo/v4"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/backup"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis"
	"github.com/lacewing-mqtt/lacewing/impl/ruleadmin"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// Path is the URL prefix of the API on all HTTP listeners.
const Path = "/api/lacewing/v1"

// Options are the components behind the API. All are required.
type Options struct {
	Admin   *admin.Service
	Rules   *ruleadmin.Service
	Monitor *diagnosis.Monitor
	Backups *backup.Service
	Logger  *slog.Logger
}

// handlers implements the generated server interface.
type handlers struct {
	o Options
}

var _ api.StrictServerInterface = (*handlers)(nil)

// spec is read-only and shared by all nodes in the process.
var spec = sync.OnceValues(api.GetSpec)

// New returns the handler of the API under [Path]. It checks no credentials, so the caller must authenticate requests
// first.
func New(o Options) http.Handler {
	e := echo.New()
	e.HTTPErrorHandler = errorHandler(o.Logger)
	api.RegisterHandlersWithBaseURL(e, api.NewStrictHandler(&handlers{o: o}, nil), Path)
	return openapi.Check(spec, true, e, Fail)
}

// errorHandler returns the function that answers a failed request, and logs it if the node is at fault.
func errorHandler(log *slog.Logger) echo.HTTPErrorHandler {
	return func(err error, c echo.Context) {
		if he, ok := errors.AsType[*echo.HTTPError](err); ok {
			Fail(c.Response(), he.Code, fmt.Sprint(he.Message))
			return
		}
		status, message := failure(err)
		disconnected := errors.Is(err, context.Canceled) && c.Request().Context().Err() != nil
		if status == http.StatusInternalServerError && !disconnected {
			log.Error("Lacewing API request failed", "path", c.Request().URL.Path, "err", err)
		}
		Fail(c.Response(), status, message)
	}
}

// Fail writes an error response in the API's format.
func Fail(w http.ResponseWriter, status int, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(api.Failure{Message: message}) // the client may have disconnected
}

// statuses maps error kinds to HTTP status codes. Any other kind is 409.
var statuses = map[admin.Kind]int{
	admin.Internal:    http.StatusInternalServerError,
	admin.UnknownNode: http.StatusNotFound, admin.ClientOffline: http.StatusNotFound, admin.SessionNotFound: http.StatusNotFound,
	admin.BadPage: http.StatusBadRequest, admin.BadJSON: http.StatusBadRequest, admin.MissingParam: http.StatusBadRequest,
	admin.BadParam: http.StatusBadRequest, admin.BadTopic: http.StatusBadRequest,
	admin.NodeDown: http.StatusServiceUnavailable, admin.NoLeader: http.StatusServiceUnavailable,
}

// failure returns the status code and message for an error. It hides the details of internal errors.
func failure(err error) (int, string) {
	status, ok := statuses[admin.KindOf(err)]
	if !ok {
		status = http.StatusConflict
	}
	if status == http.StatusInternalServerError {
		return status, "internal error"
	}
	return status, err.Error()
}

// or returns the value of an optional field, or the zero value.
func or[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}
