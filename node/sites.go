package node

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/internal/sitereport"
)

// completeReport implements CompleteReport of plugins.Env. The services exist before any plugin starts.
func (n *Node) completeReport(ctx context.Context, bridge string, r *sitereport.Report) {
	n.mgmt.services.Sites.CompleteReport(ctx, bridge, r)
}

// siteMetrics returns the totals of the sites, if the node is a hub.
func (n *Node) siteMetrics() (all []impl.Metric) {
	t, isHub := n.mgmt.services.Sites.Totals()
	if !isHub {
		return nil
	}
	const scope = " Each node has the value of the whole cluster."
	for state, count := range map[string]int{"ok": t.Ok, "behind": t.Behind, "silent": t.Silent, "broken": t.Broken, "ignored": t.Ignored} {
		all = append(all, impl.Metric{Name: "lacewing_sites", Help: "Sites that have a report, by state." + scope, Labels: map[string]string{"state": state}, Value: float64(count)})
	}
	return append(all,
		impl.Metric{Name: "lacewing_sites_queued_messages", Help: "Messages that are queued at the sites, by their current reports." + scope, Value: float64(t.Queue)},
		impl.Metric{Name: "lacewing_sites_queue_age_seconds", Help: "Age of the oldest queued message in a current report of a site." + scope, Value: float64(t.QueueAge)})
}
