package engine

import (
	"context"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// OptionDependent is implemented by a TopicSource whose verdict may depend on [RequestOptions]. If OptionDependent returns
// true, a cached decision applies only to requests with the same options.
type OptionDependent interface{ OptionDependent() bool }

// noteRules makes the cache tell options apart if the client's own rules do. a.mu is held.
func (a *aclCache) noteRules(rules Authorizer) {
	if !a.ownOptions && permission.HasOptionRules(rules) {
		a.ownOptions, a.byOptions = true, true
		a.empty()
	}
}

type optionsKey struct{}

// RequestOptions returns the QoS and the retain flag of the packet or will for which the engine calls
// TopicSource.AskTopic with ctx. known is false for any other check.
func RequestOptions(ctx context.Context) (qos packet.QoS, retain, known bool) {
	o, _ := ctx.Value(optionsKey{}).(permission.Options)
	qos, retain = o.Unpack()
	return qos, retain, o != 0
}

// dependsOnOptions reports whether any entry of the authorization chain is OptionDependent.
func (e *Engine) dependsOnOptions() bool {
	return slices.ContainsFunc(e.authorizers.values(), func(x permission.Entry) bool {
		return permission.HasOptionRules(x.Rules) || x.Source != nil && sourceOf(&x).dependsOnOptions()
	})
}

func (s *source) dependsOnOptions() bool {
	d, ok := s.topics.(OptionDependent)
	return ok && d.OptionDependent()
}
