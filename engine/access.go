package engine

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/backend"
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Action is the operation that a client wants to perform on a topic.
type Action = permission.Action

// The values of Action.
const (
	ActionPublish   = permission.ActionPublish
	ActionSubscribe = permission.ActionSubscribe
	// ActionReplay is checked in addition to ActionSubscribe for a replay subscription, with the topic from [ReplayName]. Only a
	// [ReplayAware] authorizer is asked, and the action is allowed unless one denies it.
	ActionReplay = permission.ActionReplay
)

// Verdict is the result of one authenticator or authorizer. These form chains, which are evaluated in order until one
// entry returns Allow or Deny.
type Verdict = permission.Verdict

// The values of Verdict.
const (
	Ignore = permission.Ignore // no decision; the next entry of the chain is tried
	Allow  = permission.Allow
	Deny   = permission.Deny
)

// ConnectRequest holds the credentials and connection details of a client that is logging in.
type ConnectRequest struct {
	ClientID    string
	Username    string
	HasUsername bool
	Password    []byte // valid only during the call; nil if the client sent none
	Peer        netip.AddrPort
	Local       netip.AddrPort
	ProtoVer    packet.Version
	ProtoName   string
	CleanStart  bool
	KeepAlive   uint16
	PeerCert    *PeerCert
	Listener    string
	Protocol    string // the listener's protocol, such as "mqtt:tcp"
	Zone        string
	// Tenant is ListenerOptions.Tenant. If it is set, ClientID and a nonempty Username already have its prefix. An
	// authenticator that takes a name from other data, and looks it up, must add the prefix itself.
	Tenant string
	// Proxied is ConnInfo.Proxied.
	Proxied bool
	// MayBeAnonymous means that the listener's zone admits any client that no authenticator decides.
	MayBeAnonymous bool
	// Attributes are those that Zone.ClientAttributes gives the client, or nil.
	Attributes *Attributes
}

// Decision is the result of an Authenticator. Apart from Code and Why, the fields after Result apply only to Allow.
type Decision struct {
	Result    Verdict // if every authenticator returns Ignore, Settings.AllowAnonymous decides
	Superuser bool    // exempts the client from all access rules
	// Code is the reason code for Deny. Zero means NotAuthorized.
	Code packet.ReasonCode
	// IDOnly means that the authenticator verified the client ID but not the username.
	IDOnly   bool
	ClientID string // if not empty, replaces the client ID
	Username string // if not empty, replaces the username
	// Mountpoint, if not empty, replaces the mountpoint of the listener and the zone. It must not contain +, # or U+0000.
	// It has no effect in a re-authentication.
	Mountpoint string
	// Tenant, if not empty, assigns the client to that tenant. A re-authentication must name it again.
	Tenant string
	// AnyUsername means that the authenticator has not verified the username, so a tenant's prefix in it proves nothing.
	AnyUsername bool
	// Verified has further names for which the credentials are valid alone; see [Decision.VerifiedNames]. A server that gets both
	// names may ignore the client ID, which is then not verified.
	Verified Names
	// ExactUsername and ExactClientID mean that the authenticator compared the name byte for byte, or did not use it.
	// Otherwise it may have accepted another spelling, as many databases do, so deny rules and bans are applied to all
	// spellings of the name (ignoring case, accents, blanks and width).
	ExactUsername, ExactClientID bool
	// Rules are optional access rules that come with the login, such as those in a token's claims. They are checked
	// before all other rules.
	Rules Authorizer
	// Until, if not zero, is when the login expires. The client is then disconnected, unless it has re-authenticated.
	// Its session is not affected.
	Until time.Time
	// Attributes are optional facts about the client, for use by access rules and hooks.
	Attributes *Attributes
	// Account, if set, tells the LoginCheck which stored account the login depends on.
	Account Account
	// AccountVersion is passed to the LoginCheck, which can thus end the logins that an earlier password has allowed.
	AccountVersion uint32
	// Why optionally explains the decision to operators, for example "the token has expired". It is not sent to the
	// client, and must not contain secrets.
	Why string
}

