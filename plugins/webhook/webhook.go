// Package webhook is the plugin that posts what happens in the broker to a web service. Hooks put events into an outbox
// on disk (events.go), and a sender empties it (sender.go), so that the receiver never holds up a client.
package webhook

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

const name = "web_hook"

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name: name,
		V2:   plugins.Listing{Version: "2.3", Description: "EMQ Webhook Plugin"},
		V3:   plugins.Listing{Version: "3.0", Description: "EMQ X Webhook Plugin"},
		Keys: keys(),
		New:  func() plugins.Plugin { return &webHook{idPrefix: rand.Text()[:12]} },
	}
}

type webHook struct {
	env      plugins.Env
	queue    *outbox.Queue
	idPrefix string       // begins the ids of events
	count    atomic.Int64 // of events: ends their ids
	current  atomic.Pointer[settings]
	sender   atomic.Pointer[sender] // nil while it is stopped; changed with mu held

	unhook  map[string]func() // by event
	unwatch func()

	mu       sync.Mutex
	finished bool // guarded by mu: Stop was called
}

// record is what operators have said, for all nodes.
type record struct {
	Stopped bool `json:"stopped,omitempty"`
}

// Start implements plugins.Plugin.
func (w *webHook) Start(ctx context.Context, env plugins.Env) error {
	w.env, w.queue, w.unhook = env, outbox.Open(env, name), map[string]func(){}
	if err := w.Configure(ctx, env.Config); err != nil {
		return err
	}
	w.unwatch = outbox.Go(func(ctx context.Context) {
		for outbox.Pause(ctx, time.Second) {
			w.queue.Look(time.Now())
			w.syncSender()
		}
	})
	return nil
}

// Configure implements plugins.Configurer: no event falls between two configurations. What waits goes to the new
// address.
func (w *webHook) Configure(_ context.Context, cfg *config.Config) error {
	s, err := readSettings(cfg)
	if err != nil {
		return err
	}
	w.current.Store(s)
	w.queue.Limit(cfg.Int("web.hook.queue.max_len"), outbox.MaxBytes(cfg, "web.hook.queue"))
	for event, hooks := range w.hooks() { // an event without rules costs nothing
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

// Stop implements plugins.Plugin. What waits goes out after the next start.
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

// syncSender has a sender run with the present settings, unless an operator has stopped it.
func (w *webHook) syncSender() {
	w.mu.Lock()
	defer w.mu.Unlock()
	var r record
	outbox.Read(w.env.Store).Get(name, &r)
	if s := w.sender.Load(); s != nil && (r.Stopped || s.settings != w.current.Load()) {
		w.stopSender()
	}
	if w.sender.Load() == nil && !r.Stopped && !w.finished {
		w.sender.Store(startSender(w.current.Load(), w.queue))
	}
}

// stopSender ends the sender. mu is held.
func (w *webHook) stopSender() {
	if s := w.sender.Swap(nil); s != nil {
		s.stop()
	}
}

// Health implements plugins.Health.
func (w *webHook) Health() []plugins.Away {
	if s := w.sender.Load(); s != nil {
		if err := s.outageErr(); err != nil {
			return []plugins.Away{{What: "receiver " + s.url.Host, Why: err}}
		}
	}
	return nil
}

// Connectors implements plugins.Connecting.
func (w *webHook) Connectors() []plugins.Connector {
	s := w.current.Load()
	c := w.queue.Describe(s.config)
	c.Kind, c.Name, c.State = plugins.KindWebHook, name, plugins.StateRunning
	c.Address = s.url.Scheme + "://" + s.url.Host // the path of a hook is often its secret
	if w.sender.Load() == nil {
		c.State = plugins.StateStopped
	} else if w.Health() != nil {
		c.State = plugins.StateAway
	}
	return []plugins.Connector{c}
}

// Steer implements plugins.Connecting.
func (w *webHook) Steer(ctx context.Context, _ string, a plugins.Action) error {
	defer w.syncSender()
	switch a.Verb {
	case plugins.Start, plugins.Stop, plugins.Reset:
		return outbox.Write(ctx, w.env.Store, name, record{Stopped: a.Verb == plugins.Stop})
	case plugins.Purge:
		w.mu.Lock()
		defer w.mu.Unlock()
		w.stopSender()
		w.env.Logger.Warn("an operator has dropped the events that waited", "events", w.queue.Purge())
		return nil
	}
	return errors.New("the topics of a web hook are in its rules: web.hook.rule.*")
}

var (
	_ plugins.Configurer = (*webHook)(nil)
	_ plugins.Health     = (*webHook)(nil)
	_ plugins.Connecting = (*webHook)(nil)
)
