package node

import (
	"strings"

	"github.com/lacewing-mqtt/lacewing/plugins"
)

// lackPlugins is told which of the listed plugins this build has not. Where one of them
// would decide who may come in and what they may do, nobody comes in: a broker must not
// open up because a plugin is missing.
func (n *Node) lackPlugins(names []string) {
	var guards, others []string
	for _, name := range names {
		if plugins.Protects(name) {
			guards = append(guards, name)
		} else {
			others = append(others, name)
		}
	}
	say := n.logging.always.With("node", n.name)
	if len(others) > 0 {
		say.Warn("plugins that are listed as loaded do not exist here: " + strings.Join(others, ", "))
	}
	if len(guards) == 0 {
		n.refuse(lacksPlugins, false)
		return
	}
	n.refuse(lacksPlugins, true)
	say.Error("all MQTT clients are refused: plugins.loaded lists plugins for authentication or access that do not exist here. "+
		"Take them off the list, or type for each: lacewing ctl plugins unload NAME", "plugins", strings.Join(guards, ","))
}
