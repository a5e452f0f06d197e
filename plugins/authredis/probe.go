package authredis

import (
	"context"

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
		try := func(key string, c *command) {
			if r, isOn := c.fill(values); isOn {
				checks = append(checks, backend.NewCheck(key, a.client.send(ctx, []request{r})[0].err))
			}
		}
		try("auth.redis.auth_cmd", a.login)
		try("auth.redis.super_cmd", a.super)
		try("auth.redis.acl_cmd", a.topics)
		return checks
	}), nil
}
