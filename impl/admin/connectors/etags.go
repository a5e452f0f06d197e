package connectors

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A response shows the definition that a plugin has in effect, which may lag behind the stored one. An ETag covers both, so
// that an old definition never comes with the ETag of a newer one.

func ruleETag(v raftstore.View, shown rules.Rule) string {
	stored, _ := v.Rule(shown.Name)
	return admin.ETag(v, shown, stored.Definition)
}

func sinkETag(v raftstore.View, shown rules.Sink) string {
	stored, _ := v.Sink(shown.Name)
	return admin.ETag(v, shown, stored.Sealed)
}

func bridgeETag(v raftstore.View, shown api.Bridge) string {
	return admin.ETag(v, shown.Name, shown.Source, shown.Settings, storedBridge(v, shown.Name))
}

// storedBridge returns the record in which the bridge plugin stores a bridge, or "".
func storedBridge(v raftstore.View, name string) string {
	return v.Config(raftstore.ConnectorScope)["bridge/definition/"+name]
}

// currentRuleETag returns the ETag of a stored rule, or "".
func currentRuleETag(v raftstore.View, e *rules.Engine, name string) string {
	if _, exists := v.Rule(name); !exists {
		return ""
	}
	e.Refresh()
	r, _ := e.Rule(name)
	return ruleETag(v, r.Rule)
}

// currentSinkETag returns the ETag of a stored sink, or "".
func currentSinkETag(v raftstore.View, e *rules.Engine, name string) string {
	if _, exists := v.Sink(name); !exists {
		return ""
	}
	e.Refresh()
	s, _ := e.Sink(name)
	return sinkETag(v, s.Sink)
}

// ifRuleMatches returns the context for deleting a rule under the request's precondition.
func ifRuleMatches(ctx context.Context, e *rules.Engine, name string) context.Context {
	return admin.Conditional(ctx, "rule "+name, func(v raftstore.View) string { return currentRuleETag(v, e, name) })
}

// ifSinkMatches is ifRuleMatches for a sink.
func ifSinkMatches(ctx context.Context, e *rules.Engine, name string) context.Context {
	return admin.Conditional(ctx, "sink "+name, func(v raftstore.View) string { return currentSinkETag(v, e, name) })
}

// ifBridgeMatches is ifRuleMatches for a bridge that was read as old.
func ifBridgeMatches(ctx context.Context, name string, old api.Bridge) context.Context {
	return admin.Conditional(ctx, "bridge "+name, func(v raftstore.View) string {
		if storedBridge(v, name) == "" {
			return ""
		}
		return bridgeETag(v, old)
	})
}
