package plugins

import (
	"context"
	"errors"
	"slices"
	"time"
)

// Connecting is a Plugin that carries messages or events to other systems.
type Connecting interface {
	// Connectors describes them as they are on this node.
	Connectors() []Connector
	// Steer does something with one of them. All nodes are told the same, so doing it twice is doing it once.
	Steer(ctx context.Context, name string, a Action) error
}

// The kinds of connectors.
const (
	KindBridge  = "bridge"
	KindWebHook = "web_hook"
)

// The states of a connector.
const (
	StateRunning    = "running"
	StateConnecting = "connecting" // nothing has failed yet
	StateAway       = "away"       // the other system is tried again and again
	StateStopped    = "stopped"
	StateStandby    = "standby" // another node runs it
	StateRemoved    = "removed" // it is not configured any more, and messages of it are left
)

// Connector is a web hook or a bridge on one node. Counts are since the plugin was started.
type Connector struct {
	Kind, Name, State string
	Address           string // without secrets

	Queue, QueueBytes       int
	Oldest                  time.Time // of what waits; zero: nothing does
	Sent, Received, Dropped int64
	Late                    int64   // messages that went out by another node after newer ones
	Out, In                 float64 // a second

	Error   string // the last one, without secrets
	ErrorAt time.Time

	Forwards      []string       // of a bridge: filters here
	Subscriptions map[string]int // filters at its far end, with their QoS
}

// Action is what an operator does with a connector.
type Action struct {
	Verb  string
	Topic string // a filter
	QoS   int
}

// The verbs of actions.
const (
	Start           = "start"
	Stop            = "stop"  // sends nothing; the queue goes on taking
	Purge           = "purge" // drops what waits
	Reset           = "reset" // takes back all other actions: the configuration holds
	AddForward      = "add_forward"
	DelForward      = "del_forward"
	AddSubscription = "add_subscription"
	DelSubscription = "del_subscription"
)

// ErrNoConnector says that no plugin that runs has a connector of that kind and name.
var ErrNoConnector = errors.New("no such connector")

// Connectors describes those of all plugins that run.
func (s *Set) Connectors() (all []Connector) {
	for _, name := range s.order {
		if p, ok := s.entries[name].running().(Connecting); ok {
			all = append(all, p.Connectors()...)
		}
	}
	return all
}

// Steer does something with a connector. Errors: ErrNoConnector, that of the plugin.
func (s *Set) Steer(ctx context.Context, kind, name string, a Action) error {
	for _, plugin := range s.order {
		p, ok := s.entries[plugin].running().(Connecting)
		if ok && slices.ContainsFunc(p.Connectors(), func(c Connector) bool { return c.Kind == kind && c.Name == name }) {
			return p.Steer(ctx, name, a)
		}
	}
	return ErrNoConnector
}
