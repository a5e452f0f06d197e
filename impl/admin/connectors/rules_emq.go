package connectors

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"math"
	"reflect"
	"slices"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	v3 "github.com/lacewing-mqtt/lacewing/gen/v3"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// This file presents rules and sinks as the rules and resources of EMQ X 3.2.

// NewID returns the prefix followed by eight random hexadecimal digits.
func NewID(prefix string) string {
	var b [4]byte
	rand.Read(b[:]) // never returns an error
	return prefix + hex.EncodeToString(b[:])
}

// asObject returns decoded JSON that should be an object. Erlang clients write an empty one as [].
func asObject(what string, v any) (map[string]any, error) {
	object, isObject := v.(map[string]any)
	if list, isList := v.([]any); !isObject && v != nil && (!isList || len(list) > 0) {
		return nil, fmt.Errorf("%s must be an object", what)
	}
	return object, nil
}

func ruleFromEMQ(r v3.NewRule) rules.Rule {
	return rules.Rule{Name: NewID("rule:"), SQL: conv.Deref(r.Rawsql), Dialect: 3, Description: conv.Deref(r.Description), UndefinedAsText: true}
}

// ActionFromEMQ converts an action of a rule in dialect 3 or 4. params is decoded JSON.
func ActionFromEMQ(name string, params any, dialect int) (rules.Action, error) {
	fields, err := asObject("params", params)
	if err != nil {
		return rules.Action{}, invalid(err)
	}
	a, err := rules.ActionFromEMQ(name, fields)
	if dialect == 4 && fields["target_retain"] == nil { // EMQX 4 then clears the flag
		a.Retain = ""
	}
	return a, invalid(err)
}

// KeepHiddenFields returns the actions that a request has sent, completed with what its API cannot express of the stored
// ones. asRead returns a stored action as it would arrive if it were read and sent back, or false if the API omits it.
func KeepHiddenFields(stored, sent []rules.Action, asRead func(rules.Action) (rules.Action, bool)) []rules.Action {
	type pair struct{ stored, read rules.Action }
	var unmatched []pair
	out := slices.Clone(sent)
	for _, a := range stored {
		if read, isShown := asRead(a); isShown {
			unmatched = append(unmatched, pair{a, read})
		} else {
			out = append(out, a)
		}
	}
	// Unchanged actions are matched first, because the request may have moved them.
	matched := make([]bool, len(sent))
	for _, matches := range []func(a, b rules.Action) bool{
		func(a, b rules.Action) bool { return reflect.DeepEqual(a, b) },
		func(a, b rules.Action) bool { return a.Type == b.Type && a.Sink == b.Sink && a.Topic == b.Topic },
		func(a, b rules.Action) bool { return a.Type == b.Type && a.Sink == b.Sink },
	} {
		for i, a := range sent {
			if j := slices.IndexFunc(unmatched, func(p pair) bool { return matches(p.read, a) }); j >= 0 && !matched[i] {
				out[i], matched[i] = mergeAction(unmatched[j].stored, unmatched[j].read, a), true
				unmatched = slices.Delete(unmatched, j, j+1)
			}
		}
	}
	return out
}

// mergeAction returns stored with the fields in which sent differs from read.
func mergeAction(stored, read, sent rules.Action) rules.Action {
	to, before, after := reflect.ValueOf(&stored).Elem(), reflect.ValueOf(read), reflect.ValueOf(sent)
	for i := range to.NumField() {
		if !reflect.DeepEqual(before.Field(i).Interface(), after.Field(i).Interface()) {
			to.Field(i).Set(after.Field(i))
		}
	}
	return stored
}

// CreateEMQRule creates a rule in dialect 3.
func (s *Rules) CreateEMQRule(ctx context.Context, body v3.NewRule) (v3.RuleRow, error) {
	r := ruleFromEMQ(body)
	for _, a := range conv.Deref(body.Actions) {
		action, err := ActionFromEMQ(conv.Deref(a.Name), a.Params, 3)
		if err != nil {
			return v3.RuleRow{}, err
		}
		r.Actions = append(r.Actions, action)
	}
	define := func(created *rules.Rule) error {
		*created = r
		return nil
	}
	if err := s.PutRule(ctx, r.Name, Create, define); err != nil {
		return v3.RuleRow{}, err
	}
	return s.EMQRule(ctx, r.Name)
}

// TestEMQRule returns the row of a statement, the list of rows for FOREACH, or nil if there is none.
func (s *Rules) TestEMQRule(body v3.NewRule) (any, error) {
	e, err := s.engine()
	if err != nil {
		return nil, err
	}
	o, foreach, err := e.Test(ruleFromEMQ(body), conv.Deref(body.Ctx))
	switch {
	case err != nil:
		return nil, invalid(err)
	case o.Error != "":
		return nil, &admin.Error{Kind: admin.BadParam, Message: o.Error}
	case len(o.Rows) == 0:
		return nil, nil
	case foreach:
		return o.Rows, nil
	}
	return o.Rows[0], nil
}

// EMQRule returns one rule.
func (s *Rules) EMQRule(ctx context.Context, id string) (v3.RuleRow, error) {
	e, list, stats, err := s.readRules(ctx, id)
	if err != nil {
		return v3.RuleRow{}, err
	}
	return ruleToEMQ(e, list[0], stats), nil
}

