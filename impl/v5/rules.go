package v5

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	gen "github.com/lacewing-mqtt/lacewing/gen/v5"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/connectors"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/impl/internal/emqx"
	"github.com/lacewing-mqtt/lacewing/internal/emqxsink"
)

// sinkTypes holds the type of each sink, by name.
type sinkTypes map[string]string

func (h *Handlers) sinkTypes(ctx context.Context) (sinkTypes, error) {
	all, err := h.admin.Rules.SinkDefinitions(ctx)
	types := sinkTypes{}
	for _, s := range all {
		types[s.Name] = s.Settings["type"]
	}
	return types, err
}

// find returns the sink that TYPE:NAME stands for. lacewing migrate gives a sink that whole text as its name.
func (t sinkTypes) find(id string) (name string, found bool) {
	_, name, _ = strings.Cut(id, ":")
	if t[id] != "" {
		name = id
	} else if t[currentID(id)] != "" {
		name = currentID(id)
	}
	return name, t[name] != ""
}

// bareName returns the NAME of a sink's TYPE:NAME.
func (t sinkTypes) bareName(name string) string { return strings.TrimPrefix(name, t[name]+":") }

func (t sinkTypes) ruleToAPI(r connectors.RuleInfo) gen.Rule {
	out := gen.Rule{Id: r.Name, Name: r.Name, Enable: !r.Disabled, Description: r.Description, Sql: r.SQL, From: append([]string{}, r.Sources...), Actions: []gen.RuleAction{}}
	for _, a := range r.Actions {
		if action := t.actionToAPI(a); action != nil {
			out.Actions = append(out.Actions, action)
		}
	}
	return out
}

// actionToAPI returns nil for an action that EMQX 5 does not have.
func (t sinkTypes) actionToAPI(a connectors.Action) gen.RuleAction {
	switch a.Type {
	case connectors.ActionSink:
		if kind, _, isID := strings.Cut(a.Sink, ":"); isID && slices.Contains(emqxsink.Kinds, kind) {
			return a.Sink
		}
		return t[a.Sink] + ":" + t.bareName(a.Sink)
	case connectors.ActionLog:
		return map[string]any{"function": "console"}
	case connectors.ActionRepublish:
		return map[string]any{"function": "republish", "args": republishArgs(a)}
	}
	return nil
}

func republishArgs(a connectors.Action) map[string]any {
	properties := map[string]any{}
	for name, template := range a.Properties {
		properties[name] = template
	}
	args := map[string]any{
		"topic": a.Topic, "payload": a.Payload, "qos": cmp.Or(a.QoS, "${qos}"), "retain": a.Retain,
		"user_properties": a.UserProperties, "mqtt_properties": properties, "direct_dispatch": a.DirectDispatch,
	}
	if qos, err := strconv.Atoi(a.QoS); err == nil {
		args["qos"] = qos
	}
	if retain, err := strconv.ParseBool(cmp.Or(a.Retain, "false")); err == nil {
		args["retain"] = retain
	}
	return args
}

func (t sinkTypes) actionFromAPI(in gen.RuleAction) (connectors.Action, error) {
	if id, isSink := in.(string); isSink {
		name, found := t.find(id)
		if !found {
			return connectors.Action{}, invalid(fmt.Sprintf("the action %.140q does not name a sink as TYPE:NAME; create it with POST /actions, or with: lacewing ctl sinks add", id))
		}
		return connectors.Action{Type: connectors.ActionSink, Sink: name}, nil
	}
	fields, _ := in.(map[string]any)
	function, _ := fields["function"].(string)
	args, _ := fields["args"].(map[string]any)
	a, err := connectors.ActionFromEMQX5(function, args)
	if err != nil {
		return a, invalid(fmt.Sprintf("the function %.40q is not supported: use console or republish", function))
	}
	return a, nil
}

// rule returns one rule.
func (h *Handlers) rule(ctx context.Context, id string) (gen.Rule, error) {
	types, err := h.sinkTypes(ctx)
	if err != nil {
		return gen.Rule{}, err
	}
	r, err := h.admin.Rules.Definition(ctx, id)
	return types.ruleToAPI(r), err
}

// putRule applies the fields that a request has to a rule, and stores it.
func (h *Handlers) putRule(ctx context.Context, name string, in *gen.RuleChange, mode connectors.PutMode) (gen.Rule, error) {
	types, err := h.sinkTypes(ctx)
	if err != nil {
		return gen.Rule{}, err
	}
	if err := h.admin.Rules.PutRule(ctx, name, mode, func(r *connectors.Rule) error { return editRule(r, in, types) }); err != nil {
		return gen.Rule{}, err
	}
	return h.rule(ctx, name)
}

func editRule(r *connectors.Rule, in *gen.RuleChange, types sinkTypes) error {
	if in.Sql != nil && *in.Sql != r.SQL { // an unchanged statement keeps its dialect
		r.SQL, r.Dialect, r.UndefinedAsText = *in.Sql, 5, true
	}
	if r.SQL == "" {
		return invalid(fmt.Sprintf("rule %.140q needs the field sql", r.Name))
	}
	r.Description, r.Disabled = conv.Or(in.Description, r.Description), !conv.Or(in.Enable, !r.Disabled)
	var sent []connectors.Action
	for _, action := range conv.Deref(in.Actions) {
		a, err := types.actionFromAPI(action)
		if err != nil {
			return err
		}
		sent = append(sent, a)
	}
	if in.Actions != nil {
		r.Actions = connectors.KeepHiddenFields(r.Actions, sent, func(a connectors.Action) (connectors.Action, bool) {
			read, _ := types.actionFromAPI(types.actionToAPI(a)) // an action whose sink is gone matches nothing
			return read, types.actionToAPI(a) != nil
		})
	}
	return nil
}

