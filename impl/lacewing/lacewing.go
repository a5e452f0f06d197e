// Package lacewing answers the Lacewing API: what is wrong, with whom, and why. It turns requests of the generated server into questions to package
// diagnosis and to the management, and what these return into answers. It decides nothing.
package lacewing

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"

	"github.com/labstack/echo/v4"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// Path is where the API is mounted on all HTTP listeners.
const Path = "/api/lacewing/v1"

// Options are what the API is over. All are needed.
type Options struct {
	Admin   *admin.Service
	Monitor *diagnosis.Monitor
	Logger  *slog.Logger
}

// handlers are the API.
type handlers struct {
	o Options
}

var _ api.StrictServerInterface = (*handlers)(nil)

// spec is shared by the nodes of a process, and only read.
var spec = sync.OnceValues(api.GetSpec)

// New serves the API below [Path]. Who may call it is decided before it: it checks no credentials.
func New(o Options) http.Handler {
	e := echo.New()
	e.HTTPErrorHandler = func(err error, c echo.Context) {
		if he, ok := errors.AsType[*echo.HTTPError](err); ok {
			Fail(c.Response(), he.Code, fmt.Sprint(he.Message))
			return
		}
		status, message := failure(err)
		if status == http.StatusInternalServerError {
			o.Logger.Error("a call of the Lacewing API failed", "path", c.Request().URL.Path, "err", err)
		}
		Fail(c.Response(), status, message)
	}
	api.RegisterHandlersWithBaseURL(e, api.NewStrictHandler(&handlers{o: o}, nil), Path)
	return openapi.Check(spec, true, e, Fail)
}

// Fail answers in the form of the document.
func Fail(w http.ResponseWriter, status int, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(api.Failure{Message: message}) // a caller that is gone cannot be told
}

// statuses are those of failures; the others are 409.
var statuses = map[admin.Kind]int{
	admin.Internal:    http.StatusInternalServerError,
	admin.UnknownNode: http.StatusNotFound, admin.ClientOffline: http.StatusNotFound, admin.SessionNotFound: http.StatusNotFound,
	admin.BadPage: http.StatusBadRequest, admin.BadJSON: http.StatusBadRequest, admin.MissingParam: http.StatusBadRequest,
	admin.BadParam: http.StatusBadRequest, admin.BadTopic: http.StatusBadRequest,
	admin.NodeDown: http.StatusServiceUnavailable, admin.NoLeader: http.StatusServiceUnavailable,
}

// failure is the status and the words of an error. Those of a fault of ours are not for the caller.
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

// or gives what an optional member has, or the zero value.
func or[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}
