package connectors

import (
	"context"
	"slices"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// This file returns rules and sinks in the terms of the rule engine, for adapters that have their own formats.

// The definitions of rules and sinks, and the counters of a rule.
type (
	Rule     = rules.Rule
	RuleInfo = rules.RuleInfo
	Action   = rules.Action
	Sink     = rules.Sink
	SinkInfo = rules.SinkInfo
	Stats    = rules.Stats
)

// The types of actions, and the type that an HTTP sink has as a resource.
const (
	ActionSink, ActionLog, ActionRepublish = rules.ActionSink, rules.ActionLog, rules.ActionRepublish
	EMQWebHook                             = rules.EMQWebHook
)

// ActionFromEMQX5 converts a built-in action of EMQX 5. args is decoded JSON.
func ActionFromEMQX5(function string, args map[string]any) (Action, error) {
	return rules.ActionFromEMQX5(function, args)
}

// Definitions lists the rules, sorted by name.
func (s *Rules) Definitions(ctx context.Context) ([]rules.RuleInfo, error) {
	e, err := s.current(ctx)
	if err != nil {
		return nil, err
	}
	return e.Rules(), nil
}

// Definition returns one rule.
func (s *Rules) Definition(ctx context.Context, name string) (rules.RuleInfo, error) {
	e, err := s.current(ctx)
	if err != nil {
		return rules.RuleInfo{}, err
	}
	r, exists := e.Rule(name)
	if !exists {
		return r, notFound("rule " + name)
	}
	return r, nil
}

// Stats returns the counters of a rule on each node.
func (s *Rules) Stats(ctx context.Context, name string) ([]admin.Of[rules.Stats], error) {
	_, _, nodes, err := s.readRules(ctx, name)
	return conv.Map(nodes, func(n admin.Of[map[string]rules.Stats]) admin.Of[rules.Stats] {
		return admin.Of[rules.Stats]{Node: n.Node, Value: n.Value[name]}
	}), err
}

// SinkDefinitions lists the sinks, sorted by name. Their settings include the secrets.
func (s *Rules) SinkDefinitions(ctx context.Context) ([]rules.SinkInfo, error) {
	e, err := s.current(ctx)
	if err != nil {
		return nil, err
	}
	return e.Sinks(), nil
}

// IsAlive reports whether a sink works on every node that runs it.
func IsAlive(s api.Sink) bool {
	return !slices.ContainsFunc(s.Nodes, func(c api.Connector) bool { return isFailing(c) })
}

// isFailing reports whether a node should run a connector, and does not. A tiebreaker is on standby, and leaves that to the servers.
func isFailing(c api.Connector) bool {
	return c.State != api.ConnectorRunning && c.State != api.ConnectorConnecting && c.State != api.ConnectorStandby
}
