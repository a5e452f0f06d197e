package authredis

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// Concerns implements [engine.Selective]: a client that lacks what acl_cmd asks by has no
// topics here, nor have users that begin with $.
func (a *authRedis) Concerns(c *engine.ClientInfo) bool {
	_, ok := a.topics.words(placeholder.OfClient(c))
	return (ok || a.nomatch.All()) && !strings.HasPrefix(c.Username, "$")
}

// OnFailure implements [engine.RuleSource].
func (a *authRedis) OnFailure() engine.Verdict { return engine.Ignore }

// FetchRules implements [engine.RuleSource].
func (a *authRedis) FetchRules(ctx context.Context, c *engine.ClientInfo) (engine.Authorizer, error) {
	words, ok := a.topics.words(placeholder.OfClient(c))
	if !ok {
		return a.nomatch.Close(new(acl.Rules), false), nil
	}
	replies, err := a.ask(ctx, words)
	if err != nil {
		return nil, err
	}
	if err := replies[0].err; err != nil {
		return nil, fmt.Errorf("auth.redis.acl_cmd: %w", err)
	}
	list, _ := replies[0].value.([]any)
	if replies[0].value != nil && (list == nil || len(list)%2 != 0) {
		return nil, errors.New("auth.redis.acl_cmd: the answer is no list of filters with 1, 2 or 3 behind each")
	}
	// A client is known also where none of its filters is good: somebody has given it topics, and not others.
	return a.nomatch.Close(a.rules(list), len(list) > 0), nil
}

// rules makes rules of filters and what is allowed with each.
func (a *authRedis) rules(list []any) *acl.Rules {
	rules := new(acl.Rules)
	for i := 0; i+1 < len(list); i += 2 {
		filter, access := fmt.Sprint(list[i]), fmt.Sprint(list[i+1])
		n := strings.Index("0123", access)
		if access == "0" {
			continue
		}
		err := errors.New("access is 1 to subscribe, 2 to publish, 3 for both")
		if n > 0 && len(access) == 1 {
			err = rules.Add(acl.Rule{Topic: filter, Subscribe: n&1 != 0, Publish: n&2 != 0, Anywhere: true})
		}
		if err != nil {
			a.say.Error("a topic in Redis is passed over", err, "topic", filter, "access", access)
		}
	}
	return rules
}

var _ engine.RuleSource = (*authRedis)(nil)
