package acl

import (
	_ "embed"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// DefaultText is the text of the built-in rules, which protect only $SYS.
//
//go:embed acl.conf
var DefaultText string

// DefaultTextOfEMQ has the rules that EMQ ships, which end by allowing everything.
//
//go:embed acl_emq.conf
var DefaultTextOfEMQ string

// DefaultTextOfEMQX5 is DefaultTextOfEMQ as EMQX 5 ships it, which also denies a subscription to +/#.
var DefaultTextOfEMQX5 = strings.NewReplacer(`{eq, "#"}`, `{eq, "#"}, {eq, "+/#"}`, `filter "#"`, `filters "#" and "+/#"`).Replace(DefaultTextOfEMQ)

// builtInGrant is the Source.Text of the allow rule in DefaultText. An operator who only adds deny rules to that text has written no
// allow rule.
const builtInGrant = `{allow, {or, [{ipaddr, "127.0.0.1"}, {ipaddr, "::1"}]}, subscribe, ["$SYS/#"]}`

// Default returns the built-in rules.
func Default() *Rules { return parseBuiltIn(DefaultText) }

// DefaultOfEMQ returns the rules of [DefaultTextOfEMQ].
func DefaultOfEMQ() *Rules { return parseBuiltIn(DefaultTextOfEMQ) }

// DefaultOfEMQX5 returns the rules of [DefaultTextOfEMQX5].
func DefaultOfEMQX5() *Rules { return parseBuiltIn(DefaultTextOfEMQX5) }

func parseBuiltIn(text string) *Rules {
	r, err := Parse("acl.conf", strings.NewReader(text))
	if err != nil {
		panic(err) // a test checks that the embedded files are valid
	}
	return r
}

// HasAllowRule reports whether r has an allow rule other than the built-in one. r may be nil.
func (r *Rules) HasAllowRule() bool { return r != nil && r.hasAllowRule }

// SetHasAllowRule replaces the result of HasAllowRule. Like Add, it must not be called while the rules are in use.
func (r *Rules) SetHasAllowRule(has bool) { r.hasAllowRule = has }

// Confines implements engine.AllowList.
func (r *Rules) Confines(*engine.ClientInfo) bool { return r.HasAllowRule() }

// DecidesEverything reports whether r has a rule for all clients, actions and topics, such as {deny, all}. Such a rule ends the list,
// and leaves nothing to mqtt.acl_nomatch. r may be nil.
func (r *Rules) DecidesEverything() bool {
	return r != nil && slices.ContainsFunc(r.rules, func(u rule) bool {
		_, isForAll := u.selector.(anyClient)
		return isForAll && u.publish && u.subscr && u.topics == nil && u.except == exceptions{}
	})
}

var _ engine.AllowList = (*Rules)(nil)
