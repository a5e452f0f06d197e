package node

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
)

// unservedFile marks a data directory whose first start found settings of EMQX 5, until they have been dealt with. Without it, such
// settings only raise an alarm, because the node may have clients that depend on it.
const unservedFile = "unserved"

// checkEMQX5 reports the settings of EMQX 5 that the node does not apply.
func (n *Node) checkEMQX5() {
	found, isNew := n.LoadedConfig().Unapplied(), n.data.has(unservedFile)
	imported, _ := n.meta.View().Receipts()
	// An import that has only begun does not protect a new node yet. One that joins gets the plugins of the members.
	isMigrated := n.conf.hasImported.Load() || (len(imported) > 0 && (!isNew || n.hasJoined()))
	var reasons []string
	if len(found.Files) > 0 && !isMigrated {
		reasons = append(reasons, fmt.Sprintf(`Lacewing does not apply the settings of EMQX 5 in %s; import them with "lacewing migrate run %s", `+
			"or remove the files and restart the node", strings.Join(found.Files, ", "), strings.Join(found.Files, " --with ")))
	}
	if found.Cluster != "" && len(n.meta.Members()) == 1 {
		reasons = append(reasons, found.Cluster+" asks for a cluster, but this node runs alone; set LACEWING_CLUSTER__DISCOVERY to static or dns, "+
			"with its keys and LACEWING_NODE__COOKIE, or to manual for a single node, and restart the node")
	}
	summary := strings.Join(reasons, "; ")
	if isNew && summary == "" {
		if err := os.Remove(n.data.file(unservedFile)); err != nil {
			n.log.Warn("cannot record that the settings of EMQX 5 have been dealt with", "err", err)
		}
	}
	a := alarm.EMQX5Ignored.New(summary)
	if isNew && summary != "" {
		a.Summary = "the node rejects all clients: " + summary
	}
	if summary != "" && !isClosed(n.configured) {
		n.logging.always.Error("settings of EMQX 5 are not in effect", "node", n.name, "detail", a.Summary)
	}
	n.gate.Set(gate.Unmigrated, reasonIf(isNew && summary != "", errors.New(summary)))
	admin.SetAlarm(n.engine.Alarms(), a)
}

// hasJoined reports whether the node is a later member of its cluster.
func (n *Node) hasJoined() bool { return len(n.meta.Members()) > 1 && !n.meta.IsFounder() }
