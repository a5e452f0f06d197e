package authjwt

import (
	"context"
	"errors"

	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// Probe implements [plugins.Prober]. It fetches the key set.
func (a *authJWT) Probe(ctx context.Context, env plugins.Env, _ plugins.ProbeDepth) ([]plugins.Check, error) {
	const key = "auth.jwt.jwks"
	if err := a.configure(env.Config); err != nil {
		return nil, err
	}
	if a.lacksKey {
		return nil, errNoKey
	}
	if env.Config.String(key) == "" {
		return []plugins.Check{backend.NewCheck(plugins.SettingsSubject, nil)}, nil
	}
	set, err := newKeySet(env.Config, env.Config.String(key), a.now, a.fetchGap)
	if err != nil {
		return nil, err
	}
	defer set.client.CloseIdleConnections()
	keys, err := set.fetch(ctx)
	if err == nil && len(keys) == 0 {
		err = errors.New("the key set has no usable key")
	}
	return []plugins.Check{backend.NewCheck(key, err)}, nil
}
