// Package lacewing serves the Lacewing API (openapi/lacewing.yaml), which has the operations that the APIs of EMQ lack.
// The handlers only translate between the generated server and the management services.
//
// Most of its tests are in impl, conformance/api and conformance/features.
package lacewing

import (
	"net/http"
	"reflect"

	"github.com/labstack/echo/v4"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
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
	api.RegisterHandlersWithBaseURL(e, api.NewStrictHandler(&handlers{s}, []api.StrictMiddlewareFunc{setETag}), Path)
	return e
}

// setETag is a middleware that repeats the field etag of a response as a header.
func setETag(f api.StrictHandlerFunc, _ string) api.StrictHandlerFunc {
	return func(c echo.Context, request any) (any, error) {
		response, err := f(c, request)
		if v := reflect.ValueOf(response); err == nil && v.Kind() == reflect.Struct {
			if etag := v.FieldByName("Etag"); etag.IsValid() && etag.String() != "" {
				c.Response().Header().Set("ETag", etag.String())
			}
		}
		return response, err
	}
}
