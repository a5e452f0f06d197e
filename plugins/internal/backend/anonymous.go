package backend

import (
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
)

// Anonymous is a plugin's policy for clients without a username.
type Anonymous string

const (
	ignored Anonymous = "ignore"
	// lookedUp is the policy of EMQX 5, which asks the server about such a client like about any other.
	lookedUp Anonymous = "look up"
)

// AnonymousKey returns the key that sets the policy. name is the whole key, such as "auth.mysql.anonymous".
func AnonymousKey(plugin, name string) config.Key {
	return config.Key{
		Name: name, Type: config.Enum, Enum: []string{"refuse", string(ignored)}, Default: "refuse", Plugin: plugin,
		Guards: config.Logins, Permissive: string(ignored),
		Doc: "How the plugin treats a client without a username. refuse rejects the client. ignore passes it to the next plugin, and finally to mqtt.allow_anonymous.",
	}
}

// Refuses reports whether clients without a username are rejected.
func (a Anonymous) Refuses() bool { return a != ignored }

// Ignores reports whether this client is passed to the next plugin because it has no username.
func (a Anonymous) Ignores(r *engine.ConnectRequest) bool { return a == ignored && r.Username == "" }

// Screen implements [engine.Screener] for plugins that look up a username and a password. It decides without a lookup
// if the client lacks either.
func (a Anonymous) Screen(r *engine.ConnectRequest) (d engine.Decision, known bool) {
	switch {
	case a.Ignores(r):
		return engine.Decision{Why: "the client has no username"}, true
	case a == lookedUp && len(r.Password) > 0:
	case r.Username == "" || len(r.Password) == 0:
		return Refused("the client has no username or no password"), true
	}
	return d, false
}
