package backend

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"net/netip"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// outcomeError is an error whose meaning for a probe is known.
type outcomeError struct {
	error
	outcome plugins.Outcome
}

func (e outcomeError) Unwrap() error { return e.error }

// LoginRejected marks err as the server's rejection of the broker's own login.
func LoginRejected(err error) error { return outcomeError{err, plugins.Rejected} }

// credentialsError is a rejection that a server may count toward locking the account.
type credentialsError struct{ error }

func (e credentialsError) Unwrap() error { return e.error }

// WrongCredentials is [LoginRejected] for a username or password that the server does not accept.
func WrongCredentials(err error) error { return LoginRejected(credentialsError{err}) }

// Inconclusive marks err as an answer that does not show whether the settings work.
func Inconclusive(err error) error { return outcomeError{err, plugins.Inconclusive} }

// WithStatus applies [LoginRejected] to the error for an HTTP status, if that status rejects the sender's credentials.
func WithStatus(status int, err error) error {
	if status == http.StatusUnauthorized || status == http.StatusForbidden || status == http.StatusProxyAuthRequired {
		return LoginRejected(err)
	}
	return err
}

// NewCheck returns the result of a step of a probe.
func NewCheck(subject string, err error) plugins.Check {
	c := plugins.Check{Subject: subject, Outcome: plugins.Failed, Why: err}
	marked, isMarked := errors.AsType[outcomeError](err)
	switch {
	case err == nil:
		c.Outcome = plugins.Passed
	case isMarked:
		c.Outcome = marked.outcome
	case certfile.IsRejected(err):
		c.Outcome = plugins.Rejected
	case errors.Is(err, context.DeadlineExceeded):
		c.Outcome, c.Why = plugins.Unreachable, errors.New("the server did not answer in time")
	case isConnectionFailure(err):
		c.Outcome = plugins.Unreachable
	}
	return c
}

// Probe returns the check of the broker's login, and the checks of queries if the login has succeeded and depth asks for them.
func Probe(login error, depth plugins.ProbeDepth, queries func(placeholder.Values) []plugins.Check) []plugins.Check {
	checks := []plugins.Check{NewCheck("login", login)}
	if login != nil || depth == plugins.ProbeLogin {
		return checks
	}
	return append(checks, queries(ProbeValues())...)
}

// ProbeValues returns the values of a made-up client, which has one for every placeholder.
func ProbeValues() placeholder.Values {
	const name = "lacewing-test"
	address, password := netip.MustParseAddrPort("192.0.2.1:1883"), rand.Text()
	client := placeholder.OfTopic(&engine.ClientInfo{
		ClientID: name, Username: name, HasUsername: true, Peer: address, Local: address, ProtoName: "MQTT", ProtoVer: packet.V5,
	}, engine.ActionPublish, name)
	others := map[string]string{"%P": password, "${qos}": "0", "${retain}": "false"}
	return func(key string) (string, bool) {
		if value, ok := client(key); ok {
			return value, true
		}
		return cmp.Or(others[key], name), true
	}
}

// IdleCheck returns the check of a plugin whose queries are all off; see [Idle].
func IdleCheck(key string) plugins.Check { return NewCheck(key, Idle(key).Why) }
