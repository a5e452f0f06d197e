package v4

import (
	"cmp"
	"context"
	"strings"

	gen "github.com/lacewing-mqtt/lacewing/gen/v4"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/impl/internal/emqx"
)

func stopped(n admin.NodeInfo) gen.StoppedNode {
	return gen.StoppedNode{Node: n.Name, NodeStatus: "Stopped"}
}

func node(n emqx.Node) gen.RunningNode {
	return gen.RunningNode{
		Node: n.Name, NodeStatus: "Running", Version: release, Uptime: admin.FormatUptime(n.Uptime), Connections: n.Sessions, LiveConnections: int64(n.Clients),
		Load1: admin.FormatLoad(n.Load[0]), Load5: admin.FormatLoad(n.Load[1]), Load15: admin.FormatLoad(n.Load[2]), MaxFds: n.MaxFiles,
		MemoryTotal: admin.FormatBytes(n.MemoryTotal), MemoryUsed: admin.FormatBytes(n.MemoryUsed),
		ProcessAvailable: emqx.ProcessAvailable, ProcessUsed: n.Tasks, OtpRelease: otpRelease,
	}
}

func broker(n admin.NodeInfo) gen.RunningBroker {
	return gen.RunningBroker{
		Node: n.Name, NodeStatus: "Running", Version: release, Sysdescr: description, Uptime: admin.FormatUptime(n.Uptime),
		Datetime: admin.FormatTime(n.Now), OtpRelease: otpRelease,
	}
}

// ListNodes handles GET /nodes.
func (h *Handlers) ListNodes(ctx context.Context, _ gen.ListNodesRequestObject) (gen.ListNodesResponseObject, error) {
	all, err := emqx.Nodes(ctx, h.admin)
	return gen.ListNodes200JSONResponse{Data: conv.Map(all, func(n emqx.Node) (row gen.Node) {
		if n.Running {
			_ = row.FromRunningNode(node(n)) // it always encodes
		} else {
			_ = row.FromStoppedNode(stopped(n.NodeInfo)) // likewise
		}
		return row
	})}, err
}

// GetNode handles GET /nodes/{node}.
func (h *Handlers) GetNode(ctx context.Context, r gen.GetNodeRequestObject) (gen.GetNodeResponseObject, error) {
	info, err := h.admin.Nodes.Node(ctx, r.Node)
	stats, statsErr := h.admin.Nodes.Stats(ctx, r.Node)
	return gen.GetNode200JSONResponse{Data: node(emqx.Node{NodeInfo: info, Sessions: stats["sessions/count"]})}, cmp.Or(err, statsErr)
}

// ListBrokers handles GET /brokers.
func (h *Handlers) ListBrokers(ctx context.Context, _ gen.ListBrokersRequestObject) (gen.ListBrokersResponseObject, error) {
	all, err := h.admin.Nodes.Nodes(ctx)
	return gen.ListBrokers200JSONResponse{Data: conv.Map(all, func(n admin.NodeInfo) (row gen.Broker) {
		if n.Running {
			_ = row.FromRunningBroker(broker(n)) // it always encodes
		} else {
			_ = row.FromStoppedNode(stopped(n)) // likewise
		}
		return row
	})}, err
}

// GetBroker handles GET /brokers/{node}.
func (h *Handlers) GetBroker(ctx context.Context, r gen.GetBrokerRequestObject) (gen.GetBrokerResponseObject, error) {
	info, err := h.admin.Nodes.Node(ctx, r.Node)
	return gen.GetBroker200JSONResponse{Data: broker(info)}, err
}

// GetPrometheus handles GET /emqx_prometheus.
func (h *Handlers) GetPrometheus(ctx context.Context, r gen.GetPrometheusRequestObject) (gen.GetPrometheusResponseObject, error) {
	self := h.admin.Cluster.NodeName()
	if r.Params.Type == "prometheus" {
		text, err := emqx.Scrape(ctx, h.admin, self, false)
		return gen.GetPrometheus200TextResponse(text), err
	}
	loads, err := h.admin.Monitor.Loads(ctx, self)
	groups := map[string]map[string]int64{"stats": {}, "packets": {}, "messages": {}, "client": {}, "session": {}}
	for name, v := range emqx.Sum(loads, emqx.Stats) {
		groups["stats"][emqx.MetricName(name)] = v
	}
	for name, v := range emqx.Sum(loads, emqx.Counters) {
		switch group, _, _ := strings.Cut(name, "."); group {
		case "bytes":
			groups["packets"][emqx.MetricName(name)] = v
		case "auth", "authorization":
			groups["client"][emqx.MetricName(name)] = v
		default:
			groups[group][emqx.MetricName(name)] = v
		}
	}
	return gen.GetPrometheus200JSONResponse{Data: groups}, err
}
