package v3

import (
	"context"
	"strings"

	gen "github.com/lacewing-mqtt/lacewing/gen/v3"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// ListBrokers handles GET brokers/.
func (h *Handlers) ListBrokers(ctx context.Context, _ gen.ListBrokersRequestObject) (gen.ListBrokersResponseObject, error) {
	all, err := h.admin.Nodes.Nodes(ctx)
	return gen.ListBrokers200JSONResponse(conv.Map(all, brokerRow)), err
}

// GetBroker handles GET brokers/{node}.
func (h *Handlers) GetBroker(ctx context.Context, r gen.GetBrokerRequestObject) (gen.GetBrokerResponseObject, error) {
	n, err := h.admin.Nodes.Node(ctx, r.Node)
	return gen.GetBroker200JSONResponse(broker(n)), err
}

// ListNodes handles GET nodes/.
func (h *Handlers) ListNodes(ctx context.Context, _ gen.ListNodesRequestObject) (gen.ListNodesResponseObject, error) {
	all, err := h.admin.Nodes.Nodes(ctx)
	return gen.ListNodes200JSONResponse(conv.Map(all, nodeRow)), err
}

// GetNode handles GET nodes/{node}. As EMQ documents it, memory is in bytes here but formatted with a unit in the list.
func (h *Handlers) GetNode(ctx context.Context, r gen.GetNodeRequestObject) (gen.GetNodeResponseObject, error) {
	n, err := h.admin.Nodes.Node(ctx, r.Node)
	return gen.GetNode200JSONResponse{
		Connections: n.Clients, Load1: admin.FormatLoad(n.Load[0]), Load5: admin.FormatLoad(n.Load[1]), Load15: admin.FormatLoad(n.Load[2]),
		MaxFds: int(n.MaxFiles), MemoryTotal: n.MemoryTotal, MemoryUsed: n.MemoryUsed, Name: n.Name, NodeStatus: gen.Running,
		OtpRelease: otpRelease, ProcessAvailable: processAvailable, ProcessUsed: n.Tasks,
		Uptime: admin.FormatUptime(n.Uptime), Version: release,
	}, err
}

// ListListeners handles GET listeners/.
func (h *Handlers) ListListeners(ctx context.Context, _ gen.ListListenersRequestObject) (gen.ListListenersResponseObject, error) {
	all, err := h.admin.Nodes.AllListeners(ctx)
	return gen.ListListeners200JSONResponse(conv.Map(all, func(of admin.Of[[]admin.Listener]) gen.NodeListeners {
		return gen.NodeListeners{Node: of.Node, Listeners: conv.Map(of.Value, listener)}
	})), err
}

// ListNodeListeners handles GET nodes/{node}/listeners.
func (h *Handlers) ListNodeListeners(ctx context.Context, r gen.ListNodeListenersRequestObject) (gen.ListNodeListenersResponseObject, error) {
	list, err := h.admin.Nodes.Listeners(ctx, r.Node)
	return gen.ListNodeListeners200JSONResponse(conv.Map(list, listener)), err
}

// ListAllMetrics handles GET metrics/.
func (h *Handlers) ListAllMetrics(ctx context.Context, _ gen.ListAllMetricsRequestObject) (gen.ListAllMetricsResponseObject, error) {
	all, err := h.admin.Nodes.AllMetrics(ctx)
	return gen.ListAllMetrics200JSONResponse(conv.Map(all, func(of admin.Of[admin.Metrics]) gen.NodeMetrics {
		return gen.NodeMetrics{Node: of.Node, Metrics: h.metrics(of.Value)}
	})), err
}

// ListNodeMetrics handles GET nodes/{node}/metrics/.
func (h *Handlers) ListNodeMetrics(ctx context.Context, r gen.ListNodeMetricsRequestObject) (gen.ListNodeMetricsResponseObject, error) {
	m, err := h.admin.Nodes.Metrics(ctx, r.Node)
	return gen.ListNodeMetrics200JSONResponse(h.metrics(m)), err
}

// ListStats handles GET stats/. The gauges are in the same object as the node's name.
func (h *Handlers) ListStats(ctx context.Context, _ gen.ListStatsRequestObject) (gen.ListStatsResponseObject, error) {
	all, err := h.admin.Nodes.AllStats(ctx)
	return gen.ListStats200JSONResponse(conv.Map(all, func(of admin.Of[admin.Stats]) gen.NodeStats {
		return gen.NodeStats{Node: of.Node, AdditionalProperties: h.stats(of.Value)}
	})), err
}

// LookupNodeStats handles GET nodes/{node}/stats/.
func (h *Handlers) LookupNodeStats(ctx context.Context, r gen.LookupNodeStatsRequestObject) (gen.LookupNodeStatsResponseObject, error) {
	s, err := h.admin.Nodes.Stats(ctx, r.Node)
	return gen.LookupNodeStats200JSONResponse(h.stats(s)), err
}

// ListAllAlarms handles GET alarms/ and returns one list per node. The EMQ documentation swaps its title with the next.
func (h *Handlers) ListAllAlarms(ctx context.Context, _ gen.ListAllAlarmsRequestObject) (gen.ListAllAlarmsResponseObject, error) {
	all, err := h.admin.Nodes.AllAlarms(ctx)
	return gen.ListAllAlarms200JSONResponse(conv.Map(all, func(of admin.Of[[]admin.Alarm]) gen.NodeAlarms {
		return gen.NodeAlarms{Node: of.Node, Alarms: conv.Map(of.Value, alarm)}
	})), err
}

// ListNodeAlarms handles GET alarms/{node} with the alarms of one node.
func (h *Handlers) ListNodeAlarms(ctx context.Context, r gen.ListNodeAlarmsRequestObject) (gen.ListNodeAlarmsResponseObject, error) {
	list, err := h.admin.Nodes.Alarms(ctx, r.Node)
	return gen.ListNodeAlarms200JSONResponse(conv.Map(list, alarm)), err
}

func broker(n admin.NodeInfo) gen.Broker {
	return gen.Broker{
		Datetime: admin.FormatTime(n.Now), NodeStatus: gen.Running, OtpRelease: otpRelease,
		Sysdescr: "EMQ X Broker (Lacewing " + n.Release + ")", Uptime: admin.FormatUptime(n.Uptime), Version: release,
	}
}

func brokerRow(n admin.NodeInfo) (row gen.BrokerRow) {
	if !n.Running {
		_ = row.FromStoppedBroker(gen.StoppedBroker{Node: n.Name, NodeStatus: gen.Stopped}) // strings always encode
		return row
	}
	b := broker(n)
	_ = row.FromNamedBroker(gen.NamedBroker{ // strings always encode
		Datetime: b.Datetime, Node: n.Name, NodeStatus: b.NodeStatus, OtpRelease: b.OtpRelease,
		Sysdescr: b.Sysdescr, Uptime: b.Uptime, Version: b.Version,
	})
	return row
}

func nodeRow(n admin.NodeInfo) (row gen.NodeRow) {
	if !n.Running {
		_ = row.FromStoppedNode(gen.StoppedNode{Name: n.Name, Node: n.Name, NodeStatus: gen.Stopped}) // strings always encode
		return row
	}
	_ = row.FromRunningNode(gen.RunningNode{ // strings and integers always encode
		Connections: n.Clients, Load1: admin.FormatLoad(n.Load[0]), Load5: admin.FormatLoad(n.Load[1]), Load15: admin.FormatLoad(n.Load[2]),
		MaxFds: int(n.MaxFiles), MemoryTotal: admin.FormatBytes(n.MemoryTotal), MemoryUsed: admin.FormatBytes(n.MemoryUsed),
		Name: n.Name, Node: n.Name, NodeStatus: gen.Running, OtpRelease: otpRelease,
		ProcessAvailable: processAvailable, ProcessUsed: n.Tasks, Uptime: admin.FormatUptime(n.Uptime), Version: release,
	})
	return row
}

func listener(l admin.Listener) gen.ListenerRow {
	row := gen.ListenerRow{
		Protocol: l.Protocol, ListenOn: l.Address, Acceptors: l.Acceptors, MaxConns: l.MaxConnections, CurrentConns: l.Connections,
	}
	switch l.Service {
	case admin.ServiceAPI:
		row.Protocol = l.Protocol + ":management"
	case admin.ServiceDashboard:
		row.Protocol = l.Protocol + ":dashboard"
	}
	if len(l.Shutdowns) == 0 {
		_ = row.ShutdownCount.FromEmptyList(gen.EmptyList{}) // always encodes
		return row
	}
	_ = row.ShutdownCount.FromShutdownReasons(l.Shutdowns) // integers always encode
	return row
}

func alarm(a admin.Alarm) gen.AlarmRow {
	return gen.AlarmRow{
		Id: a.ID, Severity: gen.AlarmRowSeverity(a.Severity), Title: a.Title, Summary: a.Summary, Timestamp: admin.FormatTime(a.At),
	}
}

// metrics returns the 43 counters of release 3.0, or the 52 of release 3.2.
func (h *Handlers) metrics(m admin.Metrics) gen.Metrics {
	if h.o.Dots() {
		return dotted(m, dotMetrics)
	}
	out := make(gen.Metrics, len(slashMetrics))
	for _, name := range slashMetrics {
		out[name] = m[name]
	}
	return out
}

// stats returns the 18 gauges of release 3.0, or the 20 of release 3.2.
func (h *Handlers) stats(s admin.Stats) gen.Stats {
	if !h.o.Dots() {
		return gen.Stats(s)
	}
	out := make(gen.Stats, len(s)+2)
	for name, v := range s {
		out[strings.ReplaceAll(name, "/", ".")] = v
	}
	// Each subscription has one set of options.
	out["suboptions.count"], out["suboptions.max"] = s["subscriptions/count"], s["subscriptions/max"]
	return out
}

// dotted returns the metrics under their 3.2 names. Those names always end in a direction, which 3.0 omits for packets
// that travel only one way.
func dotted(m admin.Metrics, names []string) gen.Metrics {
	out := make(gen.Metrics, len(names))
	for _, name := range names {
		old := strings.ReplaceAll(name, ".", "/")
		v, there := m[old]
		if !there {
			parent, _, _ := strings.CutLast(old, "/")
			v = m[parent]
		}
		out[name] = v
	}
	return out
}

var slashMetrics = strings.Fields(`
	bytes/received bytes/sent packets/received packets/sent packets/connect packets/connack
	packets/publish/received packets/publish/sent packets/puback/received packets/puback/sent packets/puback/missed
	packets/pubrec/received packets/pubrec/sent packets/pubrec/missed packets/pubrel/received packets/pubrel/sent packets/pubrel/missed
	packets/pubcomp/received packets/pubcomp/sent packets/pubcomp/missed packets/subscribe packets/suback
	packets/unsubscribe packets/unsuback packets/pingreq packets/pingresp packets/disconnect/received packets/disconnect/sent
	packets/auth messages/received messages/sent messages/qos0/received messages/qos0/sent
	messages/qos1/received messages/qos1/sent messages/qos2/received messages/qos2/sent messages/qos2/dropped
	messages/qos2/expired messages/retained messages/dropped messages/expired messages/forward`)

var dotMetrics = strings.Fields(`
	auth.mqtt.anonymous bytes.received bytes.sent messages.dropped messages.expired messages.forward
	messages.qos0.received messages.qos0.sent messages.qos1.received messages.qos1.sent messages.qos2.dropped
	messages.qos2.expired messages.qos2.received messages.qos2.sent messages.received messages.retained messages.sent
	packets.auth.received packets.auth.sent packets.connack.auth_error packets.connack.error packets.connack.sent
	packets.connect.received packets.disconnect.received packets.disconnect.sent packets.pingreq.received packets.pingresp.sent
	packets.puback.missed packets.puback.received packets.puback.sent packets.pubcomp.missed packets.pubcomp.received
	packets.pubcomp.sent packets.publish.auth_error packets.publish.error packets.publish.received packets.publish.sent
	packets.pubrec.missed packets.pubrec.received packets.pubrec.sent packets.pubrel.missed packets.pubrel.received
	packets.pubrel.sent packets.received packets.sent packets.suback.sent packets.subscribe.auth_error
	packets.subscribe.error packets.subscribe.received packets.unsuback.sent packets.unsubscribe.error packets.unsubscribe.received`)
