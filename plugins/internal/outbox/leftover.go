package outbox

import (
	"context"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
)

// Leftovers are the queues of one kind of connector whose plugin is not loaded.
type Leftovers struct {
	env  plugins.Env
	kind string
}

// NewLeftovers abandons the queues of a kind of connector, and returns them.
func NewLeftovers(env plugins.Env, kind string) Leftovers {
	l := Leftovers{env, kind}
	for _, o := range l.queues {
		abandon(o)
	}
	return l
}

// queues yields each queue with the name of its connector.
func (l Leftovers) queues(yield func(string, *engine.Outbox) bool) {
	for _, o := range l.env.Engine.Outboxes() {
		name := strings.TrimPrefix(o.Name(), l.kind+"/")
		if plugins.QueueName(l.kind, name) == o.Name() && !yield(name, o) {
			return
		}
	}
}

// Connectors implements plugins.Connecting.
func (l Leftovers) Connectors() (all []plugins.Connector) {
	for name, o := range l.queues {
		i := o.Info()
		c := plugins.Connector{Kind: l.kind, Name: name, State: plugins.StateRemoved, Queue: i.Len, QueueBytes: Size(o, i), Oldest: i.Oldest}
		if dead := l.env.Engine.FindOutbox(deadletter.QueueOf(o.Name())); dead != nil {
			c.DeadLetters = dead.Info().Len
		}
		if c.Queue+c.DeadLetters > 0 {
			all = append(all, c)
		}
	}
	return all
}

// Steer implements plugins.Connecting. A leftover queue can only be purged.
func (l Leftovers) Steer(_ context.Context, name string, a plugins.Action) error {
	o := l.env.Engine.FindOutbox(plugins.QueueName(l.kind, name))
	if a.Verb != plugins.Purge || o == nil {
		return plugins.ErrNoConnector
	}
	l.env.Logger.Warn("leftover queue purged by an operator", "outbox", o.Name(), "messages", o.Purge())
	return nil
}
