package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Kind classifies an error independently of the API version. Each version has one table that maps a Kind to its own
// status, code and message.
type Kind uint8

// The kinds of errors.
const (
	Internal          Kind = iota // a server fault, not caused by the request
	UnknownNode                   // the cluster has no node with that name
	NodeDown                      // the node is a member but does not respond
	Retryable                     // the request may succeed later, as when the cluster has a leader again or a session has moved
	BadPage                       // the page or page size is not a number, or the size is below 1
	BadJSON                       // the body is not valid JSON
	MissingParam                  // a required field is missing
	BadParam                      // a field has the wrong type or is out of range
	BadTopic                      // no valid topic name or filter was given
	PublishRefused                // a plugin rejected the message
	ClientOffline                 // the client is not connected
	ObjectNotFound                // the session, connector, rule, stream or message does not exist
	Quota                         // the action would exceed a session or broker limit
	UnknownPlugin                 // no plugin has that name
	PluginAbsent                  // EMQ has the plugin, but this build does not
	PluginStarted                 // the plugin is already active
	PluginStopped                 // the plugin is not active
	PluginRefused                 // the plugin could not be started, stopped or configured
	Conflict                      // the current state or configuration rules the request out, or a setting is invalid
	EmptyCredential               // the username or password is empty
	UserUnknown                   // the user does not exist
	UserExists                    // the user already exists
	UserProtected                 // the user "admin" cannot be deleted
	LoginUnknown                  // login with an unknown username
	LoginWrong                    // login with a wrong password
	LoginLocal                    // login with the default password from another machine
	LoginLimited                  // too many failed logins from that address; the caller may retry later
	OldPasswordWrong              // password change with a wrong old password
	AppExists                     // the API key already exists
	AppUnknown                    // the API key does not exist
	CredentialExists              // the MQTT credential already exists
	CredentialUnknown             // the MQTT credential does not exist
	RoleRefused                   // the last admin would be lost, or a node is too old for roles
	Forbidden                     // the caller's role allows the operation, but not on this object
	NumKinds                      // the number of kinds
)

// Code is a more specific cause than a [Kind]. The values are error codes of the Lacewing API. Other APIs ignore them, and
// they do not travel between nodes.
type Code string

// The codes.
const (
	AlreadyExists      Code = "already_exists"
	AlreadyRunning     Code = "already_running"
	InUse              Code = "in_use"
	LimitReached       Code = "limit_reached"
	LoginRejected      Code = "login_rejected"
	NoReply            Code = "no_reply"
	NoSubscribers      Code = "no_subscribers"
	Overlap            Code = "overlap"
	Overloaded         Code = "overloaded"
	PreconditionFailed Code = "precondition_failed"
	ReadOnly           Code = "read_only"
	StaleVersion       Code = "stale_version"
	Stopping           Code = "stopping"
	Unavailable        Code = "unavailable"
	UnknownName        Code = "unknown_name"
	UpgradeRequired    Code = "upgrade_required"
)

// NoLeaderMessage is the Message of a Retryable error for a metadata write that found no leader.
const NoLeaderMessage = "no leader"

// Error is the error of a management operation. Message is meant for the API caller. It may be empty if the API version
// has a fixed text for the Kind.
type Error struct {
	Kind    Kind
	Code    Code // may be empty
	Message string
	// Subject is what the error is about, such as a topic, a client ID or a plugin.
	Subject string
	// UnknownKey marks a PluginRefused error that was caused by a configuration key that does not exist. Nodes exchange it
	// in this form.
	UnknownKey bool
	cause      error
}

// Error returns the message (or the kind's number if there is none), followed by the subject, and by the cause unless
// that only repeats the message.
func (e *Error) Error() string {
	text := e.Message
	if text == NoLeaderMessage && errors.Is(e.cause, raftstore.ErrNoLeader) {
		return e.cause.Error()
	}
	if text == "" {
		text = fmt.Sprintf("management error %d", e.Kind)
	}
	if e.Subject != "" {
		text += ": " + e.Subject
	}
	if e.cause != nil && !strings.Contains(text, e.cause.Error()) && !strings.HasSuffix(e.cause.Error(), ": "+e.Message) {
		text += ": " + e.cause.Error()
	}
	return text
}

