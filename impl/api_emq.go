package impl

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/labstack/echo/v4"

	gen2 "github.com/lacewing-mqtt/lacewing/gen/v2"
	gen3 "github.com/lacewing-mqtt/lacewing/gen/v3"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/v2"
	"github.com/lacewing-mqtt/lacewing/impl/v3"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// This file has the parts of the table's rows for the APIs of EMQ.

var (
	indexV2 = sync.OnceValue(func() []byte { return embedded(rootPaths(operationsV2())) })
	indexV3 = sync.OnceValue(func() []gen3.ApiRow { return embedded(apiIndex(specV3())) })
)

// emqCredentials returns the rule of an API whose ordinary operations require onAPI on API listeners. Everything else
// requires an admin user.
func emqCredentials(onAPI credentials) func(Kind, *operation) credentials {
	return func(k Kind, op *operation) credentials {
		if k == Dashboard || op != nil && op.dashboard {
			return adminUser
		}
		return onAPI
	}
}

func (s *Server) handlerV2() http.Handler {
	e := s.newRouter()
	h := v2.New(s.o.Admin, func() bool { return s.o.Config().String("management.v2_aggregates") == "array" })
	gen2.RegisterHandlersWithBaseURL(e, gen2.NewStrictHandler(h, nil), prefixV2)
	return e
}

func (s *Server) formatV2() errorFormat {
	return errorFormat{
		realm: "emqx control center",
		refuse: func(w http.ResponseWriter, err error) {
			switch status, body := v2.Refusal(err); {
			case body != nil:
				writeJSON(w, status, body)
			case admin.KindOf(err) == admin.UnknownNode: // EMQ's examples name emq@127.0.0.1, which is not the default
				writeText(w, status, "unknown node: use "+s.o.Admin.Cluster.NodeName()+" or another name from /api/v2/management/nodes")
			default:
				writeText(w, status, "")
			}
		},
		reject: func(w http.ResponseWriter, _ *http.Request, status int, message string) {
			if status == http.StatusNotFound || status == http.StatusMethodNotAllowed {
				status, message = http.StatusNotFound, ""
			}
			writeText(w, status, message)
		},
	}
}

func (s *Server) handlerV3() http.Handler {
	e := s.newRouter()
	h := v3.New(s.o.Admin, v3.Options{
		Dots:  func() bool { return s.o.Config().String("management.metric_names") == "dot" },
		Index: indexV3,
	})
	gen3.RegisterHandlersWithBaseURL(e, gen3.NewStrictHandler(h, []gen3.StrictMiddlewareFunc{s.wrapCodeDialect}), prefixV3)
	return e
}

func (s *Server) formatV3() errorFormat {
	return errorFormat{
		realm: "minirest-server",
		refuse: func(w http.ResponseWriter, err error) {
			status, body := v3.Refusal(s.dialect(), err)
			if text, plain := body.(string); plain {
				writeText(w, status, text)
			} else {
				writeJSON(w, status, body)
			}
		},
		reject: func(w http.ResponseWriter, r *http.Request, status int, message string) {
			switch {
			case status == http.StatusUnauthorized:
				writeText(w, status, cmp.Or(message, "UNAUTHORIZED"))
			case status != http.StatusNotFound && status != http.StatusMethodNotAllowed:
				writeText(w, status, cmp.Or(message, http.StatusText(status)))
			case strings.Trim(strings.TrimPrefix(r.URL.Path, prefixV3), "/") == "" && r.Method != http.MethodHead:
				writeText(w, http.StatusBadRequest, v3.BadRequest) // the index was requested with a method other than GET
			default:
				writeText(w, http.StatusNotFound, v3.NotFound)
			}
		},
	}
}

// documentV3 returns the v3 OpenAPI document of the configured dialect.
func (s *Server) documentV3() openapi.Document {
	if s.dialect() == v3.Coded {
		return openapi.V3Code
	}
	return openapi.V3Items
}

// dialect returns the configured v3 dialect.
func (s *Server) dialect() v3.Dialect {
	return v3.Dialect(s.o.Config().String("management.v3_dialect"))
}

// wrapCodeDialect is a middleware that wraps the handlers' results in the envelope of the code dialect.
func (s *Server) wrapCodeDialect(f gen3.StrictHandlerFunc, _ string) gen3.StrictHandlerFunc {
	return func(c echo.Context, request any) (any, error) {
		result, err := f(c, request)
		if err != nil || s.dialect() != v3.Coded {
			return result, err
		}
		answer, err := callOf(c.Request()).op.shape.Code(result)
		if err != nil {
			return nil, err
		}
		writeJSON(c.Response(), http.StatusOK, answer)
		return nil, nil
	}
}

// apiIndex builds the response to GET /api/v3: the entries of the documented example, followed by the operations that
// the example lacks.
func apiIndex(doc *openapi3.T) ([]gen3.ApiRow, error) {
	var index []gen3.ApiRow
	example := doc.Components.Examples["v3.list_all_api"]
	if example == nil {
		return nil, errors.New("the OpenAPI document has no example of the index")
	}
	text, err := json.Marshal(example.Value.Value)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(text, &index); err != nil {
		return nil, err
	}
	documented, have := len(index), make(map[string]bool)
	for _, row := range index {
		have[row.Method+" "+strings.Trim(row.Path, "/")] = true
	}
	for _, path := range doc.Paths.InMatchingOrder() {
		for method, op := range doc.Paths.Value(path).Operations() {
			spelt := strings.NewReplacer("{", ":", "}", "").Replace(path)
			if trimmed := strings.Trim(spelt, "/"); trimmed == "" || have[method+" "+trimmed] {
				continue
			}
			index = append(index, gen3.ApiRow{Name: op.OperationID, Method: method, Path: spelt, Descr: op.Summary})
		}
	}
	slices.SortStableFunc(index[documented:], func(a, b gen3.ApiRow) int { return strings.Compare(a.Name, b.Name) })
	return index, nil
}