// Folds returns the values of ClientInfo.FoldUsername and ClientInfo.FoldClientID for a client accepted with d.
func (d Decision) Folds() (username, clientID bool) {
	return d.Result == Allow && !d.ExactUsername, d.Result == Allow && !d.ExactClientID
}

// VerifiedNames returns the names that belong to a client whose login d has decided. clientID and username are its final names, and
// fromCertificate says that a verified certificate has supplied the username.
//
// A username is verified if a certificate or the login has supplied it, or if the login has checked it. So is a client ID. A name that
// equals the other, verified name is verified too.
func (d Decision) VerifiedNames(clientID, username string, fromCertificate bool) Names {
	names := NamesOf(fromCertificate && d.Username == "", false)
	if d.Result == Allow {
		checksUsername := !d.AnyUsername && (!d.IDOnly || d.Username != "")
		names |= d.Verified | NamesOf(checksUsername, d.IDOnly || d.ClientID != "")
	}
	switch {
	case username == "":
		return names &^ NameUsername
	case names != 0 && username == clientID:
		return BothNames
	}
	return names
}

// An Authenticator decides whether a client may connect. It is called concurrently, with no engine lock held. It must
// not block unless it implements Blocking.
type Authenticator interface {
	Authenticate(ctx context.Context, r *ConnectRequest) Decision
}

// Blocking is implemented by an Authenticator or AuthMethod that may block, for example to query a database. If
// Blocking returns true, the engine suspends the connection and makes the call on another goroutine, within the bounds
// of AuthLimits.
//
// The call's context is canceled when AuthLimits.Timeout expires or the authenticator is removed. After a timeout the
// client is refused with reason code 0x88, whatever the call returns. The call counts against AuthLimits.Concurrent until
// it returns, even if its client has left.
type Blocking interface{ Blocking() bool }

// An Authorizer decides whether a client may publish to a topic or subscribe to a filter. It is called concurrently,
// with no engine lock held, and must not block. The engine caches the results for each connection, unless it is Cheap.
// To query an external server, implement RuleSource or TopicSource instead.
//
// Its only method is Authorize(c *ClientInfo, action Action, topic string) Verdict.
type Authorizer = permission.Authorizer

// The optional interfaces of an Authorizer. Package permission describes them.
type (
	RuleLister  = permission.RuleLister
	TopicRule   = permission.TopicRule
	RuleNamer   = permission.RuleNamer
	AllowList   = permission.AllowList
	Cheap       = permission.Cheap
	ReplayAware = permission.ReplayAware
	OptionAware = permission.OptionAware
)

// An AccessRequest is one question to the access rules. Its Options are zero if the QoS and the retain flag are unknown.
type AccessRequest = permission.Request

// NewAccessRequest returns a request with known options.
func NewAccessRequest(action Action, topic string, qos packet.QoS, retain bool) AccessRequest {
	return AccessRequest{Name: topic, Action: action, Options: permission.OptionsOf(qos, retain)}
}

// AnyQoS stands for an unknown QoS in the calls of a TopicRule.
const AnyQoS = permission.AnyQoS

// ErrUnreachable marks an error from a RuleSource or TopicSource whose server could not be reached or did not respond.
// Any other error means that the server returned an error or an unusable response.
var ErrUnreachable = backend.ErrUnreachable

// ErrInvalidRules marks an error from a RuleSource whose server has returned rules that cannot be read and may deny. They have replaced
// the client's earlier rules, so its deliveries wait until the source returns valid ones. After any other error, deliveries
// follow the earlier rules.
var ErrInvalidRules = backend.ErrInvalidRules

// Unreachable returns an error with the text of err that matches both err and ErrUnreachable. It returns nil for nil.
func Unreachable(err error) error {
	if err == nil {
		return nil
	}
	return unreachableError{err}
}

type unreachableError struct{ error }

func (u unreachableError) Unwrap() []error { return []error{u.error, ErrUnreachable} }

