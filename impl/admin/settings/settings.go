// Package settings reads and changes the configuration and the plugins of running nodes.
//
// Most of its tests need a whole node, and are in node and conformance/effects.
package settings

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// Service manages settings and plugins. It is safe for concurrent use.
type Service struct {
	cluster *admin.Cluster
	host    Host
}

// New returns a Service, and registers its queries.
func New(c *admin.Cluster, h Host) *Service {
	s := &Service{cluster: c, host: h}
	s.answerOverrides(c.Queries)
	s.answerSettings(c.Queries)
	s.answerListeners(c.Queries)
	s.answerPrecheck(c.Queries)
	askProbe.Answer(c.Queries, s.probe)
	askMemberState.Answer(c.Queries, s.reportMemberState)
	askSources.Answer(c.Queries, s.findOwnSources)
	return s
}

// Host provides the layers of the local node's configuration.
type Host interface {
	// Overrides returns the runtime changes that are in effect.
	Overrides() []config.Override
	// RemoveImported deletes the selected imported settings, and reports whether there were any. See imports.Service.Remove.
	RemoveImported(ctx context.Context, isSelected func(key string) bool) (bool, error)
	// ConfigWith returns the configuration that the node would have with other runtime changes.
	ConfigWith(config.Overrides) *config.Config
	// Pending returns the settings that a restart would change, by key.
	Pending() map[string]config.Change
	// AutoSizes returns the numbers of bytes that auto currently means, by key.
	AutoSizes() map[string]int64
	// StoredConfig returns the configuration with all stored changes, even if the node has not applied them.
	StoredConfig() *config.Config
	// IsJoining reports whether the node has yet to complete [Service.Inherit].
	IsJoining() bool
	// JoinNotes returns what SaveJoinNotes has persisted since the node began to join.
	JoinNotes() []byte
	SaveJoinNotes([]byte) error
	// Precheck compares a configuration with the node's files, and changes nothing.
	Precheck(*config.Config) Findings
	// PrepareListeners checks the MQTT listeners that a configuration changes, and reserves their addresses until ReleaseListeners.
	PrepareListeners(*config.Config) (ListenerEffect, error)
	ReleaseListeners()
	// OpenListeners gives the MQTT listeners their stored settings.
	OpenListeners(context.Context) (ListenerState, error)
}

// AllSettings returns the runtime-changeable settings of every node, under the key names of API version v.
func (s *Service) AllSettings(ctx context.Context, v admin.Version) ([]admin.Of[[]admin.Setting], error) {
	return admin.Each(ctx, s.cluster, func(ctx context.Context, n admin.Node) ([]admin.Setting, error) { return n.Settings(ctx, v) })
}

// Settings returns the runtime-changeable settings of one node. Errors: UnknownNode.
func (s *Service) Settings(ctx context.Context, v admin.Version, node string) ([]admin.Setting, error) {
	return admin.AskOne(ctx, s.cluster, node, func(ctx context.Context, n admin.Node) ([]admin.Setting, error) { return n.Settings(ctx, v) })
}
