package authredis

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// Probe implements [plugins.Prober].
func (a *authRedis) Probe(ctx context.Context, env plugins.Env, depth plugins.ProbeDepth) ([]plugins.Check, error) {
	if err := a.prepare(env); err != nil {
		return nil, err
	}
	defer a.client.close()
	defer a.client.interrupt()
	return backend.Probe(a.ping(ctx), depth, func(values placeholder.Values) (checks []plugins.Check) {
		if a.login == nil && a.topics == nil {
			checks = append(checks, backend.IdleCheck("auth.redis.auth_cmd"))
		}
		try := func(key string, c *command, check func(context.Context) error) {
			r, isOn := c.fill(values)
			if !isOn {
				return
			}
			err := a.client.send(ctx, []request{r})[0].err
			if err == nil && check != nil {
				err = check(ctx)
			}
			checks = append(checks, backend.NewCheck(key, err))
		}
		try("auth.redis.auth_cmd", a.login, a.checkFields)
		try("auth.redis.super_cmd", a.super, nil)
		try("auth.redis.acl_cmd", a.topics, a.checkSample)
		return checks
	}), nil
}

// checkFields returns an error if auth_cmd reads a field that the plugin would ignore.
func (a *authRedis) checkFields(context.Context) error {
	if !a.emqx5 && a.super == nil && slices.Contains(a.login.fields(), "is_superuser") {
		return errors.New("the field is_superuser would be ignored: set super_cmd, or set auth.redis.format = emqx5")
	}
	return nil
}

// A probe looks at no more than sampleScans times 1,000 keys, and reads the rules of at most sampleKeys clients.
const sampleScans, sampleKeys = 10, 10

// checkSample reads the rules of a few clients, because the made-up client has none. It returns an error if a key has rules
// and the plugin would skip all of them. A server that does not allow SCAN passes.
func (a *authRedis) checkSample(ctx context.Context) error {
	pattern, _ := a.topics.fill(func(string) (string, bool) { return "*", true })
	if a.topics.verb != "HGETALL" || pattern.key == "" || pattern.key[0] == '*' { // other data could match too
		return nil
	}
	var keys []any
	cursor := any("0")
	for range sampleScans {
		page, _ := a.client.send(ctx, []request{{[]any{"SCAN", cursor, "MATCH", pattern.key, "COUNT", "1000"}, pattern.key}})[0].value.([]any)
		if len(page) != 2 {
			break
		}
		found, _ := page[1].([]any)
		if cursor, keys = page[0], append(keys, found...); cursor == "0" || len(keys) >= sampleKeys {
			break
		}
	}
	for _, key := range keys[:min(len(keys), sampleKeys)] {
		pairs, _ := a.client.send(ctx, []request{{[]any{"HGETALL", key}, fmt.Sprint(key)}})[0].value.([]any)
		var err error
		for i := 0; i+1 < len(pairs); i += 2 {
			if err = a.checkAccess(fmt.Sprint(pairs[i]), fmt.Sprint(pairs[i+1])); err == nil {
				break
			}
		}
		if err != nil {
			return fmt.Errorf("all rules of the key %.100q would be skipped: %w", key, err)
		}
	}
	return nil
}
