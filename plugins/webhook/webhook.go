// Package webhook is the plugin that posts broker events to an HTTP service. Hooks append events to a persistent queue
// (events.go), and package httpsender posts them, so a slow receiver never delays a client.
//
// Most of its tests are in conformance/features.
package webhook

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/httpsender"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

const name = "web_hook"

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name:        name,
		Description: "EMQ X Webhook Plugin",
		Keys:        keys(),
		New:         func() plugins.Plugin { return &webHook{idPrefix: rand.Text()[:12]} },
		Unloaded:    newLeftover,
		ServerKeys:  []string{urlKey},
		SentSecrets: []string{"web.hook.headers.$name"},

		FormatDeadLetter: formatDeadLetter,
		NoAccessControl:  true,
	}
}

type webHook struct {
	env      plugins.Env
	queue    *outbox.Queue
	idPrefix string       // random; the first part of each event ID
	count    atomic.Int64 // the number of events so far; the second part of each event ID
	current  atomic.Pointer[settings]
	sender   atomic.Pointer[sender] // nil while sending is stopped; written under mu

	unhook  map[string]func() // by event
	unwatch func()

	mu       sync.Mutex
	finished bool // Stop has been called; guarded by mu
}

// sender is a running sender with the settings that it uses.
type sender struct {
	*httpsender.Sender
	*settings
}

// record is the cluster-wide state that operators have set.
type record struct {
	Stopped bool `json:"stopped,omitempty"`
}

// Start implements plugins.Plugin.
func (w *webHook) Start(ctx context.Context, env plugins.Env) error {
	w.env, w.queue, w.unhook = env, outbox.Open(env, name), map[string]func(){}
	w.queue.NameTopics(findEventTopic)
	if err := w.Configure(ctx, env.Config); err != nil {
		return err
	}
	w.unwatch = outbox.Go(func(ctx context.Context) {
		for periodic.Sleep(ctx, periodic.Until(time.Second)) {
			w.queue.Look(time.Now())
			w.syncSender()
		}
	})
	return nil
}

// Configure implements plugins.Configurer, so that no event is missed during a change of configuration. Queued events
// go to the new URL.
func (w *webHook) Configure(_ context.Context, cfg *config.Config) error {
	s, err := readSettings(cfg)
	if err != nil {
		return err
	}
	if err := backend.CheckNotSelf(w.env, cfg, urlKey, s.url); err != nil {
		return err
	}
	w.current.Store(s)
	w.queue.SendTo(destinationOf(s.url))
	w.queue.Limit(cfg.Int("web.hook.queue.max_len"), outbox.MaxBytes(cfg, "web.hook.queue"))
	w.queue.ConfigureDeadLetters(cfg, "web.hook")
	for event, hooks := range w.hooks() { // an event without rules gets no hook, so it costs nothing
		switch unhook, wanted := w.unhook[event], len(s.rules[event]) > 0; {
		case wanted && unhook == nil:
			w.unhook[event] = w.env.Engine.AddHooks(name, hooks)
		case !wanted && unhook != nil:
			unhook()
			delete(w.unhook, event)
		}
	}
	w.syncSender()
	return nil
}

// Stop implements plugins.Plugin. Queued events are sent after the next start, unless it has another URL.
func (w *webHook) Stop(context.Context) error {
	for _, unhook := range w.unhook {
		unhook()
	}
	w.unwatch()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.finished = true
	w.stopSender()
	w.queue.Close()
	return nil
}

// syncSender ensures that a sender runs with the current settings, unless an operator has stopped the web hook.
func (w *webHook) syncSender() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.queue.HasOldMessages() || w.finished {
		return
	}
	w.queue.SendTo(destinationOf(w.current.Load().url)) // the URL may have changed while old events were set aside
	var r record
	outbox.Read(w.env.Store).Get(name, &r)
	if s := w.sender.Load(); s != nil && (r.Stopped || s.settings != w.current.Load()) {
		w.stopSender()
	}
	if w.sender.Load() == nil && !r.Stopped {
		s := w.current.Load()
		w.sender.Store(&sender{httpsender.Start(w.queue, s.sending), s})
	}
}

// stopSender stops the sender. mu is held.
func (w *webHook) stopSender() {
	if s := w.sender.Swap(nil); s != nil {
		s.Stop()
	}
}

// Health implements plugins.Health.
func (w *webHook) Health() []plugins.Outage {
	all := w.queue.DeadLetterHealth("the web hook")
	if s := w.sender.Load(); s != nil {
		if err := s.Outage(); err != nil {
			what := "receiver " + s.url.Host
			all = append(all, plugins.Outage{What: what, Message: what + " is not accepting events", Why: err})
		}
		all = append(all, w.queue.RejectionHealth("the web hook")...)
	}
	return all
}

// Connectors implements plugins.Connecting.
func (w *webHook) Connectors() []plugins.Connector {
	s := w.current.Load()
	c := w.queue.Describe(s.config)
	c.Kind, c.Name, c.State = plugins.KindWebHook, name, w.queue.State(plugins.StateRunning)
	c.Address = addressOf(s.url)
	if sender := w.sender.Load(); sender == nil {
		c.State = plugins.StateStopped
	} else if sender.Outage() != nil {
		c.State = plugins.StateAway
	}
	return []plugins.Connector{c}
}

// Steer implements plugins.Connecting.
func (w *webHook) Steer(ctx context.Context, _ string, a plugins.Action) error {
	defer w.syncSender()
	switch a.Verb {
	case plugins.Start, plugins.Stop, plugins.Reset:
		w.mu.Lock()
		if s := w.sender.Load(); s != nil && s.Outage() != nil {
			w.stopSender() // retries now instead of after the backoff
		}
		w.mu.Unlock()
		return outbox.Write(ctx, w.env.Store, name, record{Stopped: a.Verb == plugins.Stop})
	case plugins.Purge:
		w.mu.Lock()
		defer w.mu.Unlock()
		purge := w.queue.Purge
		if s := w.sender.Load(); s != nil {
			purge = s.Purge
		}
		w.env.Logger.Warn("web hook queue purged by an operator", "events", purge())
		return nil
	case plugins.Skip:
		return errors.New("a web hook cannot skip events: they become dead letters after web.hook.retry.max_time")
	}
	return errors.New("a web hook has no forwards or subscriptions: set its topics in web.hook.rule.*")
}

var (
	_ plugins.Configurer    = (*webHook)(nil)
	_ plugins.Health        = (*webHook)(nil)
	_ plugins.Connecting    = (*webHook)(nil)
	_ plugins.MessagePoster = (*webHook)(nil)
)