// A RuleSource fetches all access rules of a client from an external server, such as a database. The connection is
// suspended during the call. The rules apply to the connection until Settings.ACLCache.TTL expires, and are fetched
// again when the client next needs them.
//
// After an error the authorization is unknown, which is neither Allow nor Deny. The engine retries until
// AuthLimits.Timeout has passed, and then fails the packet without acknowledging it as a success.
type RuleSource interface {
	// FetchRules returns the rules for c. If it returns nil, or the rules return Ignore, the next entry of the chain is
	// tried. It may block until ctx is done. While it returns ErrUnreachable, the rules that it returned earlier for
	// the connection stay in force.
	FetchRules(ctx context.Context, c *ClientInfo) (Authorizer, error)
	// OnFailure returns Deny to fail closed, or Ignore to skip the source while its server is unreachable. Ignore
	// applies only to ErrUnreachable and to a call that exceeds AuthLimits.Timeout.
	OnFailure() Verdict
}

// A TopicSource queries an external server, such as a web service, for each topic. The connection is suspended during
// the call, and the result is cached according to Settings.ACLCache. Errors are handled as for a RuleSource.
//
// If it is also an [AllowList], its Confines is called after each verdict, and says whether Ignore confines the client.
type TopicSource interface {
	// AskTopic returns the verdict for one action on one topic. It may block until ctx is done. The verdict is not used
	// if the error is not nil.
	AskTopic(ctx context.Context, c *ClientInfo, action Action, topic string) (Verdict, error)
	// OnFailure has the same meaning as RuleSource.OnFailure.
	OnFailure() Verdict
}

// OptionDependent is implemented by a TopicSource whose verdict may depend on [RequestOptions]. If OptionDependent returns
// true, a cached decision applies only to requests with the same options.
type OptionDependent interface{ OptionDependent() bool }

// RequestOptions returns the QoS and the retain flag of the packet or will for which the engine calls
// TopicSource.AskTopic with ctx. known is false for any other check.
func RequestOptions(ctx context.Context) (qos packet.QoS, retain, known bool) {
	o := permission.OptionsIn(ctx)
	qos, retain = o.Unpack()
	return qos, retain, o != 0
}

type backgroundCheckKey struct{}

// IsBackgroundCheck reports whether the engine calls a RuleSource or TopicSource with ctx to check existing subscriptions. The engine
// limits such calls itself, and takes a failure as the server's word on that client. A source must therefore send each of them, even
// if the calls for other clients have failed.
func IsBackgroundCheck(ctx context.Context) bool { return ctx.Value(backgroundCheckKey{}) != nil }

// Selective is implemented by a RuleSource or TopicSource that applies only to some clients, such as those with a
// username. The source is skipped for a client if Concerns returns false. Concerns must not block.
type Selective interface{ Concerns(c *ClientInfo) bool }

// QueryAware is implemented by a RuleSource or TopicSource that knows which facts about a client it sends. While a source fails, its last
// answers apply to the deliveries of a resumed session if QueryValues is the same for both logins. For other sources, all facts but the
// client's port must be the same. QueryValues must not block.
type QueryAware interface{ QueryValues(c *ClientInfo) string }

// An AuthMethod implements a method of MQTT 5 enhanced authentication.
type AuthMethod interface {
	// Begin starts an exchange with a client that requested the method.
	Begin(r *ConnectRequest) AuthExchange
}

// AuthExchange is the broker's side of one enhanced authentication exchange. It is used by one goroutine at a time.
type AuthExchange interface {
	// Step processes the client's authentication data, which is nil if the client sent none.
	Step(ctx context.Context, data []byte) AuthStep
}

// A ScreenedExchange is an AuthExchange of a Blocking method that can complete some steps without blocking.
type ScreenedExchange interface {
	AuthExchange
	// Screen is called before each Step, and must not block. If known is false, Step is called with the same data.
	Screen(data []byte) (step AuthStep, known bool)
}

// AuthStep is the result of one step of an exchange.
type AuthStep struct {
	// Code is ContinueAuthentication to send Data and wait for the client's response, Success to accept the client, or
	// a failure code to refuse it.
	Code packet.ReasonCode
	Data []byte // authentication data for the AUTH or CONNACK packet
	// Decision holds what a Success grants: Superuser, ClientID, Username, Rules, Until and Attributes. A
	// re-authentication uses only Rules, Until and Attributes, which replace the previous values.
	Decision Decision
}

