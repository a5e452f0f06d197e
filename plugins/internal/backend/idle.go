package backend

import (
	"errors"

	"github.com/lacewing-mqtt/lacewing/plugins"
)

// Idle returns the [plugins.Health] entry of a plugin that checks no client because all of its queries are off. key is
// the key that turns on login checks.
func Idle(key string) plugins.Outage {
	return plugins.Outage{
		What: key, Message: key + " is not set", Missing: true,
		Why: errors.New("the plugin checks no clients, so other plugins and mqtt.allow_anonymous decide every login: set this key (docs/reference/config.md shows its usual value)"),
	}
}
