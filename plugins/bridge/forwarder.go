package bridge

import (
	"context"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

// Forwarder sends the messages of a queue to a remote broker as a bridge does, for an MQTT sink. It has no
// subscriptions and no lease: each node has its own connection.
type Forwarder struct {
	b *bridge
}

// ForwarderOptions configure a Forwarder.
type ForwarderOptions struct {
	Name string // of the sink
	// Settings has the keys of a bridge, without "bridge.NAME.".
	Settings map[string]string
	// Rewrite turns a queued message into the one to send. After an error, the message becomes a dead letter.
	Rewrite func(*packet.Publish) error
	// KeyName returns the sink's key for a key of a bridge.
	KeyName func(key string) string
	// Purged means that the queue was purged since the last connection, so the remote broker may await PUBREL packets.
	Purged bool
}

// Check validates the settings. The table of cfg must have the keys of the bridge plugin.
func (o ForwarderOptions) Check(cfg *config.Config) error {
	_, err := o.settings(cfg)
	return err
}

// Test connects to the remote broker and disconnects.
func (o ForwarderOptions) Test(ctx context.Context, env plugins.Env) error {
	s, err := o.settings(env.Config)
	if err == nil {
		_, err = s.test(ctx, env, o.identity(env), sessionBook{})
	}
	return err
}

func (o ForwarderOptions) settings(cfg *config.Config) (*settings, error) {
	s, _, err := parseSettings(cfg, plugins.KindSink, o.Settings)
	if err != nil {
		return nil, keyError{err, o.KeyName("")}
	}
	s.rewrite = o.Rewrite
	return s, nil
}

// identity differs between nodes, and changes with the node's journal, which has the state of the session.
func (o ForwarderOptions) identity(env plugins.Env) string {
	return plugins.QueueName(plugins.KindSink, o.Name) + "/" + env.Store.View().HomeOf(env.Store.NodeID())
}

// keyError is an error about a key of a bridge, reworded for a sink.
type keyError struct {
	error
	prefix string
}

func (e keyError) Error() string {
	return strings.NewReplacer("bridge.sink.address", e.prefix+"url", "bridge.sink.", e.prefix).Replace(e.error.Error())
}

// StartForwarder connects in the background, and sends the messages of q until Stop is called.
func StartForwarder(env plugins.Env, q *outbox.Queue, o ForwarderOptions) (*Forwarder, error) {
	s, err := o.settings(env.Config)
	if err != nil {
		return nil, err
	}
	b := &bridge{
		name: o.Name, title: "sink " + o.Name, identity: o.identity(env), unleased: true, keyName: o.KeyName,
		env: env, log: env.Logger.With("sink", o.Name), queue: q, settings: s,
	}
	b.note.setLostHandshakes(o.Purged)
	b.plan.Store(&plan{})
	b.client.Store(startClient(b))
	return &Forwarder{b}, nil
}

// Stop disconnects. Unacknowledged messages stay in the queue.
func (f *Forwarder) Stop() { f.b.client.Load().stop() }

// State returns a State constant of package plugins.
func (f *Forwarder) State() string { return f.b.client.Load().state() }

// Blocked reports whether the remote broker rejects messages that are still queued.
func (f *Forwarder) Blocked() bool { return f.b.client.Load().isBlocked() }

// Health returns the current problems.
func (f *Forwarder) Health() []plugins.Outage { return f.b.client.Load().health() }

// Skip moves the messages that the remote broker keeps rejecting to the dead letters.
func (f *Forwarder) Skip(ctx context.Context) error { return f.b.client.Load().skipSuspects(ctx) }