// RefuseClients makes the engine refuse all new clients with the given reason code, regardless of their credentials.
// Passing packet.Success accepts clients again. Connected clients are not affected. Meanwhile the engine adopts no
// sessions, and takes no wills or delayed messages from its guests, because it may not be ready to publish them.
func (e *Engine) RefuseClients(code packet.ReasonCode) { e.refusal.Store(uint32(code)) }

// refusalCode returns the code with which all new clients are refused, or Success.
func (e *Engine) refusalCode() packet.ReasonCode {
	code := packet.ReasonCode(e.refusal.Load())
	if code == packet.Success && !e.links.catchUp.isComplete() {
		return packet.ServerUnavailable
	}
	return code
}

func (e *Engine) refusesClients() bool { return e.refusalCode() != packet.Success }

// The code below connects the engine to package permission, which makes every decision about access.

// policy returns the present authorization chain.
func (e *Engine) policy() permission.Policy {
	s := e.settings.Load()
	return permission.Policy{Entries: e.authorizers.values(), NoMatch: s.ACLNoMatch, AllowLists: s.ACLAllowLists, Scope: accessScope{e}}
}

// accessScope implements permission.Scope.
type accessScope struct{ e *Engine }

func (x accessScope) ForRules(c *ClientInfo, name string) (*ClientInfo, string, bool) {
	return x.e.forRules(c, name)
}

func (x accessScope) Originals(name string) []string { return x.e.impliedFilters(name) }

// principalOf returns c with the rules from its login, which may be nil.
func (e *Engine) principalOf(c *ClientInfo, loginRules Authorizer) permission.Principal {
	who := permission.Principal{Client: c, Rules: loginRules, Exempt: c.Superuser}
	if ref := e.zones.get(c.Zone); ref != nil {
		z := ref.load()
		who.Exempt, who.WideFilters = who.Exempt || !z.EnableACL, e.grantsWideFilters(z)
	}
	return who
}

// permitted is like Conn.allowed, but for a client that need not be connected. It does not cache decisions, and uses the
// cache only for the results of ACL sources.
func (e *Engine) permitted(c *ClientInfo, loginRules Authorizer, cache *backend.Cache, r permission.Request, now int64) (allow bool, q *backend.Lookup) {
	answers := new(cache.ForPacket(now))
	allow = e.decide(e.principalOf(c, loginRules), r, answers).Verdict == Allow
	return allow, answers.Lookup
}

// decide decides a request of a packet or a will. If answers.Lookup is set afterward, that has to complete first.
func (e *Engine) decide(who permission.Principal, r permission.Request, answers *backend.PacketAnswers) permission.Decision {
	policy := e.policy()
	d := policy.Decide(who, r, answers, nil)
	if d.Verdict == Deny && who.Client.UnverifiedUsername {
		e.noteUnverifiedDenial(who, r, *answers)
	}
	return d
}

// noteUnmatched raises the alarm for a message that only an AllowList has denied, because MQTT 3 cannot tell its client.
func (e *Engine) noteUnmatched(c *ClientInfo, topic string) {
	e.unmatched.note(e, func() string {
		return fmt.Sprintf("The client %q has published to %q", clipName(c.ClientID), clipName(topic))
	})
}

// AccessStep is the result of one entry of the authorization chain, as reported by ExplainAccess.
type AccessStep struct {
	Name    string // name of the entry; empty for the login's rules (first step) and ACLNoMatch (last step)
	Verdict Verdict
	Took    time.Duration
	Err     error  // error from a source; Verdict is then Ignore if the source fails open, and otherwise Deny
	Rule    string // the deciding rule, if the entry is a RuleNamer; or why an AllowList denies
	ByLogin bool   // the login's rules have decided
}

// ExplainAccess evaluates the authorization chain as for a packet from c, bypassing all caches. It returns one step for
// each entry up to the one that decides. There are no steps for a superuser or in a zone with access rules disabled. It
// may block until ctx is done.
func (e *Engine) ExplainAccess(ctx context.Context, c *ClientInfo, action Action, topic string) (allowed bool, steps []AccessStep) {
	if action == ActionSubscribe {
		topic = bareFilter(topic)
	}
	var loginRules Authorizer
	if conn := e.connOf(c.ClientID); conn != nil && conn.username == c.Username {
		loginRules = conn.login().rules
	}
	out := e.PredictLogin(ctx, *c, loginRules).decide(permission.Request{Name: topic, Action: action})
	return out.Verdict == Allow, out.Steps
}

