package engine

import (
	"context"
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

// A RuleSource gets the access rules of a client from somewhere else, such as a database. What it gave decides about
// all topics of the connection until Settings.ACLCache.TTL is over, and is fetched anew when the client needs it next.
// The client waits meanwhile.
type RuleSource interface {
	// FetchRules gives the rules of c, or nil if there are none: then the next link decides, as where rules say Ignore.
	// It may block until ctx ends. An error says that nobody knows: the rules that it gave before hold on, and
	// OnFailure where there were none.
	FetchRules(ctx context.Context, c *ClientInfo) (Authorizer, error)
	// OnFailure is Ignore or Deny.
	OnFailure() Verdict
}

// A TopicSource has to ask somebody about each topic, such as a web service. The client waits meanwhile; the cache of
// decisions (Settings.ACLCache) keeps what came of it.
type TopicSource interface {
	// AskTopic may block until ctx ends. An error says that nobody knows: OnFailure stands for the answer.
	AskTopic(ctx context.Context, c *ClientInfo, action Action, topic string) (Verdict, error)
	// OnFailure is Ignore or Deny.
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
