// Package plugintemplate is an example plugin that logs every event and makes no decisions. To write a plugin, copy it
// and remove the hooks that you do not need.
package plugintemplate

import (
	"context"
	"log/slog"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

const name = "plugin_template"

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name:        name,
		Description: "EMQ X Plugin Template",
		New:         func() plugins.Plugin { return &template{} },

		NoAccessControl: name == "plugin_template", // a copy protects access until its author declares otherwise
	}
}

type template struct {
	log    *slog.Logger
	remove []func()
}

// Start implements plugins.Plugin.
func (t *template) Start(_ context.Context, env plugins.Env) error {
	t.log = env.Logger
	t.remove = []func(){
		env.Engine.AddAuthenticator(name, 0, t),
		env.Engine.AddAuthorizer(name, 0, t),
		env.Engine.AddHooks(name, t.hooks()),
	}
	return nil
}

// Stop implements plugins.Plugin.
func (t *template) Stop(context.Context) error {
	for _, remove := range t.remove {
		remove()
	}
	return nil
}

// Authenticate implements engine.Authenticator. engine.Allow accepts the client, engine.Deny rejects it, and the zero
// Decision passes it to the next authenticator.
func (t *template) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	t.log.Info("authenticating client", "clientid", r.ClientID, "username", r.Username, "peer", r.Peer)
	return engine.Decision{}
}

// Proof implements engine.Prover, for the production checklist. This plugin admits no client. One that checks the password of a
// username returns engine.Proof{Verified: engine.NameUsername} and true.
func (t *template) Proof(string) (engine.Proof, bool) { return engine.Proof{}, false }

// GrantsByName implements engine.NameDependent, for the production checklist. This plugin grants nothing.
func (t *template) GrantsByName(engine.Names) bool { return false }

// Authorize implements engine.Authorizer. The engine caches the result for each connection and topic.
func (t *template) Authorize(c *engine.ClientInfo, action engine.Action, topic string) engine.Verdict {
	message := "authorizing publish"
	if action == engine.ActionSubscribe {
		message = "authorizing subscribe"
	}
	t.log.Info(message, "clientid", c.ClientID, "topic", topic)
	return engine.Ignore
}

// hooks returns the event hooks. They are called synchronously, so they must not block.
func (t *template) hooks() engine.Hooks {
	log := t.log
	return engine.Hooks{
		ClientConnected: func(c engine.ClientInfo) {
			log.Info("client connected", "clientid", c.ClientID, "username", c.Username, "peer", c.Peer)
		},
		ClientDisconnected: func(c engine.ClientInfo, reason string) {
			log.Info("client disconnected", "clientid", c.ClientID, "reason", reason)
		},
		ClientRefused: func(c engine.ClientInfo, code packet.ReasonCode) {
			log.Info("client refused", "clientid", c.ClientID, "code", code)
		},

		// The next three hooks may modify their argument, or reject it with a code such as packet.NotAuthorized.
		Subscribe: func(c *engine.ClientInfo, s *engine.Subscription) packet.ReasonCode {
			log.Info("client subscribes", "clientid", c.ClientID, "topic", s.Name(), "qos", s.QoS)
			return packet.Success
		},
		Unsubscribing: func(c *engine.ClientInfo, s *engine.Subscription) packet.ReasonCode {
			log.Info("client unsubscribes", "clientid", c.ClientID, "topic", s.Name())
			return packet.Success
		},
		Publish: func(m *engine.Message) (handled bool, code packet.ReasonCode) {
			if !m.Sys { // skip the broker's own $SYS messages
				log.Info("message published", "clientid", m.From, "topic", m.Topic, "qos", m.QoS, "retain", m.Retain, "bytes", len(m.Payload))
			}
			return false, packet.Success
		},

		Accepted: func(m *engine.Message) { // called after all Publish hooks have run
			if !m.Sys {
				log.Info("message accepted", "clientid", m.From, "topic", m.Topic)
			}
		},
		SessionCreated: func(s engine.SessionInfo) { log.Info("session created", "clientid", s.ClientID) },
		SessionResumed: func(s engine.SessionInfo) { log.Info("session resumed", "clientid", s.ClientID) },
		Subscribed: func(c engine.ClientName, s engine.Subscription, again bool) {
			log.Info("session subscribed", "clientid", c.ClientID, "topic", s.Name(), "again", again)
		},
		Unsubscribed: func(c engine.ClientName, s engine.Subscription) {
			log.Info("session unsubscribed", "clientid", c.ClientID, "topic", s.Name())
		},
		Terminated: func(c engine.ClientName, reason string) {
			log.Info("session terminated", "clientid", c.ClientID, "reason", reason)
		},

		DeliveredTo: func(c engine.ClientName, m *engine.Message) {
			if !m.Sys {
				log.Info("message delivered", "clientid", c.ClientID, "topic", m.Topic)
			}
		},
		AckedBy: func(c engine.ClientName, m *engine.Message) {
			log.Info("message acknowledged", "clientid", c.ClientID, "topic", m.Topic)
		},
		DroppedFor: func(c engine.ClientName, m *engine.Message, reason string) {
			if !m.Sys {
				log.Info("message dropped", "clientid", c.ClientID, "topic", m.Topic, "reason", reason)
			}
		},
	}
}

var (
	_ plugins.Plugin       = (*template)(nil)
	_ engine.Authenticator = (*template)(nil)
	_ engine.Authorizer    = (*template)(nil)
)
