package backend

import (
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
)

// Anonymous is what a plugin that asks by a user name does with clients that have none.
type Anonymous string

const ignored Anonymous = "ignore"

// AnonymousKey is the key of a plugin for it: "auth.mysql.anonymous".
func AnonymousKey(plugin, name string) config.Key {
	return config.Key{
		Name: name, Type: config.Enum, Enum: []string{"refuse", string(ignored)}, Default: "refuse", Plugin: plugin,
		Doc: "What becomes of a client without a user name: refuse, or ignore, which leaves it to the next plugin, and in the end to mqtt.allow_anonymous.",
	}
}

// Refuses reports whether nobody comes in without a name.
func (a Anonymous) Refuses() bool { return a != ignored }

// Ignores reports whether the client is left to others.
func (a Anonymous) Ignores(r *engine.ConnectRequest) bool { return a == ignored && r.Username == "" }

// Screen is [engine.Screener] for plugins that ask about a name and its password: without one of them there is nothing to
// ask.
func (a Anonymous) Screen(r *engine.ConnectRequest) (d engine.Decision, known bool) {
	switch {
	case a.Ignores(r):
		return engine.Decision{Why: "there is no user name"}, true
	case r.Username == "" || len(r.Password) == 0:
		return Refused("there is no user name, or no password"), true
	}
	return d, false
}
