package raftstore

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// inheritedPrefix and the name of a plugin form a pseudo-plugin of a node. Its state is true if the node has inherited that plugin.
const inheritedPrefix = "$inherited/"

// IsPluginInherited reports whether a plugin is to be loaded on a node because of [Store.InheritPlugin], and not of a command.
func (v View) IsPluginInherited(node, plugin string) bool {
	isLoaded, _ := tree.Get(v.s.states, pairKey(node, plugin))
	return isLoaded && v.hasInheritedMark(node, plugin)
}

func (v View) hasInheritedMark(node, plugin string) bool {
	isMarked, _ := tree.Get(v.s.states, pairKey(node, inheritedPrefix+plugin))
	return isMarked
}

// InheritPlugin records that a node loads a plugin because the other members run it. Errors: [ErrNoLeader], [ErrLimit].
func (s *Store) InheritPlugin(ctx context.Context, node, plugin string) error {
	// The mark is first, so that an interruption leaves no state that looks like a command.
	if err := s.do(ctx, cmdPluginState, pluginState{node, inheritedPrefix + plugin, true, s.limits.Plugins}); err != nil {
		return err
	}
	return s.do(ctx, cmdPluginState, pluginState{node, plugin, true, s.limits.Plugins})
}
