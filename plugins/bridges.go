package plugins

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// BridgePlugin is the name of the plugin that runs bridges.
const BridgePlugin = "bridge_mqtt"

// The places in which a bridge can be defined.
const (
	SourceAPI    = "api"    // the replicated metadata, for all nodes
	SourceFile   = "file"   // a node's configuration file, environment or flags
	SourcePlugin = "plugin" // the plugin configuration that a node has stored
)

// BridgeDefinition is the configuration of a bridge.
type BridgeDefinition struct {
	Name, Source string
	Settings     map[string]string // the keys that are set, without "bridge.NAME."
}

// Bridging is the Plugin that runs bridges. Its errors wrap ErrBadConfig if the settings are at fault.
type Bridging interface {
	// Bridges returns the bridges that this node knows, with secrets masked.
	Bridges() []BridgeDefinition
	// PutBridge creates or replaces a bridge with SourceAPI. A masked secret keeps its stored value.
	PutBridge(ctx context.Context, name string, settings map[string]string) error
	// DeleteBridge deletes what the cluster has stored about a bridge, except for its messages.
	DeleteBridge(ctx context.Context, name string) error
	// EndSession ends the session of a stopped bridge at its remote broker. The error can be ErrNoConnector.
	EndSession(ctx context.Context, name string) error
	// TestBridge connects to the remote broker and disconnects. notes are the limits that the broker announces.
	TestBridge(ctx context.Context, name string, settings map[string]string) (notes []string, err error)
	// SyncBridges returns when this node has applied the stored bridges.
	SyncBridges(ctx context.Context)
}

// Bridging returns the running bridge plugin. The error is ErrNotStarted.
func (s *Set) Bridging() (Bridging, error) {
	p, _ := s.Running(BridgePlugin)
	if b, ok := p.(Bridging); ok {
		return b, nil
	}
	return nil, named(BridgePlugin, ErrNotStarted)
}

// SourcePrefix starts the name of a source, which is a bridge whose incoming messages go only to rules.
const SourcePrefix = "$bridges/"

// SourceMessage is a message that a source has received.
type SourceMessage struct {
	Source, Server string          // mqtt:NAME, and the address of the remote broker
	Topic          string          // the topic without the name of the source
	Message        *engine.Message // the message that a Publish hook is handling
}

// SourceReceiver is the Plugin that takes the messages of sources.
type SourceReceiver interface {
	// ReceiveFromSource does not block. If its error wraps packet.QuotaExceeded, a later attempt may succeed.
	ReceiveFromSource(m SourceMessage) error
}

func (s *Set) sourceReceiver() SourceReceiver {
	p, _ := s.Running("rule_engine")
	receiver, _ := p.(SourceReceiver)
	return receiver
}
