package plugins

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/sitereport"
)

// Connecting is a Plugin that has connectors, which send messages or events to other systems.
type Connecting interface {
	// Connectors returns the state of the plugin's connectors on this node.
	Connectors() []Connector
	// Steer applies an action to the named connector. Every node receives the same action, so it must be idempotent.
	Steer(ctx context.Context, name string, a Action) error
}

// The kinds of connectors.
const (
	KindBridge  = "bridge"
	KindWebHook = "web_hook"
	KindSink    = "sink"
	KindRule    = "rule" // not a connector, but it has dead letters
)

// QueueName returns the name of the outbox of a connector.
func QueueName(kind, name string) string {
	if kind == KindWebHook && name == kind { // the only web hook
		return name
	}
	return kind + "/" + name
}

// The states of a connector.
const (
	StateRunning    = "running"
	StateConnecting = "connecting" // no attempt has failed yet
	StateAway       = "away"       // the remote system is unreachable, or accepts no messages
	StateStopped    = "stopped"
	StateStandby    = "standby" // another node runs the connector
	StateRemoved    = "removed" // no longer configured, but messages are still queued
)

// Connector is the state of a web hook, a bridge or a sink on one node. The counters start at zero when the plugin starts.
type Connector struct {
	Kind, Name, State string
	Address           string // without secrets
	Blocked           bool   // the remote system rejects queued messages, which Skip would move to the dead letters

	Queue                   int
	QueueBytes              int64
	Oldest                  time.Time // time of the oldest queued message; zero if the queue is empty
	Sent, Received, Dropped int64
	Ignored                 int64   // rows that a database has accepted without storing them; not part of Sent
	Late                    int64   // messages that another node sent after newer ones
	Out, In                 float64 // messages per second

	DeadLetters  int   // dead letters that are stored
	DeadLettered int64 // messages that have become dead letters

	Error   string // the latest error, without secrets
	ErrorAt time.Time

	Protocol      string         // bridges only: the version in use, as a value of proto_ver; empty until it is decided
	Forwards      []string       // bridges only: the local topic filters that are forwarded
	Subscriptions map[string]int // bridges only: the topic filters at the remote broker, with their QoS
}

// Report returns the queue and the losses of a bridge on this node as part of a site's report.
func (c Connector) Report(now time.Time) sitereport.Report {
	r := sitereport.Report{Queue: int64(c.Queue), Dropped: c.Dropped, DeadLetters: int64(c.DeadLetters)}
	if !c.Oldest.IsZero() {
		r.QueueAge = int64(max(now.Sub(c.Oldest), 0).Seconds())
	}
	return r
}

// Action is an operator's command for a connector.
type Action struct {
	Verb  string
	Topic string // a topic filter
	QoS   int
}

// The verbs of actions.
const (
	Start           = "start"
	Stop            = "stop"           // stops sending; messages are still queued
	Purge           = "purge"          // drops the queued messages
	Reset           = "reset"          // undoes all other actions, so that only the configuration applies
	Skip            = "skip"           // moves the messages that a remote broker keeps rejecting to the dead letters
	EndSession      = "end_session"    // stops a bridge, and ends its session at the remote broker; see [Bridging.EndSession]
	DetectVersion   = "detect_version" // makes a bridge reconnect, and find its protocol version again
	AddForward      = "add_forward"
	DelForward      = "del_forward"
	AddSubscription = "add_subscription"
	DelSubscription = "del_subscription"
)

// ErrNoConnector means that no running plugin has a connector of that kind and name.
var ErrNoConnector = errors.New("no such connector")

// connecting returns the plugin if it runs and has connectors, or else what it has left behind, or nil.
func (e *entry) connecting() Connecting {
	if p, ok := e.running().(Connecting); ok {
		return p
	}
	if left := e.leftover.Load(); left != nil {
		return *left
	}
	return nil
}

// Connectors returns the connectors of all running plugins, and the queues that unloaded ones have left.
func (s *Set) Connectors() (all []Connector) {
	for _, name := range s.order {
		if p := s.entries[name].connecting(); p != nil {
			all = append(all, p.Connectors()...)
		}
	}
	return all
}

// MessagePoster is the Plugin that posts an event for published messages.
type MessagePoster interface {
	// PostsMessages reports whether it does so for a topic.
	PostsMessages(topic string) bool
}

// PostsMessages reports whether the web hook runs, and posts an event for each message that is published on a topic.
func (s *Set) PostsMessages(topic string) bool {
	p, _ := s.Running(KindWebHook)
	poster, isRunning := p.(MessagePoster)
	return isRunning && poster.PostsMessages(topic)
}

// Steer applies an action to a connector. It returns ErrNoConnector or the plugin's error.
func (s *Set) Steer(ctx context.Context, kind, name string, a Action) error {
	for _, plugin := range s.order {
		p := s.entries[plugin].connecting()
		if p == nil {
			continue
		}
		isWebHook := kind == KindWebHook && name == kind && plugin == kind // it can be reset while it is unloaded and has no queue
		if isWebHook || slices.ContainsFunc(p.Connectors(), func(c Connector) bool { return c.Kind == kind && c.Name == name }) {
			return p.Steer(ctx, name, a)
		}
	}
	return ErrNoConnector
}

// FormatDeadLetter lets each plugin make m, a copy of a dead letter, readable for an operator. The plugins need not be loaded.
func (s *Set) FormatDeadLetter(kind string, m *engine.Message) {
	for _, e := range s.entries {
		if e.FormatDeadLetter != nil {
			e.FormatDeadLetter(kind, m)
		}
	}
}
