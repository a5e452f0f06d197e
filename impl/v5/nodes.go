package v5

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"time"

	gen "github.com/lacewing-mqtt/lacewing/gen/v5"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/accounts"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/impl/internal/emqx"
)

// GetStatus handles GET /status.
func (h *Handlers) GetStatus(_ context.Context, r gen.GetStatusRequestObject) (gen.GetStatusResponseObject, error) {
	if r.Params.Format != "json" {
		return gen.GetStatus200TextResponse(h.status()), nil
	}
	return gen.GetStatus200JSONResponse{NodeName: h.admin.Cluster.NodeName(), RelVsn: "v" + release, BrokerStatus: "started", AppStatus: "running"}, nil
}

// LogIn handles POST /login.
func (h *Handlers) LogIn(ctx context.Context, r gen.LogInRequestObject) (gen.LogInResponseObject, error) {
	token, _, err := h.admin.Accounts.NewToken(ctx, r.Body.Username, r.Body.Password)
	refused := gen.LogIn401JSONResponse{Code: "BAD_USERNAME_OR_PWD", Message: "wrong username or password"}
	switch admin.KindOf(err) {
	case admin.LoginUnknown, admin.LoginWrong: // do not reveal which usernames exist
		return refused, nil
	case admin.LoginLocal:
		refused.Message = emqx.Text(err)
		return refused, nil
	}
	return gen.LogIn200JSONResponse{Token: token, Version: release, License: gen.License{Edition: "ce"}}, err
}

// ChangePwd handles POST /users/{username}/change_pwd.
func (h *Handlers) ChangePwd(ctx context.Context, r gen.ChangePwdRequestObject) (gen.ChangePwdResponseObject, error) {
	return gen.ChangePwd204Response{}, h.admin.Accounts.ChangePassword(ctx, r.Username, accounts.PasswordPair{OldPwd: &r.Body.OldPwd, NewPwd: &r.Body.NewPwd})
}

// ListNodes handles GET /nodes.
func (h *Handlers) ListNodes(ctx context.Context, _ gen.ListNodesRequestObject) (gen.ListNodesResponseObject, error) {
	states, err := h.admin.Monitor.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	memoryLimits := map[string]int64{} // monitors raise an alert when memory_used is close to memory_total
	for _, s := range states.Items {
		memoryLimits[s.Node] = conv.Deref(s.MemoryLimit)
	}
	all, err := emqx.Nodes(ctx, h.admin)
	return gen.ListNodes200JSONResponse(conv.Map(all, func(n emqx.Node) (row gen.Node) {
		if !n.Running {
			_ = row.FromStoppedNode(gen.StoppedNode{Node: n.Name, Role: "core", NodeStatus: "stopped"}) // it always encodes
			return row
		}
		load := func(i int) float64 { return math.Round(100*n.Load[i]) / 100 }
		_ = row.FromRunningNode(gen.RunningNode{ // likewise
			Node: n.Name, NodeStatus: "running", Role: "core", Version: release, Edition: "Opensource", Uptime: n.Uptime.Milliseconds(),
			Connections: n.Sessions, LiveConnections: int64(n.Clients), Load1: load(0), Load5: load(1), Load15: load(2), MaxFds: n.MaxFiles,
			MemoryTotal: admin.FormatBytes(cmp.Or(memoryLimits[n.Name], n.MemoryTotal)), MemoryUsed: admin.FormatBytes(n.MemoryUsed),
			ProcessAvailable: emqx.ProcessAvailable, ProcessUsed: n.Tasks, OtpRelease: otpRelease,
		})
		return row
	})), err
}

// figures returns the gauges or counters of each node, or those of the cluster.
func (h *Handlers) figures(ctx context.Context, aggregate bool, of func(diagnosis.Load) emqx.Figures) (out gen.FiguresOrList, err error) {
	loads, err := h.admin.Monitor.Loads(ctx, "")
	switch {
	case err != nil:
	case aggregate:
		sums, _ := json.Marshal(emqx.Sum(loads, of)) // gen.Figures would add an empty node
		err = out.UnmarshalJSON(sums)
	default:
		err = out.FromFiguresOrList0(conv.Map(loads, func(n admin.Of[diagnosis.Load]) gen.Figures {
			return gen.Figures{Node: n.Node, AdditionalProperties: of(n.Value)}
		}))
	}
	return out, err
}

