// Package retainer is the plugin that stores the last retained message of each topic and delivers it to new
// subscriptions. The store is part of the engine; the plugin enables it and sets its limits. While the plugin is off,
// retained messages are routed like any others, but are neither stored nor sent to new subscriptions.
package retainer

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name:        "retainer",
		Description: "EMQ X Retainer",
		Default:     true,
		Keys:        keys,
		New:         func() plugins.Plugin { return new(retainer) },

		NoAccessControl: true,
	}
}

var keys = []config.Key{
	{
		Name: "retainer.storage_type", Type: config.Enum, Enum: []string{"ram", "disc", "disc_only"}, Default: "disc", Plugin: "retainer",
		Doc: "Where retained messages are stored. disc and disc_only both store them on disk and in memory. With ram they are lost when the node stops, and a warning is logged.",
	},
	{
		Name: "retainer.max_retained_messages", Type: config.Integer, Default: "0", Hot: true, App: "emqx_retainer", Plugin: "retainer",
		Doc: "Maximum number of topics with a retained message. At the limit, a QoS 1 or 2 message for another topic is rejected, and a QoS 0 message is delivered but not retained. 0 means no limit.",
	},
	{
		Name: "retainer.max_payload_size", Type: config.Bytesize, Default: "0", Hot: true, App: "emqx_retainer", Plugin: "retainer",
		Doc: "Maximum payload size of a retained message. A larger QoS 1 or 2 message is rejected. A larger QoS 0 message is delivered but not retained, and it removes the topic's previous retained message. With 0, only the packet size limit applies.",
	},
	{
		Name: "retainer.expiry_interval", Type: config.Duration, Default: "0", Hot: true, App: "emqx_retainer", Datatype: "integer, duration", Plugin: "retainer",
		Doc: "How long a message is retained. An MQTT 5.0 message expiry interval takes precedence. 0 means that messages never expire.",
	},
}

type retainer struct {
	engine *engine.Engine
	log    *slog.Logger
}

// Start enables retained messages.
func (r *retainer) Start(_ context.Context, env plugins.Env) error {
	r.engine, r.log = env.Engine, env.Logger
	return r.apply(env.Config)
}

// Configure sets the limits. Stored messages remain.
func (r *retainer) Configure(_ context.Context, cfg *config.Config) error { return r.apply(cfg) }

func (r *retainer) apply(cfg *config.Config) error {
	where := cfg.String("retainer.storage_type")
	err := r.engine.EnableRetainer(engine.RetainerOptions{
		MaxMessages: cfg.Int("retainer.max_retained_messages"),
		MaxPayload:  cfg.Size("retainer.max_payload_size"),
		Expiry:      cfg.Duration("retainer.expiry_interval"),
		Volatile:    where == "ram",
	})
	if err != nil {
		return fmt.Errorf("set the limits for retained messages: %w", err)
	}
	if where == "ram" {
		r.log.Warn("retained messages are stored only in memory and are lost when the node stops", "retainer.storage_type", where)
	}
	return nil
}

// Stop disables retained messages. Stored messages remain.
func (r *retainer) Stop(context.Context) error {
	r.engine.DisableRetainer()
	return nil
}

var (
	_ plugins.Plugin     = (*retainer)(nil)
	_ plugins.Configurer = (*retainer)(nil)
)
