package node

import (
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// handleMissingPlugins is called with the plugins that are configured to load but are not part of this build. If one
// of them authenticates or authorizes clients, all clients are rejected: a missing plugin must not open the broker.
func (n *Node) handleMissingPlugins(names []string) {
	var auth, others []string
	for _, name := range names {
		if plugins.Protects(name) {
			auth = append(auth, name)
		} else {
			others = append(others, name)
		}
	}
	log := n.logging.Always.With("node", n.name)
	if len(others) > 0 {
		log.Warn("plugins.loaded lists plugins that do not exist in this build", "plugins", strings.Join(others, ","))
	}
	n.gate.Set(gate.PluginMissing, reasonIf(len(auth) > 0,
		fmt.Errorf("plugins.loaded lists %s, which does not exist; correct the list, or run lacewing ctl plugins unload NAME", strings.Join(auth, ", "))))
	if len(auth) > 0 {
		log.Error("rejecting all MQTT clients: plugins.loaded lists authentication or ACL plugins that do not exist in this build; "+
			"remove them from the list, or run lacewing ctl plugins unload NAME for each", "plugins", strings.Join(auth, ","))
	}
}
