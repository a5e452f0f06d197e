package authredis

import (
	"context"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// Concerns implements [engine.Selective]: a client that lacks a value of acl_cmd has no rules in Redis.
func (a *authRedis) Concerns(c *engine.ClientInfo) bool {
	_, ok := a.topics.fill(placeholder.OfClient(c))
	return ok || a.nomatch.All()
}

// FetchRules implements [backend.RuleFetcher].
func (a *authRedis) FetchRules(ctx context.Context, c *engine.ClientInfo) (engine.Authorizer, error) {
	rules := a.policy.NewRules(c)
	request, ok := a.topics.fill(placeholder.OfClient(c))
	if !ok {
		return rules.Finish(a.nomatch, false)
	}
	r := a.query(ctx, request)[0]
	if r.err != nil {
		return nil, fmt.Errorf("auth.redis.acl_cmd: %w", r.err)
	}
	pairs, isList := r.value.([]any)
	if r.value != nil && (!isList || len(pairs)%2 != 0) {
		return nil, errors.New("auth.redis.acl_cmd: the reply is not a list of topic filters, each followed by 1, 2 or 3")
	}
	for i := 0; i < len(pairs); i += 2 {
		filter, _ := pairs[i].(string)
		switch access := fmt.Sprint(pairs[i+1]); access {
		case "0":
		case "1", "2", "3":
			rules.Allow(filter, access != "1", access != "2")
		default:
			rules.SkipAllow(fmt.Errorf("the access to %.100q is %.20q: want 1 (subscribe), 2 (publish) or 3 (both)", filter, access))
		}
	}
	return rules.Finish(a.nomatch, len(pairs) > 0)
}
