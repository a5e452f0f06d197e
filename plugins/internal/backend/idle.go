package backend

import (
	"errors"

	"github.com/lacewing-mqtt/lacewing/plugins"
)

// Idle is what [plugins.Health] says of a plugin that runs and asks nobody, because the configuration names its server and
// no question. key is the one that has clients checked.
func Idle(key string) plugins.Away {
	return plugins.Away{
		What: key, Missing: true, Why: errors.New("the plugin checks no client, and leaves who gets in to others and to mqtt.allow_anonymous: set this key, docs/config.md has its usual value"),
	}
}
