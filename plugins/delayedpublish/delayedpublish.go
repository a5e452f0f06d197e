// Package delayedpublish is the plugin that delays messages. A message published to $delayed/{seconds}/{topic} reaches
// the subscribers of {topic} that many seconds later.
package delayedpublish

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// Prefix begins the topics that the plugin handles.
const Prefix = topic.DelayedPrefix

// MaxDelay is the longest delay in seconds. A larger number is read as a Unix time, which may be at most MaxDelay
// seconds in the future.
const MaxDelay = 4294967

// Descriptor describes the plugin. EMQ 2.3 does not list it.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name:        "delayed_publish",
		Description: "EMQ X Delayed Publish",
		Default:     true,
		Keys:        keys,
		New:         func() plugins.Plugin { return new(Delayed) },

		NoAccessControl: true,
	}
}

var keys = []config.Key{
	{
		Name: "delayed_publish.max_messages", Type: config.Integer, Default: "100000", Min: 1, Plugin: "delayed_publish",
		Doc: "Maximum number of pending delayed messages. Further messages are rejected.",
	},
	{
		Name: "delayed_publish.max_bytes", Type: config.Bytesize, Default: "64MB", Min: 1, Plugin: "delayed_publish",
		Doc: "Maximum total size of the pending delayed messages, counting topics, payloads and properties. A message that would exceed it is rejected.",
	},
}

// Delayed is the running plugin. The engine stores the pending messages.
type Delayed struct {
	engine *engine.Engine
	remove func()
}

// Start registers the publish hook. Messages that are already pending, including those from before a restart, are
// published when they are due.
func (d *Delayed) Start(ctx context.Context, env plugins.Env) error {
	d.engine = env.Engine
	if err := d.Configure(ctx, env.Config); err != nil {
		return err
	}
	d.remove = env.Engine.AddHooks("delayed_publish", engine.Hooks{Publish: d.onPublish, DollarOnly: true, Foresee: dryRun})
	return nil
}

// Configure sets the limits. Pending messages are not affected.
func (d *Delayed) Configure(_ context.Context, cfg *config.Config) error {
	err := d.engine.EnableDelayed(engine.DelayedOptions{
		MaxMessages: cfg.Int("delayed_publish.max_messages"), MaxBytes: cfg.Bytes("delayed_publish.max_bytes"),
	})
	if err != nil {
		return fmt.Errorf("set the limits for delayed messages: %w", err)
	}
	return nil
}

// Stop removes the hook. Pending messages have been acknowledged, so they stay in the store and published once
// the plugin is active again.
func (d *Delayed) Stop(context.Context) error {
	d.engine.DisableDelayed()
	d.remove()
	return nil
}

// errDelay is wrapped by the errors about the topic of a delayed message.
var errDelay = errors.New("invalid delayed topic")

// parse splits $delayed/{seconds}/{topic}. The target topic is used verbatim: a leading slash is preserved, and $SYS is
// allowed.
func parse(name string, now time.Time) (to string, due time.Time, err error) {
	rest, ok := strings.CutPrefix(name, Prefix)
	if !ok {
		return "", time.Time{}, fmt.Errorf("%w: it must begin with $delayed/", errDelay)
	}
	number, to, ok := strings.Cut(rest, "/")
	if !ok || !topic.ValidName(to) {
		return "", time.Time{}, fmt.Errorf("%w: the delay must be followed by a valid topic name", errDelay)
	}
	seconds, err := strconv.ParseUint(number, 10, 33)
	if err != nil {
		return "", time.Time{}, fmt.Errorf("%w: %q is not a number of seconds", errDelay, number)
	}
	if seconds < MaxDelay {
		return to, now.Add(time.Duration(seconds) * time.Second), nil
	}
	due = time.Unix(int64(seconds), 0)
	if due.After(now.Add(MaxDelay * time.Second)) {
		return "", time.Time{}, fmt.Errorf("%w: the time is more than %d seconds in the future", errDelay, MaxDelay)
	}
	return to, due, nil
}

// target parses the topic of a message. It rejects a target that is itself a delayed topic.
func target(m *engine.Message) (to string, due time.Time, err error) {
	to, due, err = parse(m.Topic, m.At)
	if err == nil && strings.HasPrefix(to, Prefix) {
		err = fmt.Errorf("%w: the target topic must not begin with $delayed/", errDelay)
	}
	return to, due, err
}

// dryRun reports what onPublish would do with a message.
func dryRun(m *engine.Message) (handled bool, code packet.ReasonCode, why string) {
	if !strings.HasPrefix(m.Topic, Prefix) {
		return false, packet.Success, ""
	}
	to, due, err := target(m)
	if err != nil {
		return true, packet.TopicNameInvalid, err.Error()
	}
	m.Topic = to
	return true, packet.Success, fmt.Sprintf("the message is published after %s", due.Sub(m.At).Round(time.Second))
}

// onPublish is the publish hook.
func (d *Delayed) onPublish(m *engine.Message) (bool, packet.ReasonCode) {
	if !strings.HasPrefix(m.Topic, Prefix) {
		return false, packet.Success
	}
	to, due, err := target(m)
	if err != nil {
		return true, packet.TopicNameInvalid
	}
	// A delay must not let a client reach a topic that it may not publish to directly.
	if !plugins.MayPublish(d.engine, m, to) {
		return true, packet.NotAuthorized
	}
	if err := d.engine.Delay(m, to, due); err != nil {
		return true, packet.QuotaExceeded
	}
	return true, packet.Success
}

var (
	_ plugins.Plugin     = (*Delayed)(nil)
	_ plugins.Configurer = (*Delayed)(nil)
)