// ExplainNoMatch returns the last step of [Engine.ExplainAccess] for a client that has the given rules, which may be nil.
func (e *Engine) ExplainNoMatch(c *ClientInfo, action Action, rules ...Authorizer) AccessStep {
	policy := e.policy()
	return stepWithoutEntry(policy.DecideUnmatched(action, func() bool {
		return slices.ContainsFunc(rules, func(a Authorizer) bool { return permission.Confines(a, c) })
	}))
}

func stepWithoutEntry(d permission.Decision) AccessStep {
	if d.Stage == permission.Unlisted {
		return AccessStep{Verdict: Deny, Rule: "the client has allow rules, and none of them matches (mqtt.acl_nomatch = auto)"}
	}
	return AccessStep{Verdict: d.Verdict}
}

// A plugin may copy messages to other topics. A client then gets a copy only if the access rules also allow its original.

// SetImpliedFilters is for a plugin that copies messages to other topics. For a topic filter that matches such copies, implied
// returns the filters that match their originals, and the access rules must allow those too. It is also called with the topics of
// checked deliveries, and must not block or call the engine. nil removes it.
//
// Call it before the first copy. It returns when the function of OnImpliedFilters has returned, and the connected clients that
// subscribe to copies have been checked, which may wait for ACL sources.
func (e *Engine) SetImpliedFilters(implied func(filter string) []string) {
	e.hooks.implied.set(implied)
	if changed := e.hooks.onImplied.get(); changed != nil {
		changed()
	}
	if implied == nil {
		return
	}
	_ = e.recheckSessions(e.ctx, nil, func(s *Session) bool { // it fails only when the engine stops
		isDue := s.conn.Load() != nil && s.subscribesToCopies()
		if isDue {
			s.markOutdated(byRules)
		}
		return isDue
	})
}

// OnImpliedFilters sets a function that each SetImpliedFilters calls, with no lock held. It should call ReviseAccess if
// HasImpliedFilters has changed. The engine cannot tell that from a restart with the same plugins.
func (e *Engine) OnImpliedFilters(changed func()) { e.hooks.onImplied.set(changed) }

// HasImpliedFilters reports whether SetImpliedFilters has set a function.
func (e *Engine) HasImpliedFilters() bool { return e.hooks.implied.get() != nil }

func (e *Engine) impliedFilters(filter string) []string {
	if implied := e.hooks.implied.get(); implied != nil {
		return implied(filter)
	}
	return nil
}

// withOriginals returns a topic or a filter, and those of the originals that it implies. The access rules must allow all of them.
func (e *Engine) withOriginals(name string) []string {
	return append([]string{name}, e.impliedFilters(name)...)
}

func (u *sub) matchesCopies() bool { return len(u.s.e.impliedFilters(u.bare())) > 0 }

func (s *Session) subscribesToCopies() bool {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	return slices.ContainsFunc(s.activeSubs(), (*sub).matchesCopies)
}

// ReplayName returns the name under which a replay subscription is checked for [ActionReplay]. filter includes the mountpoint.
func ReplayName(start, filter string) string { return permission.ReplayName(start, filter) }

// replayName is ReplayName for the whole filter of a replay subscription.
func replayName(subscription string) string {
	start, filter, _ := topic.CutReplay(subscription)
	return ReplayName(start, filter)
}

// request returns the first of u.requests.
func (u *sub) request() permission.Request {
	return permission.Request{Name: u.bare(), Action: ActionSubscribe, Options: permission.OptionsOf(u.QoS, false)}
}

// replayRequest returns the second of u.requests, if u is a replay subscription.
func (u *sub) replayRequest() permission.Request {
	return permission.Request{Name: replayName(u.Filter), Action: ActionReplay}
}

// requests yields what the access rules must allow for u.
func (u *sub) requests(yield func(permission.Request) bool) {
	r := u.request()
	if !yield(r) || u.reader != nil && !yield(u.replayRequest()) {
		return
	}
	for _, r.Name = range u.s.e.impliedFilters(u.bare()) {
		if !yield(r) {
			return
		}
	}
}

