package backend

import (
	"context"
	"errors"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// RuleFetcher is an [engine.RuleSource] that leaves the handling of its failures to a [Policy].
type RuleFetcher interface {
	FetchRules(ctx context.Context, c *engine.ClientInfo) (engine.Authorizer, error)
}

// TopicAsker is an [engine.TopicSource] that leaves the handling of its failures to a [Policy].
type TopicAsker interface {
	AskTopic(ctx context.Context, c *engine.ClientInfo, action engine.Action, topic string) (engine.Verdict, error)
}

// AddRuleSource adds f to the engine's chain of access rules. f may be [engine.Limited] and [engine.Selective].
// server, which may be nil, is the server that f queries.
func (p *Policy) AddRuleSource(server *Server, f RuleFetcher) (remove func()) {
	return p.env.Engine.AddRuleSource(p.plugin, 0, ruleSource{source{p, server, f}, f})
}

// AddTopicSource is AddRuleSource for a plugin that asks about each topic.
func (p *Policy) AddTopicSource(server *Server, a TopicAsker) (remove func()) {
	return p.env.Engine.AddTopicSource(p.plugin, 0, topicSource{source{p, server, a}, a})
}

type source struct {
	policy *Policy
	server *Server
	plugin any
}

// OnFailure implements [engine.RuleSource]. The engine applies Ignore only to an outage.
func (s source) OnFailure() engine.Verdict {
	if s.policy.failOpen {
		return engine.Ignore
	}
	return engine.Deny
}

// Concerns implements [engine.Selective].
func (s source) Concerns(c *engine.ClientInfo) bool {
	selective, ok := s.plugin.(engine.Selective)
	return !ok || selective.Concerns(c)
}

// A Query is a [RuleFetcher] or [TopicAsker] that knows which placeholders its request contains. Others are assumed to send all.
type Query interface {
	// Sends reports whether the request for access rules has the placeholder with that canonical name.
	Sends(placeholder string) bool
}

func (s source) sends(name string) bool {
	query, knows := s.plugin.(Query)
	return !knows || query.Sends(name)
}

// QueryValues implements [engine.QueryAware].
func (s source) QueryValues(c *engine.ClientInfo) string {
	return placeholder.DescribeClient(c, s.sends)
}

// mayGrantByUnverifiedName reports whether the answer for c has to be compared with the answer for the same client without a username.
// The node cannot see what a query selects by, so only that comparison shows which grants depend on the name.
func (s source) mayGrantByUnverifiedName(c *engine.ClientInfo) bool {
	return c.UnverifiedUsername && s.sends("%u")
}

// AuthLimits implements [engine.Limited].
func (s source) AuthLimits() engine.AuthLimits {
	if limited, ok := s.plugin.(engine.Limited); ok {
		return limited.AuthLimits()
	}
	return engine.AuthLimits{}
}

// ClientFault is the error of a request that has failed for a value of the client, such as a name that the server cannot represent. It
// says nothing against the server or the query, so it raises no alert.
type ClientFault struct{ Err error }

// Error implements error.
func (e ClientFault) Error() string {
	return "a value of the client does not fit the type of its column: " + e.Err.Error()
}

// classify returns the error for the engine, which logs and counts it: without secrets, and marked if it is an outage or
// concerns invalid rules.
func (s source) classify(ctx context.Context, err error) error {
	shown := errors.New(s.policy.env.Config.Hide(err.Error()))
	_, isClientFault := errors.AsType[ClientFault](err)
	switch {
	case abandoned(ctx), isClientFault:
	case errors.Is(err, engine.ErrInvalidRules):
		s.policy.count(rulesFailure, err)
		return InvalidRules(shown)
	case s.server.isOutage(ctx, err):
		if s.server != nil && s.server.Err() == nil {
			s.server.Recheck()
		}
		return Unreachable(shown)
	default:
		s.policy.count(rulesFailure, err)
	}
	return shown
}

type ruleSource struct {
	source
	fetcher RuleFetcher
}

// FetchRules implements [engine.RuleSource].
func (s ruleSource) FetchRules(ctx context.Context, c *engine.ClientInfo) (engine.Authorizer, error) {
	rules, err := s.fetcher.FetchRules(ctx, c)
	if own, _ := rules.(*acl.Rules); err == nil && own != nil && s.mayGrantByUnverifiedName(c) {
		var forAnyone engine.Authorizer
		if nameless := c.WithoutUnverifiedUsername(); s.Concerns(nameless) {
			forAnyone, err = s.fetcher.FetchRules(ctx, nameless)
		}
		common, _ := forAnyone.(*acl.Rules)
		own.TieToUsername(common)
	}
	if err != nil {
		return nil, s.classify(ctx, err)
	}
	return rules, nil
}

type topicSource struct {
	source
	asker TopicAsker
}

// AskTopic implements [engine.TopicSource].
func (s topicSource) AskTopic(ctx context.Context, c *engine.ClientInfo, action engine.Action, topic string) (engine.Verdict, error) {
	verdict, err := s.asker.AskTopic(ctx, c, action, topic)
	if err == nil && verdict == engine.Allow && s.mayGrantByUnverifiedName(c) {
		verdict, err = s.asker.AskTopic(ctx, c.WithoutUnverifiedUsername(), action, topic)
		if err == nil && verdict != engine.Allow {
			s.policy.env.Engine.ReportUnverifiedUsername(c, topic)
		}
	}
	if err != nil {
		return engine.Deny, s.classify(ctx, err)
	}
	return verdict, nil
}

// Confines implements [engine.AllowList].
func (s topicSource) Confines(c *engine.ClientInfo) bool {
	list, ok := s.plugin.(engine.AllowList)
	return ok && list.Confines(c)
}

var (
	_ engine.Limited    = source{}
	_ engine.Selective  = source{}
	_ engine.QueryAware = source{}
)

// OptionDependent implements [engine.OptionDependent].
func (s topicSource) OptionDependent() bool {
	dependent, ok := s.plugin.(engine.OptionDependent)
	return ok && dependent.OptionDependent()
}
