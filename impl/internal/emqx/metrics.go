package emqx

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis"
	"github.com/lacewing-mqtt/lacewing/impl/services"
)

// Figures are gauges or counters by their names in EMQX.
type Figures map[string]int64

// Stats returns the gauges of a node.
func Stats(l diagnosis.Load) Figures {
	g, out := l.Gauges, Figures{}
	for name, stat := range map[string]engine.Stat{
		"channels": g.Sessions, "connections": g.Sessions, "sessions": g.Sessions, "live_connections": g.Connections,
		"subscriptions": g.Subscriptions, "suboptions": g.Subscriptions, "subscribers": g.Subscribers,
		"subscriptions.shared": g.SubscriptionsShared, "topics": g.Topics, "retained": g.Retained, "delayed": g.Delayed,
	} {
		out[name+".count"], out[name+".max"] = stat.Count, stat.Max
	}
	return out
}

// Counters returns the counters of a node.
func Counters(l diagnosis.Load) Figures {
	of := func(m engine.Metric) int64 { return l.Counters[m.Name()] }
	connected := of(engine.PacketsConnack) - of(engine.ConnackError)
	out := Figures{
		"client.connected": connected, "client.disconnected": max(connected-l.Gauges.Connections.Count, 0),
		"client.authenticate": of(engine.PacketsConnect), "client.auth.anonymous": of(engine.AuthAnonymous),
		"client.subscribe": of(engine.PacketsSubscribe), "client.unsubscribe": of(engine.PacketsUnsubscribe),
		"client.authorize": of(engine.AccessChecks), "authorization.deny": of(engine.PublishAuthError) + of(engine.SubscribeAuthError),
		"session.created": of(engine.SessionsCreated), "session.discarded": of(engine.SessionsDiscarded), "messages.delayed": of(engine.DelayedAccepted),
		"messages.acked": of(engine.PacketsPubackReceived) - of(engine.PacketsPubackMissed) + of(engine.PacketsPubrecReceived) - of(engine.PacketsPubrecMissed),
	}
	for m := range engine.AuthSent + 1 { // those of EMQ X 3.2
		name := strings.ReplaceAll(m.Name(), "/", ".")
		switch m {
		case engine.PacketsSubscribe, engine.PacketsUnsubscribe, engine.PacketsPingreq:
			name += ".received"
		case engine.PacketsConnack, engine.PacketsSuback, engine.PacketsUnsuback, engine.PacketsPingresp:
			name += ".sent"
		}
		out[name] = of(m)
	}
	return out
}

// Sum returns the figures of a cluster. Every node has all retained messages, so those are not added up.
func Sum(nodes []admin.Of[diagnosis.Load], figures func(diagnosis.Load) Figures) Figures {
	out := Figures{}
	for _, n := range nodes {
		for name, v := range figures(n.Value) {
			if strings.Contains(name, "retained") {
				out[name] = max(out[name], v)
			} else {
				out[name] += v
			}
		}
	}
	return out
}

// MetricName returns the name of a gauge or counter in Prometheus.
func MetricName(name string) string { return "emqx_" + strings.ReplaceAll(name, ".", "_") }

// prometheus returns the figures of the nodes in the Prometheus text format, either added up or labeled by node. running and
// stopped are the numbers of the cluster's nodes.
func prometheus(nodes []admin.Of[diagnosis.Load], labeled bool, running, stopped int) string {
	var b strings.Builder
	write := func(kind string, figures func(diagnosis.Load) Figures) {
		sum, each := Sum(nodes, figures), make([]Figures, len(nodes))
		for i, n := range nodes {
			each[i] = figures(n.Value)
		}
		for _, name := range slices.Sorted(maps.Keys(sum)) {
			metric, kind := MetricName(name), kind
			if name == "messages.retained" {
				kind = "gauge"
			}
			fmt.Fprintf(&b, "# TYPE %s %s\n", metric, kind)
			if !labeled {
				fmt.Fprintf(&b, "%s %d\n", metric, sum[name])
				continue
			}
			for i, n := range nodes {
				fmt.Fprintf(&b, "%s{node=%s} %d\n", metric, strconv.Quote(n.Node), each[i][name])
			}
		}
	}
	write("gauge", Stats)
	write("counter", Counters)
	fmt.Fprintf(&b, "# TYPE emqx_cluster_nodes_running gauge\nemqx_cluster_nodes_running %d\n", running)
	fmt.Fprintf(&b, "# TYPE emqx_cluster_nodes_stopped gauge\nemqx_cluster_nodes_stopped %d\n", stopped)
	return b.String()
}

// Scrape returns the Prometheus text of one node, or of all nodes if node is "".
func Scrape(ctx context.Context, s *services.Set, node string, labeled bool) (string, error) {
	loads, err := s.Monitor.Loads(ctx, node)
	if err != nil {
		return "", err
	}
	members, err := s.Nodes.Nodes(ctx)
	all := len(members)
	running := len(slices.DeleteFunc(members, func(n admin.NodeInfo) bool { return !n.Running }))
	return prometheus(loads, labeled, running, all-running), err
}
