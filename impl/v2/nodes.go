package v2

import (
	"context"
	"strings"

	gen "github.com/lacewing-mqtt/lacewing/gen/v2"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// ListNodes handles GET management/nodes.
func (h *Handlers) ListNodes(ctx context.Context, _ gen.ListNodesRequestObject) (gen.ListNodesResponseObject, error) {
	all, err := h.admin.Nodes.Nodes(ctx)
	return gen.ListNodes200JSONResponse{Result: conv.Map(all, nodeRow)}, err
}

// GetNode handles GET management/nodes/{node}.
func (h *Handlers) GetNode(ctx context.Context, r gen.GetNodeRequestObject) (gen.GetNodeResponseObject, error) {
	n, err := h.admin.Nodes.Node(ctx, r.Node)
	return gen.GetNode200JSONResponse{Result: node(n)}, err
}

// ListMonitoringNodes handles GET monitoring/nodes.
func (h *Handlers) ListMonitoringNodes(ctx context.Context, _ gen.ListMonitoringNodesRequestObject) (gen.ListMonitoringNodesResponseObject, error) {
	all, err := h.admin.Nodes.Nodes(ctx)
	return gen.ListMonitoringNodes200JSONResponse{Result: conv.Map(all, figuresRow)}, err
}

// GetMonitoringNode handles GET monitoring/nodes/{node}.
func (h *Handlers) GetMonitoringNode(ctx context.Context, r gen.GetMonitoringNodeRequestObject) (gen.GetMonitoringNodeResponseObject, error) {
	n, err := h.admin.Nodes.Node(ctx, r.Node)
	return gen.GetMonitoringNode200JSONResponse{Result: figures(n)}, err
}

// ListNodePlugins handles GET nodes/{node}/plugins.
func (h *Handlers) ListNodePlugins(ctx context.Context, r gen.ListNodePluginsRequestObject) (gen.ListNodePluginsResponseObject, error) {
	all, err := h.admin.Settings.Plugins(ctx, r.Node)
	return gen.ListNodePlugins200JSONResponse{Result: plugins(all)}, err
}

// SwitchNodePlugin handles PUT nodes/{node}/plugins/{name}.
func (h *Handlers) SwitchNodePlugin(ctx context.Context, r gen.SwitchNodePluginRequestObject) (gen.SwitchNodePluginResponseObject, error) {
	return gen.SwitchNodePlugin200JSONResponse(done()), h.switchPlugin(ctx, r.Node, r.Name, r.Body.Active)
}

// SwitchPlugin handles PUT nodes/plugins/{name} for the local node. The EMQ documentation has this path, while EMQ
// itself has the path of SwitchNodePlugin.
func (h *Handlers) SwitchPlugin(ctx context.Context, r gen.SwitchPluginRequestObject) (gen.SwitchPluginResponseObject, error) {
	return gen.SwitchPlugin200JSONResponse(done()), h.switchPlugin(ctx, "", r.Name, r.Body.Active)
}

func (h *Handlers) switchPlugin(ctx context.Context, node, name string, active bool) error {
	if active {
		return h.admin.Settings.LoadPlugin(ctx, node, name)
	}
	return h.admin.Settings.UnloadPlugin(ctx, node, name)
}

// GetPluginConfigs handles GET nodes/{node}/plugin_configs/{plugin}.
func (h *Handlers) GetPluginConfigs(ctx context.Context, r gen.GetPluginConfigsRequestObject) (gen.GetPluginConfigsResponseObject, error) {
	list, err := h.admin.Settings.PluginConfig(ctx, r.Node, r.Plugin)
	return gen.GetPluginConfigs200JSONResponse{Result: conv.Map(list, func(s admin.PluginSetting) gen.PluginConfigEntry {
		return gen.PluginConfigEntry{Key: s.Key, Value: s.Value, Desc: s.Desc, Required: s.Required}
	})}, err
}

// UpdatePluginConfigs handles PUT nodes/{node}/plugin_configs/{plugin}.
func (h *Handlers) UpdatePluginConfigs(ctx context.Context, r gen.UpdatePluginConfigsRequestObject) (gen.UpdatePluginConfigsResponseObject, error) {
	return gen.UpdatePluginConfigs200JSONResponse(done()), h.admin.Settings.SetPluginConfig(ctx, r.Node, r.Plugin, *r.Body)
}

// ListListeners handles GET monitoring/listeners.
func (h *Handlers) ListListeners(ctx context.Context, _ gen.ListListenersRequestObject) (gen.ListListenersResponseObject, error) {
	all, err := h.admin.Nodes.AllListeners(ctx)
	byNode, result := gen.ListenersByNode(aggregate(all, listeners)), gen.ListenersAggregate{}
	if h.arrays() {
		err = first(err, result.FromListenersByNodeList(gen.ListenersByNodeList{byNode}))
	} else {
		err = first(err, result.FromListenersByNode(byNode))
	}
	return gen.ListListeners200JSONResponse{Result: result}, err
}

// ListNodeListeners handles GET monitoring/listeners/{node}.
func (h *Handlers) ListNodeListeners(ctx context.Context, r gen.ListNodeListenersRequestObject) (gen.ListNodeListenersResponseObject, error) {
	list, err := h.admin.Nodes.Listeners(ctx, r.Node)
	return gen.ListNodeListeners200JSONResponse{Result: listeners(list)}, err
}

// ListMetrics handles GET monitoring/metrics.
func (h *Handlers) ListMetrics(ctx context.Context, _ gen.ListMetricsRequestObject) (gen.ListMetricsResponseObject, error) {
	all, err := h.admin.Nodes.AllMetrics(ctx)
	byNode, result := gen.MetricsByNode(aggregate(all, metrics)), gen.MetricsAggregate{}
	if h.arrays() {
		err = first(err, result.FromMetricsByNodeList(gen.MetricsByNodeList{byNode}))
	} else {
		err = first(err, result.FromMetricsByNode(byNode))
	}
	return gen.ListMetrics200JSONResponse{Result: result}, err
}

// ListNodeMetrics handles GET monitoring/metrics/{node}.
func (h *Handlers) ListNodeMetrics(ctx context.Context, r gen.ListNodeMetricsRequestObject) (gen.ListNodeMetricsResponseObject, error) {
	m, err := h.admin.Nodes.Metrics(ctx, r.Node)
	return gen.ListNodeMetrics200JSONResponse{Result: metrics(m)}, err
}

// ListStats handles GET monitoring/stats.
func (h *Handlers) ListStats(ctx context.Context, _ gen.ListStatsRequestObject) (gen.ListStatsResponseObject, error) {
	all, err := h.admin.Nodes.AllStats(ctx)
	byNode, result := gen.StatsByNode(aggregate(all, stats)), gen.StatsAggregate{}
	if h.arrays() {
		err = first(err, result.FromStatsByNodeList(gen.StatsByNodeList{byNode}))
	} else {
		err = first(err, result.FromStatsByNode(byNode))
	}
	return gen.ListStats200JSONResponse{Result: result}, err
}

// ListNodeStats handles GET monitoring/stats/{node}.
func (h *Handlers) ListNodeStats(ctx context.Context, r gen.ListNodeStatsRequestObject) (gen.ListNodeStatsResponseObject, error) {
	s, err := h.admin.Nodes.Stats(ctx, r.Node)
	return gen.ListNodeStats200JSONResponse{Result: stats(s)}, err
}

// GetConfigs handles GET configs.
func (h *Handlers) GetConfigs(ctx context.Context, _ gen.GetConfigsRequestObject) (gen.GetConfigsResponseObject, error) {
	all, err := h.admin.Settings.AllSettings(ctx, admin.V2)
	return gen.GetConfigs200JSONResponse{Result: aggregate(all, settings)}, err
}

// GetNodeConfigs handles GET nodes/{node}/configs.
func (h *Handlers) GetNodeConfigs(ctx context.Context, r gen.GetNodeConfigsRequestObject) (gen.GetNodeConfigsResponseObject, error) {
	list, err := h.admin.Settings.Settings(ctx, admin.V2, r.Node)
	return gen.GetNodeConfigs200JSONResponse{Result: settings(list)}, err
}

// UpdateConfig handles PUT configs/{app}.
func (h *Handlers) UpdateConfig(ctx context.Context, r gen.UpdateConfigRequestObject) (gen.UpdateConfigResponseObject, error) {
	return gen.UpdateConfig200JSONResponse(done()), h.admin.Settings.SetConfig(ctx, admin.V2, "", r.App, r.Body.Key, r.Body.Value)
}

// UpdateNodeConfig handles PUT nodes/{node}/configs/{app}.
func (h *Handlers) UpdateNodeConfig(ctx context.Context, r gen.UpdateNodeConfigRequestObject) (gen.UpdateNodeConfigResponseObject, error) {
	return gen.UpdateNodeConfig200JSONResponse(done()), h.admin.Settings.SetConfig(ctx, admin.V2, r.Node, r.App, r.Body.Key, r.Body.Value)
}

// ListNodeAlarms handles GET nodes/{node}/alarms.
func (h *Handlers) ListNodeAlarms(ctx context.Context, r gen.ListNodeAlarmsRequestObject) (gen.ListNodeAlarmsResponseObject, error) {
	list, err := h.admin.Nodes.Alarms(ctx, r.Node)
	return gen.ListNodeAlarms200JSONResponse{Result: conv.Map(list, func(a admin.Alarm) gen.AlarmRow {
		return gen.AlarmRow{
			Id: a.ID, Severity: gen.AlarmRowSeverity(a.Severity), Title: a.Title, Summary: a.Summary, OccurredAt: admin.FormatTime(a.At),
		}
	})}, err
}

func node(n admin.NodeInfo) gen.NodeInfo {
	return gen.NodeInfo{
		Version: release, Sysdescr: "Lacewing " + n.Release, Uptime: admin.FormatUptime(n.Uptime),
		Datetime: admin.FormatTime(n.Now), OtpRelease: otpRelease, NodeStatus: gen.Running,
	}
}

func nodeRow(n admin.NodeInfo) (row gen.NodeInfoRow) {
	if !n.Running {
		_ = row.FromStoppedNode(gen.StoppedNode{Name: n.Name, NodeStatus: gen.Stopped}) // strings always encode
		return row
	}
	i := node(n)
	_ = row.FromNamedNodeInfo(gen.NamedNodeInfo{ // strings always encode
		Name: n.Name, Version: i.Version, Sysdescr: i.Sysdescr, Uptime: i.Uptime,
		Datetime: i.Datetime, OtpRelease: i.OtpRelease, NodeStatus: i.NodeStatus,
	})
	return row
}

func figures(n admin.NodeInfo) gen.NodeFigures {
	return gen.NodeFigures{
		Name: n.Name, OtpRelease: otpRelease, MemoryTotal: admin.FormatBytes(n.MemoryTotal), MemoryUsed: admin.FormatBytes(n.MemoryUsed),
		ProcessAvailable: processAvailable, ProcessUsed: n.Tasks, MaxFds: clip(n.MaxFiles), Clients: n.Clients, NodeStatus: gen.Running,
		Load1: admin.FormatLoad(n.Load[0]), Load5: admin.FormatLoad(n.Load[1]), Load15: admin.FormatLoad(n.Load[2]),
	}
}

func figuresRow(n admin.NodeInfo) (row gen.NodeFiguresRow) {
	if !n.Running {
		_ = row.FromStoppedNode(gen.StoppedNode{Name: n.Name, NodeStatus: gen.Stopped}) // strings always encode
		return row
	}
	_ = row.FromNodeFigures(figures(n)) // strings and integers always encode
	return row
}

// plugins returns the plugins that v2 lists, with the prefix emq_.
func plugins(all []admin.Plugin) []gen.PluginRow {
	out := []gen.PluginRow{}
	for _, p := range all {
		if p.V2.Version != "" {
			out = append(out, gen.PluginRow{Name: "emq_" + p.Name, Version: p.V2.Version, Description: p.V2.Description, Active: p.Active})
		}
	}
	return out
}

func listeners(list []admin.Listener) []gen.ListenerRow { return conv.Map(list, listener) }

func listener(l admin.Listener) gen.ListenerRow {
	row := gen.ListenerRow{
		Protocol: l.Protocol, Listen: l.Address, Acceptors: l.Acceptors, MaxClients: l.MaxConnections, CurrentClients: l.Connections,
	}
	switch l.Service {
	case admin.ServiceAPI:
		row.Protocol = "mqtt:api" + strings.TrimPrefix(l.Protocol, "http") // mqtt:api, mqtt:apis
	case admin.ServiceDashboard:
		row.Protocol = "dashboard:" + l.Protocol
	}
	if len(l.Shutdowns) == 0 {
		_ = row.ShutdownCount.FromEmptyList(empty) // always encodes
		return row
	}
	_ = row.ShutdownCount.FromShutdownReasons(reasons(l.Shutdowns)) // integers always encode
	return row
}

// reasons translates disconnect reasons to the names of release 2.3.
func reasons(in map[string]int64) gen.ShutdownReasons {
	out := make(gen.ShutdownReasons, len(in))
	for reason, n := range in {
		switch reason {
		case "kicked":
			reason = "kick"
		case "discard":
			reason = "conflict"
		}
		out[reason] += n
	}
	return out
}

// metrics returns the 38 counters of v2. They are a subset of those of 3.0, with sent and received DISCONNECT packets
// combined.
func metrics(m admin.Metrics) gen.Metrics {
	out := make(gen.Metrics, len(metricNames)+1)
	for _, name := range metricNames {
		out[name] = m[name]
	}
	out["packets/disconnect"] = m["packets/disconnect/received"] + m["packets/disconnect/sent"]
	return out
}

var metricNames = strings.Fields(`
	bytes/received bytes/sent packets/received packets/sent packets/connect packets/connack
	packets/publish/received packets/publish/sent packets/puback/received packets/puback/sent packets/puback/missed
	packets/pubrec/received packets/pubrec/sent packets/pubrec/missed packets/pubrel/received packets/pubrel/sent packets/pubrel/missed
	packets/pubcomp/received packets/pubcomp/sent packets/pubcomp/missed packets/subscribe packets/suback
	packets/unsubscribe packets/unsuback packets/pingreq packets/pingresp
	messages/received messages/sent messages/qos0/received messages/qos0/sent messages/qos1/received messages/qos1/sent
	messages/qos2/received messages/qos2/sent messages/qos2/dropped messages/retained messages/dropped`)

// stats returns the 14 gauges of v2, which calls connections "clients".
func stats(s admin.Stats) gen.Stats {
	out := make(gen.Stats, 14)
	for _, mark := range []string{"/count", "/max"} {
		out["clients"+mark] = s["connections"+mark]
		for _, name := range []string{"sessions", "topics", "subscribers", "subscriptions", "routes", "retained"} {
			out[name+mark] = s[name+mark]
		}
	}
	return out
}

func settings(list []admin.Setting) []gen.ConfigEntry {
	return conv.Map(list, func(s admin.Setting) gen.ConfigEntry {
		return gen.ConfigEntry{Key: s.Key, Value: s.Value, Datatpye: s.Datatype, App: s.App}
	})
}
