package sdk

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"strings"

	"github.com/lacewing-mqtt/lacewing-go/lacewing"
)

// The codes that the SDK adds to those of the server, such as [lacewing.CodeNotFound].
const (
	CodeInvalidArgument  lacewing.ErrorCode = "invalid_argument"  // nothing was sent
	CodeUnreachable      lacewing.ErrorCode = "unreachable"       // nothing was sent
	CodeConnectionFailed lacewing.ErrorCode = "connection_failed" // a change may have taken effect
	CodeTimeout          lacewing.ErrorCode = "timeout"           // a change may have taken effect
	CodeCanceled         lacewing.ErrorCode = "canceled"          // a change may have taken effect
	CodeHTTPError        lacewing.ErrorCode = "http_error"        // the response has no code, as from a proxy
	CodeInvalidResponse  lacewing.ErrorCode = "invalid_response"  // the response is not one of this API
)

// Error is the failure of a call.
type Error struct {
	Status  int                // the HTTP status, or 0 if there was no response
	Code    lacewing.ErrorCode // for v2 and v3, the number as text
	Message string
	Body    []byte // some errors have further fields, such as the holder of a lock
	Header  http.Header

	cause error
}

func (e *Error) Error() string {
	if e.Status == 0 {
		return fmt.Sprintf("%s (%s)", e.Message, e.Code)
	}
	return fmt.Sprintf("%s (%s, HTTP %d)", e.Message, e.Code, e.Status)
}

// Unwrap returns the error of the network or the context, if any.
func (e *Error) Unwrap() error { return e.cause }

// CodeOf returns the code of the [*Error] in err's chain, or "" if there is none.
func CodeOf(err error) lacewing.ErrorCode {
	var e *Error
	if errors.As(err, &e) {
		return e.Code
	}
	return ""
}

func badSegment(text string) *Error {
	return &Error{Code: CodeInvalidArgument, Message: fmt.Sprintf("the path parameter %q would name another operation", text)}
}

// networkError describes a request that got no complete response.
func networkError(ctx context.Context, err error) *Error {
	e := &Error{Code: CodeConnectionFailed, Message: err.Error(), cause: errors.Join(err, context.Cause(ctx))}
	var op *net.OpError
	var untrusted *tls.CertificateVerificationError
	switch {
	case errors.Is(e.cause, context.DeadlineExceeded):
		e.Code = CodeTimeout
	case ctx.Err() != nil:
		e.Code = CodeCanceled
	case errors.As(err, &op) && op.Op == "dial", errors.As(err, &untrusted):
		e.Code = CodeUnreachable
	}
	return e
}

// checkResponse returns the failure that a response reports, or nil. v2 and v3 report some with status 200.
func checkResponse(response *http.Response, body []byte) *Error {
	var fields struct {
		Code, ErrorCode any
		Message         string
	}
	_ = json.Unmarshal(body, &fields) // any other body has no code
	number, _ := fields.Code.(float64)
	e := &Error{Status: response.StatusCode, Code: CodeHTTPError, Body: body, Header: response.Header}
	if response.StatusCode < 300 && number == 0 {
		if len(body) == 0 || json.Valid(body) {
			return nil
		}
		e.Code = CodeInvalidResponse
		e.Message = "the response is not JSON; check the URL"
		return e
	}
	if code := cmp.Or(fields.Code, fields.ErrorCode); code != nil {
		e.Code = lacewing.ErrorCode(fmt.Sprint(code))
	}
	e.Message = cmp.Or(fields.Message, describeResponse(response, body, number), "the request failed")
	return e
}

var htmlHeading = regexp.MustCompile(`(?i)<(?:title|h1)>([^<]+)`)

// describeResponse returns one line about a failure that has no message. number is the code of v2 or v3.
func describeResponse(response *http.Response, body []byte, number float64) string {
	switch location := response.Header.Get("Location"); {
	case number == 112:
		return "the client is not connected or has no session"
	case number == 115:
		return "the topic is invalid"
	case location != "":
		return "the server redirects to " + location + "; check the URL"
	}
	if heading := htmlHeading.FindSubmatch(body); heading != nil {
		body = heading[1]
	}
	return strings.Join(strings.Fields(fmt.Sprintf("%.200s", body)), " ")
}
