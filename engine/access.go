package engine

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Action is what a client wants to do with a topic.
type Action byte

// The actions.
const (
	ActionPublish Action = iota + 1
	ActionSubscribe
)

// String gives "publish" or "subscribe".
func (a Action) String() string {
	if a == ActionSubscribe {
		return "subscribe"
	}
	return "publish"
}

// Verdict is the answer of one link of a chain.
type Verdict byte

// The verdicts.
const (
	Ignore Verdict = iota // ask the next
	Allow
	Deny
)

// String gives "ignore", "allow" or "deny".
func (v Verdict) String() string {
	switch v {
	case Allow:
		return "allow"
	case Deny:
		return "deny"
	}
	return "ignore"
}

// ConnectRequest is what a client says of itself.
type ConnectRequest struct {
	ClientID    string
	Username    string
	HasUsername bool
	Password    []byte // valid during the call only; nil without one
	Peer        netip.AddrPort
	Local       netip.AddrPort
	ProtoVer    packet.Version
	ProtoName   string
	CleanStart  bool
	KeepAlive   uint16
	PeerCert    *PeerCert
	Listener    string
	Zone        string
}

// Decision is the answer of an Authenticator.
type Decision struct {
	Result    Verdict // Ignore asks the next; where none decides, Settings.AllowAnonymous does
	Superuser bool    // with Allow: no access rule is asked
	// Code is the reason with Deny; 0 stands for NotAuthorized.
	Code packet.ReasonCode
	// IDOnly says with Allow that the client has proven its client id and not its user name.
	IDOnly   bool
	ClientID string // with Allow: replaces the client id unless empty
	Username string // with Allow: replaces the user name unless empty
	// ExactUsername and ExactClientID say with Allow that the authenticator compared the name byte for byte, or did not
	// look at it. Otherwise it may have accepted another spelling, as many databases do, and deny rules and bans apply
	// to all spellings of the name (ignoring case, accents, blanks and width).
	ExactUsername, ExactClientID bool
	// Rules come with Allow from who has decided, as the claims of a token do: they are asked before all others. nil:
	// none.
	Rules Authorizer
	// Until is with Allow when the connection ends, unless a re-authentication gives it more time; the session stays.
	// Zero: it does not.
	Until time.Time
	// Attributes are what else is known of the client, for access rules and hooks; nil: nothing.
	Attributes *Attributes
	// Why says to operators what it was decided by: "the token has expired". It has no secrets, and clients do not see
	// it. "" says nothing.
	Why string
}

// Folds returns ClientInfo.FoldUsername and FoldClientID of a client that is let in with d.
func (d Decision) Folds() (username, clientID bool) {
	return d.Result == Allow && !d.ExactUsername, d.Result == Allow && !d.ExactClientID
}

// An Authenticator decides whether a client may connect. It is called without locks, from several goroutines.
type Authenticator interface {
	Authenticate(ctx context.Context, r *ConnectRequest) Decision
}

// Blocking marks an Authenticator or an AuthMethod that may block, such as one that asks a database. It is then called
// on other goroutines while the connection waits, for as many clients at a time as AuthLimits say. The context ends
// with the connection, and when the time for the answer is over; the client is refused then (0x88), whatever the answer
// is, but its place is free only when the call returns.
type Blocking interface{ Blocking() bool }

// An Authorizer decides whether a client may publish to a topic or subscribe to a filter. It is called without locks,
// from several goroutines, and must not block. The engine caches the answers for each connection. Who has to ask
// somebody else is a RuleSource or a TopicSource.
type Authorizer interface {
	Authorize(c *ClientInfo, action Action, topic string) Verdict
}

// ErrUnreachable marks the error of a RuleSource or TopicSource whose server could not be reached or did not answer.
// Every other error means that the server answered with an error, or with something unusable.
var ErrUnreachable = errors.New("server unreachable")

// Unreachable returns an error with the text of err that matches both err and ErrUnreachable. It returns nil for nil.
func Unreachable(err error) error {
	if err == nil {
		return nil
	}
	return unreachableError{err}
}

type unreachableError struct{ error }

func (u unreachableError) Unwrap() []error { return []error{u.error, ErrUnreachable} }

// A RuleSource fetches the access rules of a client from elsewhere, such as a database. The rules decide about all
// topics of the connection until Settings.ACLCache.TTL expires, and are fetched again when the client next needs them.
// The client waits meanwhile.
//
// An error leaves the authorization unknown, which is neither Allow nor Deny. The engine asks again until
// AuthLimits.Timeout has passed, and then fails the packet without acknowledging it as a success.
type RuleSource interface {
	// FetchRules returns the rules of c, or nil if there are none: then the next link decides, as where rules say
	// Ignore. It may block until ctx ends. While it returns ErrUnreachable, the rules that it returned earlier for the
	// connection stay in force.
	FetchRules(ctx context.Context, c *ClientInfo) (Authorizer, error)
	// OnFailure returns Deny to fail closed, or Ignore to let the next link decide while the server is unreachable.
	// Ignore applies only to ErrUnreachable and to a call that outlasts AuthLimits.Timeout.
	OnFailure() Verdict
}

// A TopicSource asks about each topic elsewhere, such as at a web service. The client waits meanwhile, and the decision
// is cached (Settings.ACLCache). Errors are handled like those of a RuleSource.
type TopicSource interface {
	// AskTopic may block until ctx ends. With an error, the verdict is not used.
	AskTopic(ctx context.Context, c *ClientInfo, action Action, topic string) (Verdict, error)
	// OnFailure is as for a RuleSource.
	OnFailure() Verdict
}

// Selective is a RuleSource or TopicSource that has nothing to say about some clients, and knows which without asking
// anybody: those without a user name, say. They do not wait for it. Concerns must not block.
type Selective interface{ Concerns(c *ClientInfo) bool }

// An AuthMethod is a method of enhanced authentication of MQTT 5.0.
type AuthMethod interface {
	// Begin starts an exchange for a client that named the method.
	Begin(r *ConnectRequest) AuthExchange
}

// AuthExchange is the broker's side of one exchange, used by one goroutine at a time.
type AuthExchange interface {
	// Step takes what the client sent, nil where it sent no authentication data, and gives the next step.
	Step(ctx context.Context, data []byte) AuthStep
}

// A ScreenedExchange is an AuthExchange of a method that is Blocking, and knows some steps without asking anybody.
type ScreenedExchange interface {
	AuthExchange
	// Screen is called before Step, and must not block. Step is called, with the same data, only where the step is not
	// known.
	Screen(data []byte) (step AuthStep, known bool)
}

// AuthStep is the outcome of one step of an exchange.
type AuthStep struct {
	// Code is ContinueAuthentication to send Data and wait for the next step, Success to let the client in, or a
	// failure.
	Code packet.ReasonCode
	Data []byte // authentication data of AUTH or CONNACK
	// Decision has the attributes that a Success grants: Superuser, ClientID, Username, Rules, Until, Attributes. In a
	// re-authentication only the last three count, and replace what it had.
	Decision Decision
}

// RefuseClients has every client that connects from now on refused with a reason, whatever it says of itself; with
// Success they are let in again. Those that are connected stay.
func (e *Engine) RefuseClients(code packet.ReasonCode) { e.refusal.Store(uint32(code)) }
