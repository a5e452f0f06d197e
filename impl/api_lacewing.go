package impl

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"

	"github.com/lacewing-mqtt/lacewing/cluster"
	gen "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin/accounts"
	"github.com/lacewing-mqtt/lacewing/impl/control"
	"github.com/lacewing-mqtt/lacewing/impl/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/membudget"
	"github.com/lacewing-mqtt/lacewing/internal/textfile"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// This file has the parts of the table's rows for the Lacewing API and the node API.

// lacewingCredentials admits the callers that may use v3 on a listener. The login operations exist only on listeners that
// accept admin users.
func (s *Server) lacewingCredentials(k Kind, op *operation) credentials {
	users := k == Dashboard || k == API && s.o.OneListener()
	login := op != nil && op.login
	switch {
	case login && !users && k != Control:
		return notServed
	case k == Dashboard || login:
		return adminUser
	case users:
		return userOrKey
	}
	return apiKey
}

// isUser reports whether a request carries a login token or an admin user's name. It tells admin users from API keys
// when both share one listener.
func (s *Server) isUser(r *http.Request) bool {
	if _, ok := bearer(r); ok {
		return true
	}
	name, _, _ := r.BasicAuth()
	_, found, _ := s.o.Admin.Accounts.User(r.Context(), name)
	return found
}

// handlerLacewing returns the Lacewing API, whose operations on logins need the caller's token.
func (s *Server) handlerLacewing() http.Handler {
	h := lacewing.New(s.o.Admin)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := s.checkReadOnly(w, r); err != nil {
			audit.Fail(r.Context(), err)
			formatLacewing.refuse(w, err)
			return
		}
		var t accounts.Token
		if token, ok := bearer(r); ok {
			t, _ = s.o.Admin.Accounts.CheckToken(r.Context(), token)
		} else if c := callOf(r); c.listener != Control {
			t.User = c.actor.Name
		}
		h.ServeHTTP(w, r.WithContext(lacewing.WithToken(r.Context(), t)))
	})
}

// formatLacewing is the error format of the Lacewing API.
var formatLacewing = errorFormat{
	realm: "minirest-server",
	refuse: func(w http.ResponseWriter, err error) {
		status, body := lacewing.Refusal(err)
		writeJSON(w, status, body)
	},
	reject: func(w http.ResponseWriter, _ *http.Request, status int, message string) {
		f := lacewing.Rejection(status, message)
		switch {
		case status == http.StatusNotFound:
			f.Code = gen.CodeUnknownOperation
		case status == http.StatusUnauthorized && message == "":
			f.Message = withAccepted(w, "the credentials are missing or wrong")
		}
		writeJSON(w, status, f)
	},
}

// formatNode returns the error format of the node API, which reports a failed authentication as v3 does.
func (s *Server) formatNode() errorFormat {
	f := s.formatV3()
	asV3 := f.reject
	f.reject = func(w http.ResponseWriter, r *http.Request, status int, message string) {
		if status == http.StatusUnauthorized {
			asV3(w, r, status, message)
		} else {
			rejectAsJSON(w, r, status, message)
		}
	}
	return f
}

func rejectAsJSON(w http.ResponseWriter, _ *http.Request, status int, message string) {
	writeJSON(w, status, map[string]string{"message": message})
}

// Both APIs fill in the defaults of their documents, and report the first violation. The bodies of the node API can be
// large, so its handlers check them.
var nodeInput = &input{prepare: prepareNode, explain: rejectInvalid, options: openapi3filter.Options{ExcludeRequestBody: true}}

func (s *Server) lacewingInput() *input {
	// The services check names for all APIs, and explain a rule better than its regular expression does.
	options := openapi3filter.Options{SchemaValidationOptions: []openapi3.SchemaValidationOption{openapi3.DisablePatternValidation()}}
	return &input{prepare: s.prepareLacewing, options: options, explain: rejectInvalid, conditional: true}
}

