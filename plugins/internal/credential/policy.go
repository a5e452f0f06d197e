package credential

import (
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
)

// Username returns the name by which auth_username looks up a client.
func Username(r *engine.ConnectRequest) (name string, ok bool) {
	return r.Username, r.HasUsername && r.Username != ""
}

// ClientID returns the name by which auth_clientid looks up a client.
func ClientID(r *engine.ConnectRequest) (name string, ok bool) { return r.ClientID, r.ClientID != "" }

func (t Table) otherKey() string { return t.Prefix + ".or_" + t.Other.Field }

// policyKeys returns the keys with which a plugin can behave like the built-in authentication of another broker.
func (t Table) policyKeys() []config.Key {
	return []config.Key{
		{
			Name: t.Prefix + ".unknown", Type: config.Enum, Enum: []string{"ignore", "refuse"}, Default: "ignore", Plugin: t.Kind,
			Guards: config.Logins, Permissive: "ignore",
			Doc: "How the plugin treats a " + t.Field + " for which it has no password. ignore passes the client to the next plugin, and finally to mqtt.allow_anonymous. refuse rejects the client, as mosquitto does.",
		},
		{
			Name: t.otherKey(), Type: config.Flag, Default: "off", Plugin: t.Kind,
			Doc: "Whether a client with a wrong password is accepted if " + t.Other.Kind + " stores that password for the client's " + t.Other.Field + ", as in EMQX 4.",
		},
	}
}

// configurePolicy reads the keys of policyKeys. The plugin's store and rehash queue must be set.
func (p *Plugin) configurePolicy(cfg *config.Config) {
	p.refuseUnknown = cfg.String(p.Table.Prefix+".unknown") == "refuse"
	if cfg.Bool(p.Table.otherKey()) {
		p.other = &Plugin{Table: *p.Table.Other, store: p.store, anonymous: p.anonymous, rehashQueue: p.rehashQueue}
	}
}

// byPolicy is byPassword with the keys of policyKeys applied.
func (p *Plugin) byPolicy(r *engine.ConnectRequest, mayBlock bool) (d engine.Decision, known bool) {
	d, known = p.byPassword(r, mayBlock)
	switch {
	case !known:
	case d.Result == engine.Ignore && p.refuseUnknown:
		if _, named := p.Table.Name(r); named {
			return unknownUser, true
		}
	case d.Result == engine.Deny && p.other != nil:
		if second, known := p.other.byPassword(r, mayBlock); !known || second.Result == engine.Allow {
			return second, known
		}
	}
	return d, known
}
