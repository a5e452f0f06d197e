package peer

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/labstack/echo/v4"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// NewRouter serves the node API under base, with the given middleware. It reports routing errors and handler errors
// through failed.
func NewRouter(s api.StrictServerInterface, base string, failed func(w http.ResponseWriter, status int, message string), around ...api.StrictMiddlewareFunc) http.Handler {
	e := echo.New()
	e.HTTPErrorHandler = func(err error, c echo.Context) {
		status, message := http.StatusInternalServerError, err.Error()
		if he, ok := errors.AsType[*echo.HTTPError](err); ok {
			status, message = he.Code, fmt.Sprint(he.Message)
		}
		failed(c.Response(), status, message)
	}
	api.RegisterHandlersWithBaseURL(e, api.NewStrictHandler(s, around), base)
	return e
}
