package permission

import (
	"context"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Action is the operation that a client wants to perform on a topic.
type Action byte

// The values of Action.
const (
	ActionPublish Action = iota + 1
	ActionSubscribe
	ActionReplay // see ReplayName
)

// String returns "publish", "subscribe" or "replay".
func (a Action) String() string {
	switch a {
	case ActionSubscribe:
		return "subscribe"
	case ActionReplay:
		return "replay"
	}
	return "publish"
}

// Verdict is the result of one authenticator or authorizer. These form chains, which are evaluated in order until one
// entry returns Allow or Deny.
type Verdict byte

// The values of Verdict.
const (
	Ignore Verdict = iota // no decision; the next entry of the chain is tried
	Allow
	Deny
)

// String returns "ignore", "allow" or "deny".
func (v Verdict) String() string {
	switch v {
	case Allow:
		return "allow"
	case Deny:
		return "deny"
	}
	return "ignore"
}

// An Authorizer decides whether a client may publish to a topic or subscribe to a filter. It must not block.
type Authorizer interface {
	Authorize(c *ClientInfo, action Action, topic string) Verdict
}

// A RuleLister is an Authorizer whose deny rules also hide their topics from wider filters. AppendRules, the methods of its rules, and
// Confines if it is an AllowList, are called with engine locks held, so they must not call the engine.
type RuleLister interface {
	// AppendRules appends the rules that can decide a subscription of c, in the order in which they are checked.
	AppendRules(rules []TopicRule, c *ClientInfo) []TopicRule
}

// A TopicRule is an immutable rule for the subscriptions of the client that it was listed for.
type TopicRule interface {
	// Decide returns the verdict for a topic or filter, or Ignore if the rule does not match. qos may be AnyQoS.
	Decide(c *ClientInfo, name string, qos packet.QoS) Verdict
	// MayDeny returns false only if the rule denies no topic that the filter matches.
	MayDeny(c *ClientInfo, filter string, qos packet.QoS) bool
}

// AnyQoS stands for an unknown QoS. A condition on the QoS then matches in a deny rule, and does not match in an allow rule.
const AnyQoS packet.QoS = 3

// A RuleNamer is an Authorizer that can report which of its rules decides a request.
type RuleNamer interface {
	RuleFor(c *ClientInfo, r Request) string
}

// A Cheap Authorizer can tell whether its decisions cost about as little as a lookup in a cache. Those are not cached.
type Cheap interface{ IsCheap() bool }

func isCheap(a Authorizer) bool {
	cheap, ok := a.(Cheap)
	return a == nil || ok && cheap.IsCheap()
}

// An AllowList is an Authorizer whose allow rules name all that a client may do. With Policy.AllowLists, a request of that client
// is denied unless some entry of the chain allows it.
type AllowList interface {
	// Confines reports whether there is such an allow rule for c.
	Confines(c *ClientInfo) bool
}

// Confines reports whether a, which may be nil, is an AllowList for c.
func Confines(a Authorizer, c *ClientInfo) bool {
	list, ok := a.(AllowList)
	return ok && list.Confines(c)
}

// ReplayAware is an Authorizer that is also asked about ActionReplay, if DecidesReplay returns true.
type ReplayAware interface{ DecidesReplay() bool }

// ReplayName returns the name under which a replay subscription is checked for ActionReplay. That check follows the one of its filter.
// It can only take access away, so rules that do not mention replay mean the same with and without it.
func ReplayName(start, filter string) string {
	return topic.ReplayPrefix + strings.ToLower(start) + "/" + filter
}

// An OptionAware Authorizer has rules with conditions on the QoS or the retain flag. AuthorizeWith is used if
// OptionDependent returns true. Authorize is still called for a check whose options are unknown, and no such condition may then
// grant access.
type OptionAware interface {
	OptionDependent() bool
	AuthorizeWith(c *ClientInfo, action Action, topic string, qos packet.QoS, retain bool) Verdict
}

// HasOptionRules reports whether the verdicts of rules, which may be nil, depend on the options of a request.
func HasOptionRules(rules Authorizer) bool {
	aware, ok := rules.(OptionAware)
	return ok && aware.OptionDependent()
}

// Options are the QoS and the retain flag of a request, packed into a byte. The zero value means that they are
// unknown, as when a plugin checks a topic of its own.
type Options byte

// OptionsOf packs known options.
func OptionsOf(qos packet.QoS, retain bool) Options {
	o := 1 | Options(qos)<<2
	if retain {
		o |= 2
	}
	return o
}

// Unpack is the inverse of OptionsOf.
func (o Options) Unpack() (qos packet.QoS, retain bool) { return packet.QoS(o >> 2), o&2 != 0 }

type optionsKey struct{}

// WithOptions returns a context for the call of a source about a request with the options o.
func WithOptions(ctx context.Context, o Options) context.Context {
	return context.WithValue(ctx, optionsKey{}, o)
}

// OptionsIn returns the options of WithOptions, or the unknown ones.
func OptionsIn(ctx context.Context) Options {
	o, _ := ctx.Value(optionsKey{}).(Options)
	return o
}

// A Request is one question to the access rules.
type Request struct {
	Name    string // a topic or a filter
	Action  Action
	Options Options
}

// verdictOf returns the verdict of rules, which may be nil.
func verdictOf(rules Authorizer, c *ClientInfo, r Request) Verdict {
	switch {
	case rules == nil:
		return Ignore
	case r.Action == ActionReplay:
		if aware, ok := rules.(ReplayAware); !ok || !aware.DecidesReplay() {
			return Ignore
		}
	case r.Options != 0 && HasOptionRules(rules):
		qos, retain := r.Options.Unpack()
		return rules.(OptionAware).AuthorizeWith(c, r.Action, r.Name, qos, retain)
	}
	return rules.Authorize(c, r.Action, r.Name)
}
