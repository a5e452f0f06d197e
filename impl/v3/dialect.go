package v3

import (
	"errors"
	"net/http"

	gen "github.com/lacewing-mqtt/lacewing/gen/v3"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// Dialect is one of the two response formats of v3.
type Dialect string

// The dialects, as management.v3_dialect names them.
const (
	Items Dialect = "items" // 3.0-beta: the bare value, with HTTP status codes for errors
	Coded Dialect = "code"  // 3.0 and later: always 200 with code, data and meta
)

// envelope is an error response in the code dialect.
type envelope struct {
	Code    gen.ResultCode `json:"code"`
	Message string         `json:"message,omitempty"`
}

// form is the format of an error response.
type form uint8

const (
	text    form = iota // plain text in both dialects
	message             // items dialect: an error status and a message
	param               // items dialect: an error status, a message and errorCode
	result              // items dialect: status 200 and only a code
)

// refusal is the v3 response to one kind of error. form and status apply to the items dialect, code to the code
// dialect, and words to both.
type refusal struct {
	form   form
	status int
	code   gen.ResultCode
	words  string // "" means the error's own message
}

// The bodies of plain-text responses.
const (
	NotFound      = "Not found."
	BadRequest    = "Bad Request"
	InternalError = "Internal Error"
)

// refusals maps each error kind to its v3 response.
var refusals = map[admin.Kind]refusal{
	admin.Internal:          {text, http.StatusInternalServerError, 0, InternalError},
	admin.UnknownNode:       {text, http.StatusNotFound, 0, NotFound},
	admin.UnknownPlugin:     {text, http.StatusNotFound, 0, NotFound},
	admin.BadPage:           {text, http.StatusInternalServerError, 0, InternalError},
	admin.BadJSON:           {text, http.StatusBadRequest, 0, BadRequest},
	admin.LoginLimited:      {text, http.StatusTooManyRequests, 0, "Too Many Requests"},
	admin.Forbidden:         {text, http.StatusForbidden, 0, ""},
	admin.NodeDown:          {message, http.StatusInternalServerError, 102, "nodedown"},
	admin.Retryable:         {message, http.StatusServiceUnavailable, 101, "no_leader"},
	admin.MissingParam:      {param, http.StatusUnprocessableEntity, 107, ""},
	admin.BadParam:          {param, http.StatusUnprocessableEntity, 108, ""},
	admin.BadTopic:          {result, http.StatusOK, 115, "bad_topic"},
	admin.ObjectNotFound:    {result, http.StatusOK, 112, "session_not_found"},
	admin.Quota:             {message, http.StatusInternalServerError, 102, "quota_exceeded"},
	admin.PublishRefused:    {message, http.StatusInternalServerError, 102, ""},
	admin.ClientOffline:     {message, http.StatusInternalServerError, 112, "not_found"},
	admin.PluginAbsent:      {message, http.StatusInternalServerError, 102, "not_found"},
	admin.PluginStarted:     {message, http.StatusInternalServerError, 102, "already_started"},
	admin.PluginStopped:     {message, http.StatusInternalServerError, 102, "not_started"},
	admin.PluginRefused:     {message, http.StatusInternalServerError, 102, ""},
	admin.Conflict:          {message, http.StatusInternalServerError, 102, ""},
	admin.EmptyCredential:   {message, http.StatusInternalServerError, 102, "Username or password undefined"},
	admin.UserUnknown:       {message, http.StatusInternalServerError, 102, "Username Not Found"},
	admin.UserExists:        {message, http.StatusInternalServerError, 102, "username already exist"},
	admin.UserProtected:     {message, http.StatusInternalServerError, 102, "Cannot delete admin"},
	admin.RoleRefused:       {message, http.StatusInternalServerError, 102, ""},
	admin.LoginUnknown:      {message, http.StatusInternalServerError, 102, "Username Not Found"},
	admin.LoginWrong:        {message, http.StatusInternalServerError, 102, "Password Error"},
	admin.LoginLocal:        {message, http.StatusInternalServerError, 102, ""},
	admin.OldPasswordWrong:  {message, http.StatusInternalServerError, 102, "Password Error"},
	admin.AppExists:         {message, http.StatusInternalServerError, 102, "alread_existed"},
	admin.AppUnknown:        {message, http.StatusInternalServerError, 102, "ont_found"},
	admin.CredentialExists:  {message, http.StatusInternalServerError, 102, "existed"},
	admin.CredentialUnknown: {message, http.StatusInternalServerError, 102, "not_found"},
}

// Refusal returns the status and body of the error response. The body is either a string, to be sent as plain text, or
// a value to be encoded as JSON.
func Refusal(d Dialect, err error) (status int, body any) {
	r := refusals[admin.KindOf(err)]
	words := r.words
	if e, ok := errors.AsType[*admin.Error](err); ok {
		switch {
		case words == "":
			words = e.Message
		case e.Message == "":
		case e.Kind == admin.BadJSON:
			words += ": " + e.Message
		case e.Kind == admin.Retryable && e.Message != admin.NoLeaderMessage:
			words = e.Message
		}
		if (e.UnknownKey || admin.IsInvalidPayload(err)) && d == Items {
			r = refusals[admin.BadParam]
		}
		if admin.LacksRoom(err) && d == Items { // a full queue or store is no fault of the node, and a retry can succeed
			r.status = http.StatusServiceUnavailable
		}
	}
	switch {
	case r.form == text:
		return r.status, words
	case d == Coded && r.status == http.StatusServiceUnavailable:
		return r.status, envelope{Code: r.code, Message: words}
	case d == Coded:
		return http.StatusOK, envelope{Code: r.code, Message: words}
	case r.form == param:
		return r.status, gen.ParameterFailure{ErrorCode: gen.ParameterFailureErrorCode(r.code), Message: words}
	case r.form == result:
		return r.status, gen.Result{Code: r.code}
	}
	return r.status, gen.Refusal{Message: words}
}