// GetStats handles GET /stats.
func (h *Handlers) GetStats(ctx context.Context, r gen.GetStatsRequestObject) (gen.GetStatsResponseObject, error) {
	figures, err := h.figures(ctx, r.Params.Aggregate, emqx.Stats)
	return gen.GetStats200JSONResponse(figures), err
}

// GetMetrics handles GET /metrics.
func (h *Handlers) GetMetrics(ctx context.Context, r gen.GetMetricsRequestObject) (gen.GetMetricsResponseObject, error) {
	figures, err := h.figures(ctx, r.Params.Aggregate, emqx.Counters)
	return gen.GetMetrics200JSONResponse(figures), err
}

// GetCurrent handles GET /monitor_current.
func (h *Handlers) GetCurrent(ctx context.Context, _ gen.GetCurrentRequestObject) (gen.GetCurrentResponseObject, error) {
	loads, err := h.admin.Monitor.Loads(ctx, "")
	var received, sent, dropped float64
	for _, n := range loads {
		received, sent, dropped = received+n.Value.Received, sent+n.Value.Sent, dropped+n.Value.Dropped
	}
	sum := emqx.Sum(loads, emqx.Stats)
	return gen.GetCurrent200JSONResponse{
		Connections: sum["connections.count"], LiveConnections: sum["live_connections.count"], Subscriptions: sum["subscriptions.count"],
		SharedSubscriptions: sum["subscriptions.shared.count"], Topics: sum["topics.count"], RetainedMsgCount: sum["retained.count"],
		ReceivedMsgRate: int64(math.Round(received)), SentMsgRate: int64(math.Round(sent)), DroppedMsgRate: int64(math.Round(dropped)),
	}, err
}

// ListAlarms handles GET /alarms.
func (h *Handlers) ListAlarms(ctx context.Context, r gen.ListAlarmsRequestObject) (gen.ListAlarmsResponseObject, error) {
	list := h.activeAlarms
	if !conv.Or(r.Params.Activated, true) {
		list = h.clearedAlarms
	}
	all, err := list(ctx)
	if err != nil {
		return nil, err
	}
	w := h.window(r.Params.Page, r.Params.Limit)
	p, err := emqx.PageOf(h.admin.Cluster, w, all)
	return gen.ListAlarms200JSONResponse{Data: p.Rows, Meta: emqx.Meta(w, p)}, err
}

func (h *Handlers) activeAlarms(ctx context.Context) ([]gen.Alarm, error) {
	nodes, err := h.admin.Nodes.AllAlarms(ctx)
	all := []gen.Alarm{}
	for _, n := range nodes {
		for _, a := range n.Value {
			all = append(all, alarmOf(n.Node, a, h.admin.Cluster.Now()))
		}
	}
	return all, err
}

func (h *Handlers) clearedAlarms(ctx context.Context) ([]gen.Alarm, error) {
	nodes, err := h.admin.Nodes.ClearedAlarms(ctx)
	all := []gen.Alarm{}
	for _, n := range nodes {
		for _, a := range n.Value {
			row := alarmOf(n.Node, admin.Alarm{ID: a.ID, Title: a.Title, Summary: a.Summary, At: a.RaisedAt}, a.ClearedAt)
			row.DeactivateAt = formatTime(a.ClearedAt)
			all = append(all, row)
		}
	}
	return all, err
}

func alarmOf(node string, a admin.Alarm, until time.Time) gen.Alarm {
	return gen.Alarm{
		Node: node, Name: a.ID, Message: admin.Sentence(a.Title, a.Summary), Details: map[string]float64{},
		ActivateAt: formatTime(a.At), Duration: max(until.Sub(a.At).Milliseconds(), 0),
	}
}

// GetPrometheus handles GET /prometheus/stats.
func (h *Handlers) GetPrometheus(ctx context.Context, r gen.GetPrometheusRequestObject) (gen.GetPrometheusResponseObject, error) {
	node := ""
	if r.Params.Mode == "" || r.Params.Mode == "node" {
		node = h.admin.Cluster.NodeName()
	}
	text, err := emqx.Scrape(ctx, h.admin, node, r.Params.Mode == "all_nodes_unaggregated")
	return gen.GetPrometheus200TextResponse(text), err
}