// EMQRules lists the rules.
func (s *Rules) EMQRules(ctx context.Context) ([]v3.RuleRow, error) {
	e, list, stats, err := s.readRules(ctx, "")
	out := []v3.RuleRow{}
	for _, r := range list {
		out = append(out, ruleToEMQ(e, r, stats))
	}
	return out, err
}

func ruleToEMQ(e *rules.Engine, r rules.RuleInfo, stats nodeStats) v3.RuleRow {
	out := v3.RuleRow{
		Id: r.Name, For: r.Sources, Rawsql: r.SQL, Enabled: !r.Disabled, Description: r.Description,
		Actions: []v3.RuleActionRow{}, Metrics: []v3.RuleMetrics{},
	}
	round := func(f float64) float64 { return math.Round(100*f) / 100 }
	for _, node := range stats {
		n := node.Value[r.Name]
		out.Metrics = append(out.Metrics, v3.RuleMetrics{
			Node: node.Node, Matched: n.Passed, Speed: round(n.Speed), SpeedMax: round(n.MaxSpeed), SpeedLast5m: round(n.AverageSpeed),
		})
	}
	for i, a := range r.Actions {
		sink, _ := e.Sink(a.Sink)
		row := v3.RuleActionRow{Metrics: []v3.RuleActionMetrics{}}
		row.Name, row.Params = a.ToEMQ(sink.Settings["type"])
		row.Id = fmt.Sprintf("%s_%s_%d", row.Name, r.Name, i+1)
		for _, node := range stats {
			if counts := node.Value[r.Name].Actions; i < len(counts) {
				row.Metrics = append(row.Metrics, v3.RuleActionMetrics{Node: node.Node, Success: counts[i].Succeeded, Failed: counts[i].Failed})
			}
		}
		out.Actions = append(out.Actions, row)
	}
	return out
}

func sinkFromEMQ(r v3.NewResource) (rules.Sink, error) {
	return SinkFromEMQ("", conv.Deref(r.Type), conv.Deref(r.Description), r.Config)
}

// SinkFromEMQ converts a resource. An empty id is generated, and config is decoded JSON.
func SinkFromEMQ(id, resourceType, description string, config any) (rules.Sink, error) {
	fields, err := asObject("config", config)
	if err != nil {
		return rules.Sink{}, invalid(err)
	}
	sink, err := rules.SinkFromEMQ(cmp.Or(id, NewID("resource:")), resourceType, fields)
	sink.Description = description
	return sink, invalid(err)
}

func resourceOf(sink rules.Sink) (v3.ResourceRow, bool) {
	config, ok := sink.ToEMQ()
	return v3.ResourceRow{Id: sink.Name, Type: rules.EMQWebHook, Config: config, Description: sink.Description}, ok
}

// CreateResource creates a sink.
func (s *Rules) CreateResource(ctx context.Context, body v3.NewResource) (v3.ResourceRow, error) {
	sink, err := sinkFromEMQ(body)
	if err != nil {
		return v3.ResourceRow{}, err
	}
	row, _ := resourceOf(sink)
	return row, s.PutSink(ctx, sink, true)
}

// TestResource connects to the server of a resource.
func (s *Rules) TestResource(ctx context.Context, body v3.NewResource) (api.SinkTestResult, error) {
	sink, err := sinkFromEMQ(body)
	if err != nil {
		return api.SinkTestResult{}, err
	}
	return s.probe(ctx, sink)
}

// Resources lists the sinks that are resources.
func (s *Rules) Resources(ctx context.Context) ([]v3.ResourceRow, error) {
	e, err := s.current(ctx)
	if err != nil {
		return nil, err
	}
	out := []v3.ResourceRow{}
	for _, sink := range e.Sinks() {
		if row, ok := resourceOf(sink.Sink); ok {
			out = append(out, row)
		}
	}
	return out, nil
}

// Resource returns a resource with its status on each node.
func (s *Rules) Resource(ctx context.Context, id string) (v3.ResourceRow, error) {
	sink, err := s.Sink(ctx, id)
	if err != nil {
		return v3.ResourceRow{}, err
	}
	sink.Settings["type"] = sink.Type
	row, ok := resourceOf(rules.Sink{Name: id, Description: sink.Description, Settings: sink.Settings})
	if !ok {
		return row, notFound("resource " + id)
	}
	status := []v3.ResourceStatus{}
	for _, c := range sink.Nodes {
		isAlive := !isFailing(c) && (c.State != api.ConnectorStandby || IsAlive(sink))
		status = append(status, v3.ResourceStatus{Node: &c.Node, IsAlive: isAlive})
	}
	row.Status = &status
	return row, nil
}

// ResourceStatus returns the status of a resource on this node.
func (s *Rules) ResourceStatus(ctx context.Context, id string) (v3.ResourceStatus, error) {
	row, err := s.Resource(ctx, id)
	alive := slices.ContainsFunc(conv.Deref(row.Status), func(st v3.ResourceStatus) bool { return *st.Node == s.cluster.NodeName() && st.IsAlive })
	return v3.ResourceStatus{IsAlive: alive}, err
}

// StartResource makes a resource send again at once.
func (s *Rules) StartResource(ctx context.Context, id string) error {
	if _, err := s.Resource(ctx, id); err != nil {
		return err
	}
	return s.connectors.ControlConnector(ctx, string(api.KindSink), id, api.ConnectorAction{Action: plugins.Start})
}
