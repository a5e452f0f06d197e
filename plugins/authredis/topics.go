package authredis

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/grant"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// Concerns implements [engine.Selective]: a client that lacks a value of acl_cmd has no rules in Redis.
func (a *authRedis) Concerns(c *engine.ClientInfo) bool {
	_, ok := a.topics.fill(a.inFormat(placeholder.OfClient(c)))
	return ok || a.nomatch.All()
}

// Sends implements [backend.Query].
func (a *authRedis) Sends(name string) bool { return a.topics.uses(name) }

// FetchRules implements [backend.RuleFetcher].
func (a *authRedis) FetchRules(ctx context.Context, c *engine.ClientInfo) (engine.Authorizer, error) {
	rules := a.policy.NewRules(c)
	request, ok := a.topics.fill(a.inFormat(placeholder.OfClient(c)))
	if !ok {
		return rules.Finish(a.nomatch, false)
	}
	r := a.query(ctx, request)[0]
	if r.err != nil {
		return nil, fmt.Errorf("auth.redis.acl_cmd: %w", r.err)
	}
	pairs, isList := r.value.([]any)
	if r.value != nil && (!isList || len(pairs)%2 != 0) {
		return nil, errors.New("auth.redis.acl_cmd: the reply is not a list of topic filters, each followed by its access")
	}
	for i := 0; i < len(pairs); i += 2 {
		filter, _ := pairs[i].(string)
		access := fmt.Sprint(pairs[i+1])
		switch err := a.checkAccess(filter, access); {
		case err != nil:
			rules.SkipAllow(err)
		case a.emqx5:
			rules.AddEMQX5(ruleFields(filter, access), nil)
		case access != "0":
			rules.Allow(filter, access != "1", access != "2")
		}
	}
	return rules.Finish(a.nomatch, len(pairs) > 0)
}

// checkAccess returns an error if the value for a topic filter is not in the plugin's format.
func (a *authRedis) checkAccess(filter, access string) error {
	if !a.emqx5 && slices.Contains([]string{"0", "1", "2", "3"}, access) {
		return nil
	}
	switch _, err := grant.Rule5(ruleFields(filter, access)); {
	case a.emqx5 && err != nil:
		return fmt.Errorf("the access to %.100q: %w", filter, err)
	case a.emqx5:
		return nil
	case err == nil:
		return fmt.Errorf("the access to %.100q is %.20q, as for EMQX 5: set auth.redis.format = emqx5", filter, access)
	}
	return fmt.Errorf("the access to %.100q is %.20q: want 1 (subscribe), 2 (publish) or 3 (both)", filter, access)
}
