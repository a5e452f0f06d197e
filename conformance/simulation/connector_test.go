package simulation

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

const outboxName = "connector"

// A connector is a plugin that stands for sinks, web hooks and bridges: it exports the jobs through an outbox, a few seconds late.
// It also records the messages that its node counts as dropped from a full queue, and the clients that it accepts without a claim.
type connector struct {
	engine      *engine.Engine
	outbox      *engine.Outbox
	named       atomic.Int64 // the drops of the metric for which the hook has named a client
	h           *history
	w           *world
	p           *simcluster.Process
	cancel      func()
	removeHooks func()
	exporting   sync.WaitGroup
}

func describeConnector(m *machine) plugins.Descriptor {
	create := func() plugins.Plugin { return &connector{h: m.w.history, w: m.w, p: m.Process} }
	return plugins.Descriptor{Name: outboxName, Essential: true, NoAccessControl: true, New: create}
}

func (c *connector) Start(_ context.Context, env plugins.Env) error {
	outbox := env.Engine.Outbox(outboxName)
	c.engine, c.outbox = env.Engine, outbox
	c.w.mu.Lock()
	c.w.connectors = append(c.w.connectors, c)
	c.w.mu.Unlock()
	c.removeHooks = env.Engine.AddHooks(outboxName, engine.Hooks{
		ClientConnected: func(client engine.ClientInfo) {
			if !c.isClaimed(client.ClientID) {
				c.record(func() { c.h.unclaimed[client.ClientID] = append(c.h.unclaimed[client.ClientID], now()) })
			}
		},
		Accepted: func(m *engine.Message) {
			if m.Topic == jobTopic && outbox.Put(&engine.Message{Topic: m.Topic, Payload: m.Payload, QoS: 2}, m) != nil {
				c.record(func() { c.h.counted[outboxName]++ })
			}
		},
		Lost: func(client, _, reason string) {
			if reason != engine.DropExpired {
				c.named.Add(1)
			}
			if isLimit(reason) {
				c.record(func() { c.h.counted[client]++ })
			}
		},
		DroppedFor: func(client engine.ClientName, m *engine.Message, reason string) {
			if isLimit(reason) {
				c.record(func() { c.h.identifyDrop(client.ClientID, m.Topic, m.Payload) })
			}
		},
	})
	ctx, cancel := context.WithCancel(context.Background())
	c.cancel = cancel
	c.exporting.Go(func() {
		for periodic.Sleep(ctx, deliveryTime) {
			entries, _ := outbox.Read(ctx, 1000, 1<<20) // the model notices what stays unread
			for _, e := range entries {
				c.record(func() { c.h.exported[c.h.findMessage(e.Topic, e.Payload)] = true })
				outbox.Delete(e.Seq)
			}
		}
	})
	return nil
}

func isLimit(reason string) bool {
	return reason == engine.DropQueueFull || reason == engine.DropOutputFull
}

// isClaimed reports whether the node has a session for a client that the registry has granted.
func (c *connector) isClaimed(clientID string) (claimed bool) {
	c.engine.ClaimsFrom(clientID, func(id string, f engine.Fence, _ engine.Presence, _ bool) bool {
		claimed = id == clientID && f != engine.Fence{}
		return false
	})
	return claimed
}

// record ignores what a killed process does.
func (c *connector) record(change func()) {
	if !c.p.IsKilled() {
		c.h.update(change)
	}
}

func (c *connector) Stop(context.Context) error {
	c.removeHooks()
	c.cancel()
	c.exporting.Wait()
	return nil
}

// countUnnamedDrops records the drops that no hook reports: those of outboxes, and those of adopted homes if queues have a limit.
func (w *world) countUnnamedDrops() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.connectors {
		metrics, outbox := c.engine.Metrics(), c.outbox.Info()
		w.history.update(func() {
			w.history.counted[outboxName] += int(outbox.Dropped)
			if w.settings[queueLimit] != "" {
				w.history.counted[anyClient] += int(max(0, metrics[engine.MessagesDropped]-metrics[engine.MessagesUnmatched]-c.named.Load()))
			}
		})
	}
}
