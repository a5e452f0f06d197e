package apiclient

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/node"
)

// Response is a successful response, both decoded and as JSON.
type Response[T any] struct {
	Value T
	Raw   json.RawMessage
	// Omitted names the nodes that the result omits, separated by commas. It is also set if the node has refused the request.
	Omitted string
}

// maxResponse is the maximum number of bytes read from a response.
const maxResponse = 1 << 30

// Fetch decodes the result of a call to a generated client. If the node refused the request, the error is a
// [*Refusal].
func Fetch[T any](resp *http.Response, err error) (Response[T], error) {
	var out Response[T]
	if err == nil {
		out.Omitted = resp.Header.Get(partialHeader)
	}
	body, err := read(resp, err)
	if err != nil {
		return out, err
	}
	if out.Raw, err = unwrap(body); err != nil {
		return out, err
	}
	if len(out.Raw) == 0 {
		return out, nil
	}
	if err := json.Unmarshal(out.Raw, &out.Value); err != nil {
		return out, fmt.Errorf("invalid response from the node: %w", err)
	}
	return out, nil
}

// Do is like [Fetch] for a call that returns no value.
func Do(resp *http.Response, err error) error {
	body, err := read(resp, err)
	if err == nil && len(body) > 0 {
		_, err = unwrap(body)
	}
	return err
}

// Stream is like [Fetch] for a call whose response is read as it arrives. The caller must close the reader.
func Stream(resp *http.Response, err error) (io.ReadCloser, error) {
	if err != nil {
		return nil, connectionError(err)
	}
	if resp.StatusCode/100 == 2 {
		return resp.Body, nil
	}
	_, err = read(resp, nil)
	return nil, err
}

func read(resp *http.Response, err error) ([]byte, error) {
	if err != nil {
		return nil, connectionError(err)
	}
	defer resp.Body.Close() // opened for reading only
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponse))
	if err != nil {
		return nil, fmt.Errorf("invalid response from the node: %w", err)
	}
	if resp.StatusCode/100 == 2 {
		return body, nil
	}
	var failure struct {
		Code    any    `json:"code"` // a number in EMQ's APIs
		Message string `json:"message"`
	}
	text := strings.TrimSpace(string(body))
	if json.Unmarshal(body, &failure) == nil && failure.Message != "" {
		text = failure.Message
	}
	switch {
	case resp.StatusCode == http.StatusUnauthorized:
		text = "invalid username or password: " + text
	case resp.StatusCode == http.StatusNotFound && failure.Message == "" && resp.Request != nil && strings.Contains(resp.Request.URL.Path, node.ControlPath+"/"):
		text = "this URL does not serve the node API; give --url the address of the dashboard listener (port 18083 by default), not of the API listener"
	case text == "":
		text = resp.Status
	}
	reason, _ := failure.Code.(string)
	return nil, &Refusal{Status: resp.StatusCode, Reason: lacewing.ErrorCode(reason), Message: strings.TrimSuffix(text, ".")}
}

// Refusal is the error for a request that the node received but did not carry out.
type Refusal struct {
	Status  int                // HTTP status; 200 if the error is reported only by Code
	Code    int                // EMQ error code from the response body, or 0
	Reason  lacewing.ErrorCode // error code of the Lacewing API, or ""
	Message string
}

func (r *Refusal) Error() string {
	if text := sentences[r.Message]; text != "" {
		return text
	}
	switch {
	case r.AlreadyExists():
		return "already exists"
	case r.NotFound():
		return "not found"
	case r.Code != 0 && r.Code != codeUnknownError:
		return fmt.Sprintf("%s (code %d)", r.Message, r.Code)
	}
	return r.Message
}

// codeUnknownError is EMQ's catch-all error code, which adds nothing to the message.
const codeUnknownError = 102

// sentences explains the terse error messages that EMQ's API specifies.
var sentences = map[string]string{
	"already_started":     "the plugin is already loaded",
	"not_started":         "the plugin is not loaded",
	"no_leader":           "the cluster has no leader to confirm the change, which may still take effect later; check that a quorum of its nodes is running and has free disk space",
	"nodedown":            "a node that this request needs is down or unreachable",
	"bad_topic":           "the topic name or filter is not valid",
	"session_not_found":   "the client has no session",
	"quota_exceeded":      "the broker has reached a limit and rejected the request; see lacewing ctl alerts",
	"Cannot delete admin": "the user admin cannot be deleted",

	"Username or password undefined": "the username and the password must not be empty",
	"no such API operation":          "no such API operation: the node probably runs an older release than this command",
}

// AlreadyExists reports whether the request tried to create something that exists.
func (r *Refusal) AlreadyExists() bool {
	return slices.Contains([]string{"existed", "alread_existed", "username already exist"}, r.Message)
}

// NotFound reports whether the request named something that does not exist.
func (r *Refusal) NotFound() bool {
	return slices.Contains([]string{"not_found", "ont_found", "Username Not Found"}, r.Message)
}

// Refused returns the [*Refusal] in err. It returns nil for other errors, such as an unreachable node.
func Refused(err error) *Refusal {
	r, _ := errors.AsType[*Refusal](err)
	return r
}

// ErrNoAnswer means that the node may have carried out a request, although the command has failed.
var ErrNoAnswer = errors.New("the connection ended before the node had answered; the command may have taken effect")

// connectionError removes the details that an operator does not need from an error of the HTTP client.
func connectionError(err error) error {
	if errors.Is(err, errNotUTF8) {
		return err
	}
	readOnly := false
	if u, ok := errors.AsType[*url.Error](err); ok {
		err, readOnly = u.Err, strings.EqualFold(u.Op, http.MethodGet)
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return fmt.Errorf("cannot reach the node: %w", op.Err)
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) {
		if readOnly {
			return fmt.Errorf("the connection ended before the node had answered: %w", err)
		}
		return fmt.Errorf("%w (%w)", ErrNoAnswer, err)
	}
	return fmt.Errorf("cannot reach the node: %w", err)
}

// unwrap converts a response in the code dialect (see management.v3_dialect) or the v2 format to the items dialect,
// and turns a nonzero code into an error.
func unwrap(body []byte) (json.RawMessage, error) {
	var c struct {
		Code    *int            `json:"code"`
		Message string          `json:"message"`
		Data    json.RawMessage `json:"data"`
		Meta    json.RawMessage `json:"meta"`
		Result  json.RawMessage `json:"result"` // v2 API
	}
	if !bytes.HasPrefix(bytes.TrimSpace(body), []byte("{")) || json.Unmarshal(body, &c) != nil || c.Code == nil {
		return body, nil
	}
	switch {
	case *c.Code != 0:
		if known := codes[*c.Code]; c.Message == "" {
			c.Message = known
		}
		return nil, &Refusal{Status: http.StatusOK, Code: *c.Code, Message: c.Message}
	case c.Meta != nil && c.Data != nil:
		return json.Marshal(map[string]json.RawMessage{"items": c.Data, "meta": c.Meta})
	}
	if c.Data == nil {
		return c.Result, nil
	}
	return c.Data, nil
}

// codes supplies the message for error codes that arrive without one.
var codes = map[int]string{112: "no such client or session", 115: "bad topic"}
