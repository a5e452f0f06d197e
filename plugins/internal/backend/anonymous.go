package backend

import (
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
)

// Anonymous is a plugin's policy for clients without a username.
type Anonymous string

const (
	followsZone Anonymous = "auto"
	ignored     Anonymous = "ignore"
	// lookedUp is the policy of EMQX 5, which asks the server about such a client like about any other.
	lookedUp Anonymous = "look up"
)

// AnonymousKey returns the key that sets the policy. name is the whole key, such as "auth.mysql.anonymous".
func AnonymousKey(plugin, name string) config.Key {
	return config.Key{
		Name: name, Type: config.Enum, Enum: []string{string(followsZone), "refuse", string(ignored)}, Default: string(followsZone), Original: "refuse", Plugin: plugin,
		Guards: config.Logins, Permissive: string(ignored),
		Doc: "How the plugin treats a client without a username. refuse rejects the client. ignore passes it to the next plugin, and finally to mqtt.allow_anonymous. " +
			"auto is ignore where allow_anonymous is true, and refuse elsewhere.",
	}
}

// Refuses reports whether clients without a username are rejected even where anonymous clients are allowed.
func (a Anonymous) Refuses() bool { return a != ignored && a != followsZone }

// Ignores reports whether this client is passed to the next plugin because it has no username.
func (a Anonymous) Ignores(r *engine.ConnectRequest) bool {
	return r.Username == "" && (a == ignored || a == followsZone && r.MayBeAnonymous)
}

// Refuse returns the decision for a client without a username that the policy does not ignore.
func (a Anonymous) Refuse(r *engine.ConnectRequest) engine.Decision {
	if r.MayBeAnonymous && a != lookedUp {
		return Refused("the client sent no username, and the plugin's key anonymous is refuse")
	}
	return Refused("the client sent no username")
}

// Screen implements [engine.Screener] for plugins that look up a username and a password. It decides without a lookup
// if the client lacks either.
func (a Anonymous) Screen(r *engine.ConnectRequest) (d engine.Decision, known bool) {
	switch {
	case a.Ignores(r):
		return engine.Decision{Why: "the client has no username"}, true
	case a == lookedUp && len(r.Password) > 0:
	case r.Username == "":
		return a.Refuse(r), true
	case len(r.Password) == 0:
		return Refused("the client sent no password"), true
	}
	return d, false
}