// replayedBy returns a screen with the filters of the replay subscriptions among subs. Once those have been removed, their queued
// messages are no longer allowed by their topic alone.
func replayedBy(subs []*sub) *screen {
	x := &screen{}
	for _, u := range subs {
		if u.reader != nil {
			x.filters = append(x.filters, u.bare())
		}
	}
	return x
}

// With Zone.ACLWideFilters, a filter that the rules deny as a whole is granted in the parts that allow rules overlap. The subscription
// keeps those parts. They limit what it matches (route.go), and they are stored and move with it.

// Parts are the granted parts of a wide filter. The zero value means that the whole filter is granted.
type Parts = permission.Parts

// NewParts returns the Parts with the given topic filters, which it sorts.
func NewParts(filters []string) Parts { return permission.NewParts(filters) }

// parts returns the granted parts of u.
func (u *sub) parts() Parts {
	if p := u.granted.Load(); p != nil {
		return *p
	}
	return ""
}

func (u *sub) isWide() bool { return u.granted.Load() != nil }

// hides reports whether a share group must not give a topic to its member u. The parts apply even while the permissions wait.
func (u *sub) hides(name string) bool { return u.parts().Excludes(name) || u.s.hides(name) }

// storeParts sets the parts of u, which is not in the router.
func (u *sub) storeParts(parts Parts) {
	if parts == "" {
		u.granted.Store(nil)
	} else {
		u.granted.Store(new(parts))
	}
}

// grantsWideFilters reports whether the clients of z can have wide filters.
func (e *Engine) grantsWideFilters(z *Zone) bool {
	return z.ACLWideFilters && e.scrutinyFor(0).hidesTopics
}

// WideFiltersHint is the advice for a refused filter that Zone.ACLWideFilters would grant in parts.
const WideFiltersHint = "the rules allow only a part of this filter; to grant that part, turn on acl_wide_filters in the client's zone"

// needsWideFilters reports whether Zone.ACLWideFilters would grant parts of the filter of a denied request.
func (x *subject) needsWideFilters(r permission.Request, answers permission.Answers) bool {
	who := x.who
	who.WideFilters = true
	return !x.who.WideFilters && x.scrutiny.hidesTopics && x.policy.HasParts(who, r, answers)
}

// needsWideFilters is subject.needsWideFilters for a filter of a SUBSCRIBE.
func (c *Conn) needsWideFilters(filter string, qos packet.QoS) bool {
	x := c.subject()
	return x.needsWideFilters(permission.Request{Name: filter, Action: ActionSubscribe, Options: permission.OptionsOf(qos, false)}, x.answers)
}

// allowedFilter is Conn.allowed for the filter of a SUBSCRIBE, which may be granted in parts.
func (c *Conn) allowedFilter(b *Batch, filter string, qos packet.QoS) (parts Parts, ok bool) {
	r := permission.Request{Name: filter, Action: ActionSubscribe, Options: permission.OptionsOf(qos, false)}
	if c.allowed(b, r.Action, r.Name, r.Options) {
		return "", true
	}
	if b.unknown != nil || !topic.HasWildcard(filter) || !b.e.grantsWideFilters(c.zone.load()) {
		return "", false
	}
	x := c.subject()
	parts = x.policy.Parts(x.who, r, x.answers)
	return parts, parts != ""
}

// setParts changes the parts of u in the router and in the store. The caller replaces the permissions. s.subMu is held.
func (s *Session) setParts(b *Batch, u *sub, parts Parts) {
	if parts == u.parts() {
		return
	}
	before := u.stored()
	s.subs.count(u, -1)
	s.e.router.setParts(u, parts)
	s.noteParts(b, u, before)
	s.subs.count(u, 1)
	s.subState.set(subsChanged, true)
	s.subState.set(subsCoverQueue, false)
}

// excludes reports whether an active, unshared subscription of s matches a topic that is outside its parts.
func (s *Session) excludes(name string) bool {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	for _, u := range s.activeSubs() {
		if u.group == nil && u.reader == nil && topic.Match(u.bare(), name) && u.parts().Excludes(name) {
			return true
		}
	}
	return false
}