// ListRules handles GET /rules.
func (h *Handlers) ListRules(ctx context.Context, r gen.ListRulesRequestObject) (gen.ListRulesResponseObject, error) {
	types, typesErr := h.sinkTypes(ctx)
	all, err := h.admin.Rules.Definitions(ctx)
	w := h.window(r.Params.Page, r.Params.Limit)
	p, pageErr := emqx.PageOf(h.admin.Cluster, w, all)
	return gen.ListRules200JSONResponse{Data: conv.Map(p.Rows, types.ruleToAPI), Meta: emqx.Meta(w, p)}, cmp.Or(typesErr, err, pageErr)
}

// CreateRule handles POST /rules.
func (h *Handlers) CreateRule(ctx context.Context, r gen.CreateRuleRequestObject) (gen.CreateRuleResponseObject, error) {
	in := r.Body
	change := gen.RuleChange{Sql: &in.Sql, Enable: in.Enable, Description: &in.Description, Actions: &in.Actions}
	rule, err := h.putRule(ctx, cmp.Or(in.Id, connectors.NewID("rule_")), &change, connectors.Create)
	return gen.CreateRule201JSONResponse(rule), err
}

// GetRule handles GET /rules/{id}.
func (h *Handlers) GetRule(ctx context.Context, r gen.GetRuleRequestObject) (gen.GetRuleResponseObject, error) {
	rule, err := h.rule(ctx, r.Id)
	return gen.GetRule200JSONResponse(rule), err
}

// PutRule handles PUT /rules/{id}.
func (h *Handlers) PutRule(ctx context.Context, r gen.PutRuleRequestObject) (gen.PutRuleResponseObject, error) {
	rule, err := h.putRule(ctx, r.Id, r.Body, connectors.CreateOrUpdate)
	return gen.PutRule200JSONResponse(rule), err
}

// DeleteRule handles DELETE /rules/{id}.
func (h *Handlers) DeleteRule(ctx context.Context, r gen.DeleteRuleRequestObject) (gen.DeleteRuleResponseObject, error) {
	return gen.DeleteRule204Response{}, h.admin.Rules.DeleteRule(ctx, r.Id)
}

// addCounters adds the counters of a rule on one node to c.
func addCounters(c *gen.RuleCounters, s connectors.Stats) {
	noResult := max(s.Matched-s.Passed-s.Failed, 0)
	c.Matched, c.Passed, c.Failed = c.Matched+s.Matched, c.Passed+s.Passed, c.Failed+s.Failed+noResult
	c.FailedException, c.FailedNoResult = c.FailedException+s.Failed, c.FailedNoResult+noResult
	for _, a := range s.Actions {
		c.ActionsTotal, c.ActionsSuccess, c.ActionsFailed = c.ActionsTotal+a.Succeeded+a.Failed, c.ActionsSuccess+a.Succeeded, c.ActionsFailed+a.Failed
	}
	add := func(sum *float64, rate float64) { *sum = math.Round(100*(*sum+rate)) / 100 }
	add(&c.MatchedRate, s.Rate)
	add(&c.MatchedRateLast5m, s.AverageSpeed)
	add(&c.MatchedRateMax, max(s.MaxSpeed, s.Rate))
}

// GetRuleMetrics handles GET /rules/{id}/metrics.
func (h *Handlers) GetRuleMetrics(ctx context.Context, r gen.GetRuleMetricsRequestObject) (gen.GetRuleMetricsResponseObject, error) {
	nodes, err := h.admin.Rules.Stats(ctx, r.Id)
	out := gen.GetRuleMetrics200JSONResponse{Id: r.Id, NodeMetrics: make([]gen.NodeRuleCounters, len(nodes))}
	for i, n := range nodes {
		out.NodeMetrics[i].Node = n.Node
		addCounters(&out.NodeMetrics[i].Metrics, n.Value)
		addCounters(&out.Metrics, n.Value)
	}
	return out, err
}

// ListBridges handles GET /bridges.
func (h *Handlers) ListBridges(ctx context.Context, _ gen.ListBridgesRequestObject) (gen.ListBridgesResponseObject, error) {
	all, err := h.admin.Rules.Sinks(ctx)
	return gen.ListBridges200JSONResponse(conv.Map(all.Items, func(s api.Sink) gen.Bridge {
		return gen.Bridge{Type: s.Type, Name: sinkTypes{s.Name: s.Type}.bareName(s.Name), Enable: true, Status: connectionState(connectors.IsAlive(s))}
	})), err
}

// GetBridgeMetrics handles GET /bridges/{id}/metrics.
func (h *Handlers) GetBridgeMetrics(ctx context.Context, r gen.GetBridgeMetricsRequestObject) (gen.GetBridgeMetricsResponseObject, error) {
	types, err := h.sinkTypes(ctx)
	name, found := types.find(r.Id)
	if !found {
		return nil, cmp.Or(err, admin.NotFound("sink %.140q does not exist", r.Id))
	}
	s, err := h.admin.Rules.Sink(ctx, name)
	var c gen.BridgeCounters
	for _, n := range s.Nodes {
		c.Queuing, c.Success, c.Failed, c.Dropped = c.Queuing+int64(n.Queue), c.Success+n.Sent, c.Failed+int64(conv.Deref(n.DeadLetters)), c.Dropped+n.Dropped
	}
	return gen.GetBridgeMetrics200JSONResponse{Metrics: c}, err
}
