package lacewing

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"

	"github.com/labstack/echo/v4"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/impl/admin/clients"
	"github.com/lacewing-mqtt/lacewing/impl/admin/nodes"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// errorHandler returns the function that answers a failed request, and logs it if the node is at fault.
func errorHandler(log *slog.Logger) echo.HTTPErrorHandler {
	return func(err error, c echo.Context) {
		status, body := Refusal(err)
		// A client that leaves cancels the work, or fails the write of the response.
		disconnected := errors.Is(c.Request().Context().Err(), context.Canceled) && (errors.Is(err, context.Canceled) || c.Response().Committed)
		if status == http.StatusInternalServerError && !disconnected {
			log.Error("Lacewing API request failed", "path", c.Request().URL.Path, "err", err)
		}
		c.Response().Header().Set("Content-Type", "application/json")
		c.Response().WriteHeader(status)
		_ = json.NewEncoder(c.Response()).Encode(body) // the client may have disconnected
	}
}

// statusCodes has the code of an error about which only the status is known.
var statusCodes = map[int]api.ErrorCode{
	http.StatusBadRequest: api.CodeInvalidRequest, http.StatusUnauthorized: api.CodeUnauthorized, http.StatusForbidden: api.CodeForbidden,
	http.StatusNotFound: api.CodeNotFound, http.StatusMethodNotAllowed: api.CodeMethodNotAllowed, http.StatusRequestEntityTooLarge: api.CodeTooLarge,
	http.StatusTooManyRequests: api.CodeTooManyRequests, http.StatusInternalServerError: api.CodeInternal, http.StatusServiceUnavailable: api.CodeUnavailable,
}

// Rejection returns the body of an error response that has no code more specific than its status.
func Rejection(status int, message string) api.Failure {
	return api.Failure{Code: cmp.Or(statusCodes[status], api.CodeRejected), Message: message}
}

// statuses maps error kinds to HTTP status codes. Any other kind is 409.
var statuses = map[admin.Kind]int{
	admin.Internal: http.StatusInternalServerError, admin.LoginLimited: http.StatusTooManyRequests, admin.LoginLocal: http.StatusUnauthorized,
	admin.UnknownNode: http.StatusNotFound, admin.ClientOffline: http.StatusNotFound, admin.ObjectNotFound: http.StatusNotFound,
	admin.UserUnknown: http.StatusNotFound, admin.AppUnknown: http.StatusNotFound, admin.UnknownPlugin: http.StatusNotFound,
	admin.BadPage: http.StatusBadRequest, admin.BadJSON: http.StatusBadRequest, admin.MissingParam: http.StatusBadRequest,
	admin.BadParam: http.StatusBadRequest, admin.BadTopic: http.StatusBadRequest, admin.Forbidden: http.StatusForbidden,
	admin.NodeDown: http.StatusServiceUnavailable, admin.Retryable: http.StatusServiceUnavailable,
}

// kindCodes has the error kinds that say more than their status.
var kindCodes = map[admin.Kind]api.ErrorCode{
	admin.Retryable: api.CodeNoQuorum, admin.Quota: api.CodeLimitReached, admin.UserProtected: api.CodeReadOnly, admin.LoginLocal: api.CodeDefaultPassword,
	admin.UserExists: api.CodeAlreadyExists, admin.AppExists: api.CodeAlreadyExists, admin.CredentialExists: api.CodeAlreadyExists,
}

// codeStatuses has the codes whose status differs from that of their kind. no_reply is not a 5xx, because proxies would repeat the
// command or eject the node.
var codeStatuses = map[api.ErrorCode]int{api.CodePreconditionFailed: http.StatusPreconditionFailed, api.CodeNoReply: http.StatusFailedDependency}

// Refusal returns the status and body of the response to an error. It hides the details of internal errors.
func Refusal(err error) (status int, body any) {
	if e, ok := errors.AsType[*echo.HTTPError](err); ok {
		return e.Code, Rejection(e.Code, fmt.Sprint(e.Message))
	}
	if e, ok := errors.AsType[*admin.MissingError](err); ok {
		return http.StatusNotFound, Rejection(http.StatusNotFound, e.Message)
	}
	if e, ok := errors.AsType[*rulesql.SyntaxError](err); ok {
		return http.StatusBadRequest, api.RuleFailure{Code: api.CodeInvalidStatement, Message: e.Error(), Line: &e.Line, Column: &e.Column}
	}
	if e, ok := errors.AsType[*clients.UnexpectedError](err); ok {
		return http.StatusConflict, api.ClientActionRefused{Code: api.CodeCountMismatch, Message: e.Error(), Found: e.Found}
	}
	if e, ok := errors.AsType[*nodes.LockError](err); ok {
		return http.StatusConflict, e.LockRefused
	}
	if e, ok := errors.AsType[*access.FileErrors](err); ok {
		e.Code = api.CodeInvalidFile
		return http.StatusUnprocessableEntity, e.DeviceUserFileErrors
	}
	return failureOf(err)
}

// failureOf is Refusal for the errors whose body has only a code and a message.
func failureOf(err error) (status int, f api.Failure) {
	kind := admin.KindOf(err)
	status = cmp.Or(statuses[kind], http.StatusConflict)
	if kind == admin.Internal {
		return status, Rejection(status, "internal error")
	}
	f = Rejection(status, err.Error())
	f.Code = cmp.Or(api.ErrorCode(admin.CodeOf(err)), kindCodes[kind], f.Code)
	return cmp.Or(codeStatuses[f.Code], status), f
}
