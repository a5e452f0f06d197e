package engine

import (
	"context"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// accessOptions are the QoS and the retain flag of a request, packed into a byte. The zero value means that they are
// unknown, as when a plugin checks a topic of its own.
type accessOptions byte

func optionsOf(qos packet.QoS, retain bool) accessOptions {
	o := 1 | accessOptions(qos)<<2
	if retain {
		o |= 2
	}
	return o
}

// OptionDependent is implemented by a TopicSource whose verdict may depend on [RequestOptions]. If OptionDependent returns
// true, a cached decision applies only to requests with the same options.
type OptionDependent interface{ OptionDependent() bool }

// An OptionAware Authorizer has rules with conditions on the QoS or the retain flag. The engine uses it for Decision.Rules and
// for the result of a RuleSource, if its OptionDependent returns true. It still calls Authorize for a check whose options
// are unknown, and no such condition may then grant access.
type OptionAware interface {
	OptionDependent
	AuthorizeWith(c *ClientInfo, action Action, topic string, qos packet.QoS, retain bool) Verdict
}

func hasOptionRules(rules Authorizer) bool {
	aware, ok := rules.(OptionAware)
	return ok && aware.OptionDependent()
}

// noteRules makes the cache tell options apart if the client's own rules do. a.mu is held.
func (a *aclCache) noteRules(rules Authorizer) {
	if !a.ownOptions && hasOptionRules(rules) {
		a.ownOptions, a.byOptions = true, true
		a.empty()
	}
}

// verdictFor is verdictOf for the rules of one client.
func verdictFor(rules Authorizer, c *ClientInfo, key aclKey) Verdict {
	if key.options == 0 || key.action == ActionReplay || !hasOptionRules(rules) {
		return verdictOf(rules, c, key.action, key.topic)
	}
	return rules.(OptionAware).AuthorizeWith(c, key.action, key.topic, packet.QoS(key.options>>2), key.options&2 != 0)
}

type optionsKey struct{}

// RequestOptions returns the QoS and the retain flag of the packet or will for which the engine calls
// TopicSource.AskTopic with ctx. known is false for any other check.
func RequestOptions(ctx context.Context) (qos packet.QoS, retain, known bool) {
	o, _ := ctx.Value(optionsKey{}).(accessOptions)
	return packet.QoS(o >> 2), o&2 != 0, o != 0
}

// dependsOnOptions reports whether any entry of the authorization chain is OptionDependent.
func (e *Engine) dependsOnOptions() bool {
	return slices.ContainsFunc(e.authorizers.get(), func(l chainEntry[accessEntry]) bool {
		if s := l.value.source; s != nil {
			d, ok := s.topics.(OptionDependent)
			return ok && d.OptionDependent()
		}
		return false
	})
}