// prepareLacewing limits the size of a body, checks the names in the request, and normalizes a JSON body.
func (s *Server) prepareLacewing(op *operation, w http.ResponseWriter, r *http.Request) error {
	limit := s.bodyLimit(op)
	if op.body == nil && (op.safe || op.route.Operation.RequestBody != nil) { // the handler reads a file itself
		r.Body = http.MaxBytesReader(w, r.Body, limit)
		err := checkNames(op, w, r.URL.RawQuery, nil)
		if err == nil && !op.safe && r.ContentLength <= limit {
			err = reserveText(r, membudget.Uploads, limit)
		}
		if !op.safe {
			r.Body = lacewing.Upload(w, r, limit)
		}
		return err
	}
	text, err := readText(w, r, membudget.Bodies, limit)
	if _, large := errors.AsType[*http.MaxBytesError](err); large {
		return &rejection{http.StatusBadRequest, fmt.Sprintf("the request body is too large: the limit is %d bytes", limit)}
	} else if err == errOverloaded {
		return err
	} else if err != nil {
		return &rejection{http.StatusBadRequest, "invalid request body: " + err.Error()}
	}
	if err := reserveValues(r, text, http.StatusBadRequest); err != nil {
		return err
	}
	var value any
	isValid := json.Valid(text)
	if isValid {
		text = openapi.NormalizeIntegers(replaceInvalidUTF8(text))
		value = decodeJSON(text)
	} else if op.body == nil {
		value = formAsObject(text)
	}
	if isValid && op.body != nil {
		// Other operations have fields that are passed on as text.
		setBody(r, &jsonBody{value: value, text: text, bindsValue: op.bodyFollows == withPacketSize})
	} else {
		setJSONBody(r, text) // the validator explains what is wrong
	}
	return checkNames(op, w, r.URL.RawQuery, value)
}

// prepareNode applies the limits of a call of the node API.
func prepareNode(op *operation, w http.ResponseWriter, r *http.Request) error {
	if _, isMember := cluster.PeerOf(r.Context()); isMember != op.peer { // only members make these calls, and they make no others
		return &rejection{http.StatusNotFound, "no such API operation"}
	}
	if op.maxBody > 0 {
		r.Body = http.MaxBytesReader(w, r.Body, op.maxBody)
	}
	if op.body != nil && r.ContentLength != 0 {
		r.Body = io.NopCloser(textfile.SkipBOM(r.Body)) // the server closes the original
	}
	// A request is canceled when its read deadline passes, so the shorter deadline for bodies would interrupt a profile or a trace.
	deadlines := http.NewResponseController(w)
	err := deadlines.SetReadDeadline(time.Now().Add(control.Timeout))
	if op.untimed {
		err = errors.Join(deadlines.SetReadDeadline(noDeadline), deadlines.SetWriteDeadline(noDeadline))
	}
	if err != nil && !errors.Is(err, http.ErrNotSupported) {
		return &rejection{http.StatusBadRequest, "the connection is closed"}
	}
	return nil
}

func rejectInvalid(_ *operation, err error) error {
	return &rejection{http.StatusBadRequest, describeViolation(err)}
}

// describeViolation describes a validation error briefly.
func describeViolation(err error) string {
	re, ok := errors.AsType[*openapi3filter.RequestError](err)
	if !ok {
		return err.Error()
	}
	what := ""
	if se, ok := errors.AsType[*openapi3.SchemaError](re.Err); ok {
		what = ": " + se.Reason
		if se.SchemaField == "format" && se.Schema.Format == "date-time" { // the reason would quote a regular expression
			what = ": it must be a time such as 2026-12-26T08:00:00Z; in a URL, write + as %2B"
		}
		if se.SchemaField == "maximum" { // the reason would use an exponent
			what = ": it must be at most " + strconv.FormatFloat(*se.Schema.Max, 'f', -1, 64)
		}
		if at := se.JSONPointer(); len(at) > 0 {
			what = fmt.Sprintf(" at %v%s", at, what)
		}
	}
	if re.Parameter != nil {
		return "invalid parameter " + re.Parameter.Name + what
	}
	if what == "" && re.Err != nil {
		what = ": " + re.Err.Error()
	}
	return "invalid request body" + what
}
