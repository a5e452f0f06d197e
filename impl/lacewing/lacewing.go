// Package lacewing serves the Lacewing API (openapi/lacewing.yaml), which has the operations that the APIs of EMQ lack.
// The handlers only translate between the generated server and the management services.
package lacewing

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"

	"github.com/labstack/echo/v4"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/services"
)

// Path is the URL prefix of the API on all HTTP listeners.
const Path = "/api/lacewing/v1"

// handlers implements the generated server interface.
type handlers struct {
	admin *services.Set
}

var _ api.StrictServerInterface = (*handlers)(nil)

// New returns the handler of the API under [Path]. The caller must authenticate and validate requests first.
func New(s *services.Set) http.Handler {
	e := echo.New()
	e.HTTPErrorHandler = errorHandler(s.Cluster.Log)
	api.RegisterHandlersWithBaseURL(e, api.NewStrictHandler(&handlers{s}, nil), Path)
	return e
}

// errorHandler returns the function that answers a failed request, and logs it if the node is at fault.
func errorHandler(log *slog.Logger) echo.HTTPErrorHandler {
	return func(err error, c echo.Context) {
		if he, ok := errors.AsType[*echo.HTTPError](err); ok {
			Fail(c.Response(), he.Code, fmt.Sprint(he.Message))
			return
		}
		status, message := failure(err)
		// A client that leaves cancels the work, or fails the write of the response.
		disconnected := errors.Is(c.Request().Context().Err(), context.Canceled) && (errors.Is(err, context.Canceled) || c.Response().Committed)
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
