package authldap

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// The attributes that list the topics of a client.
const (
	publishAttribute   = "mqttPublishTopic"
	subscribeAttribute = "mqttSubscriptionTopic"
	pubsubAttribute    = "mqttPubSubTopic"
)

// Concerns implements [engine.Selective]: a client without a username has no rules in the directory.
func (a *authLDAP) Concerns(c *engine.ClientInfo) bool {
	return c.Username != "" || a.nomatch.PerClient().All()
}

// Sends implements [backend.Query].
func (a *authLDAP) Sends(name string) bool { return a.search.uses(name) }

// FetchRules implements [backend.RuleFetcher].
func (a *authLDAP) FetchRules(ctx context.Context, c *engine.ClientInfo) (engine.Authorizer, error) {
	rules := a.policy.NewRules(c)
	if c.Username == "" {
		return rules.Finish(a.nomatch.PerClient(), false)
	}
	entry, err := a.find(ctx, placeholder.OfClient(c), publishAttribute, subscribeAttribute, pubsubAttribute)
	if err != nil && !errors.Is(err, errWrongClass) && !errors.Is(err, errNoCertificate) {
		return nil, err
	}
	if entry == nil {
		return rules.Finish(a.nomatch.PerClient(), false)
	}
	for _, attribute := range entry.Attributes {
		both := strings.EqualFold(attribute.Name, pubsubAttribute)
		publish := both || strings.EqualFold(attribute.Name, publishAttribute)
		subscribe := both || strings.EqualFold(attribute.Name, subscribeAttribute)
		if !publish && !subscribe { // a subtype, or a part of a long list
			rules.SkipAllow(fmt.Errorf("attribute %q of %s is not supported", attribute.Name, entry.DN))
			continue
		}
		for _, filter := range attribute.Values {
			rules.Allow(filter, publish, subscribe)
		}
	}
	return rules.Finish(a.nomatch, false)
}
