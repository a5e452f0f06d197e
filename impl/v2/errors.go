package v2

import (
	"errors"
	"net/http"

	gen "github.com/lacewing-mqtt/lacewing/gen/v2"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// refusal is the v2 response to one kind of error. If code is 0, the response has no body. An empty message is omitted.
type refusal struct {
	status int
	code   gen.FailureCode
	words  string
}

// refusals maps each error kind to its v2 response.
var refusals = map[admin.Kind]refusal{
	admin.Internal:          {status: http.StatusNotFound},
	admin.UnknownNode:       {status: http.StatusNotFound},
	admin.BadPage:           {status: http.StatusNotFound},
	admin.NodeDown:          {http.StatusOK, gen.RemoteCallFailed, "nodedown"},
	admin.Retryable:         {http.StatusServiceUnavailable, gen.RemoteCallFailed, "no leader"},
	admin.BadJSON:           {http.StatusOK, gen.NotJSON, "Body not json"},
	admin.MissingParam:      {http.StatusOK, gen.ParameterMissing, "params error"},
	admin.BadParam:          {http.StatusOK, gen.ParameterType, "params type error"},
	admin.BadTopic:          {http.StatusOK, gen.UnknownError, ""},
	admin.PublishRefused:    {http.StatusOK, gen.UnknownError, ""},
	admin.ClientOffline:     {http.StatusOK, gen.ClientOffline, ""},
	admin.ObjectNotFound:    {http.StatusOK, gen.UnknownError, ""},
	admin.Quota:             {http.StatusOK, gen.UnknownError, "quota exceeded"},
	admin.UnknownPlugin:     {http.StatusOK, gen.UnknownError, "unknown"},
	admin.PluginAbsent:      {http.StatusOK, gen.UnknownError, "unknown"},
	admin.PluginStarted:     {http.StatusOK, gen.PluginLoaded, "already_started"},
	admin.PluginStopped:     {http.StatusOK, gen.PluginUnloaded, "not_started"},
	admin.PluginRefused:     {http.StatusOK, gen.UnknownError, ""},
	admin.Conflict:          {http.StatusOK, gen.UnknownError, ""},
	admin.EmptyCredential:   {http.StatusOK, gen.EmptyCredentials, "Username or password undefined"},
	admin.UserUnknown:       {http.StatusOK, gen.NoSuchUser, "User not found"},
	admin.UserExists:        {http.StatusOK, gen.UserExists, "User already exist"},
	admin.UserProtected:     {http.StatusOK, gen.AdminNotDeletable, "admin cannot be deleted"},
	admin.RoleRefused:       {http.StatusOK, gen.UnknownError, ""},
	admin.LoginUnknown:      {http.StatusOK, gen.WrongCredentials, "User not found"},
	admin.LoginWrong:        {http.StatusOK, gen.WrongCredentials, "Password error"},
	admin.LoginLocal:        {http.StatusOK, gen.WrongCredentials, ""},
	admin.Forbidden:         {status: http.StatusForbidden},
	admin.LoginLimited:      {status: http.StatusTooManyRequests},
	admin.OldPasswordWrong:  {http.StatusOK, gen.OldPasswordWrong, "OldPassword error"},
	admin.AppExists:         {status: http.StatusNotFound}, // v2 has no API keys
	admin.AppUnknown:        {status: http.StatusNotFound},
	admin.CredentialExists:  {status: http.StatusNotFound}, // v2 has no MQTT credentials
	admin.CredentialUnknown: {status: http.StatusNotFound},
}

// Refusal returns the status and body of the error response. body is nil if the response has none.
func Refusal(err error) (status int, body *gen.Failure) {
	kind := admin.KindOf(err)
	r := refusals[kind]
	if r.code == 0 {
		return r.status, nil
	}
	words := r.words
	e, _ := errors.AsType[*admin.Error](err)
	switch kind {
	case admin.BadTopic:
		words = "validate topic: " + e.Subject + " fail"
	case admin.ObjectNotFound:
		words = "Clientid: " + e.Subject + " not found"
	case admin.BadJSON, admin.MissingParam, admin.BadParam: // the documented message comes first
		if e.Message != "" {
			words += ": " + e.Message
		}
	case admin.Retryable:
		if e.Message != "" {
			words = e.Message
		}
	case admin.PluginRefused, admin.PublishRefused, admin.LoginLocal, admin.RoleRefused:
		words = e.Message
	}
	body = &gen.Failure{Code: r.code}
	if words != "" {
		body.Message = &words
	}
	return r.status, body
}