// Unwrap returns the cause, if any.
func (e *Error) Unwrap() error { return e.cause }

// Is makes errors.Is match any two errors of the same kind.
func (e *Error) Is(target error) bool {
	other, ok := target.(*Error)
	return ok && other.Kind == e.Kind
}

// KindOf returns the kind of err. An expired deadline is NodeDown, and any other error from outside this package is
// Internal.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return NodeDown
	}
	return Internal
}

// CodeOf returns the code of err, or "".
func CodeOf(err error) Code {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return ""
}

// Refuse returns a Conflict error with a code.
func Refuse(code Code, format string, args ...any) error {
	return &Error{Kind: Conflict, Code: code, Message: fmt.Sprintf(format, args...)}
}

// NodeDownError returns the NodeDown error for a call that another node did not answer.
func NodeDownError(node string, cause error) error {
	return &Error{Kind: NodeDown, Message: "the node is not responding", Subject: node, cause: cause}
}

// Fail returns an error of kind k.
func Fail(k Kind, message string) *Error { return &Error{Kind: k, Message: message} }

// FailOn returns an error about a subject.
func FailOn(k Kind, subject, message string) *Error {
	return &Error{Kind: k, Subject: subject, Message: message}
}

// FailBy returns an error with a cause.
func FailBy(k Kind, message string, cause error) *Error {
	return &Error{Kind: k, Message: message, cause: cause}
}

// MissingError reports that a request names a version, a user, an import or a runtime value that does not exist.
type MissingError struct{ Message string }

func (e *MissingError) Error() string { return e.Message }

// NotFound returns a *[MissingError].
func NotFound(format string, args ...any) error { return &MissingError{fmt.Sprintf(format, args...)} }

// Missing returns the error for missing required fields, worded as v3 specifies.
func Missing(names ...string) *Error {
	return Fail(MissingParam, "missing mandatory params: ['"+strings.Join(names, "', '")+"']")
}

// StoreError translates the errors that any write to the replicated store can return.
func StoreError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raftstore.ErrDisk): // also matches ErrNoLeader, which would hide the cause
		return &Error{Kind: Retryable, Message: err.Error()}
	case errors.Is(err, raftstore.ErrNoLeader), errors.Is(err, raftstore.ErrNotLeader), errors.Is(err, raftstore.ErrClosed), errors.Is(err, context.DeadlineExceeded):
		return FailBy(Retryable, NoLeaderMessage, err)
	case errors.Is(err, raftstore.ErrLastAdmin):
		return &Error{Kind: RoleRefused, Code: InUse, Message: describeInvalid(err)}
	case errors.Is(err, raftstore.ErrUnknownLevel):
		return FailBy(Retryable, err.Error(), err)
	case errors.Is(err, raftstore.ErrOlderNode):
		return &Error{Kind: RoleRefused, Code: UpgradeRequired, Message: err.Error()}
	case errors.Is(err, raftstore.ErrSuperuser):
		return Fail(Forbidden, "the role provisioner cannot create, change or delete a superuser; nothing was changed")
	case errors.Is(err, raftstore.ErrInvalid):
		return FailBy(BadParam, describeInvalid(err), err)
	case errors.As(err, new(raftstore.LimitError)):
		return FailBy(Quota, err.Error(), err)
	case errors.Is(err, raftstore.ErrLimit):
		return FailBy(Quota, "the limit on the number of entries has been reached", err)
	}
	return err
}

// FeatureError is like [StoreError], for the writes that an older node prevents.
func FeatureError(err error) error {
	switch {
	case errors.Is(err, raftstore.ErrOlderNode):
		return Refuse(UpgradeRequired, "%v", err)
	case errors.Is(err, raftstore.ErrInvalid):
		return Fail(BadParam, describeInvalid(err))
	}
	return StoreError(err)
}

func describeInvalid(err error) string {
	return strings.TrimPrefix(err.Error(), raftstore.ErrInvalid.Error()+": ")
}

// A download that fails after its response has begun ends with AbortMarker and the cause, of at most MaxAbortCause characters.
const (
	AbortMarker   = "\nlacewing: download failed: "
	MaxAbortCause = 1000
)
